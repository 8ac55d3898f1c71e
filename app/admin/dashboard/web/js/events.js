// One short sentence for each state change that matters to an operator. "jetway events" shows all of them.

import {plural} from './text.js';

// Without a login, some texts are missing.
const because = text => (text ? ': ' + text.replace(/^check: /, '') : '');
const DONE = {
  drain: 'drained',
  undrain: 'gets requests again',
  eject: 'ejected',
  restore: 'restored',
  weight: 'got another weight',
};

// The keys are messages of the log. A test checks that each of them exists.
// A sentence is [tone, who, what], or nothing if the event does not matter.
const SENTENCES = {
  'member joined': f => ['good', f.member, 'joined ' + f.domain],
  'member left': f => ['none', f.member, 'left ' + f.domain],
  'member lost: it failed and did not come back; check its host': f => ['bad', f.member, 'did not come back'],
  'many members changed': f => ['busy', plural(f.changes, 'member'), 'changed'],
  'member ejected': f => ['bad', f.member, 'ejected' + because(f.reason)],
  'member is down': f => ['bad', f.member, 'is down' + because(f.reason)],
  'member is back': f => ['good', f.member, 'is up again'],
  'member is draining': f => ['busy', f.member, 'is draining'],
  'sessions cannot stay on their member because it is unavailable or has drained for too long; moving them, or refusing their requests if fail_over is false':
    f => f.to && ['busy', plural(f.sessions, 'session'), 'moved to ' + f.to],
  'member changed by operator': f => ['busy', f.member, DONE[f.change] ?? f.change],
  'operator gave an order for a tenant': f => {
    const what = {pause: 'paused', resume: 'resumed', state: 'set to ' + f.state, cutover: 'paused for a cutover to ' + f.to};
    const end = {'cutover/finish': 'moved by a cutover', 'cutover/abort': 'not moved: its cutover was aborted'};
    return f.order !== 'refresh' && ['busy', f.tenant, what[f.order] ?? end[f.order]];
  },
  'zone changed by operator': f => ['busy', 'Zone ' + f.zone, f.drained ? 'drained' : 'is used again'],
  'this host has the virtual address': (f, v) => ['busy', 'Virtual address', 'moved to ' + v.own.name],
  'this host does not have the virtual address': (f, v) => ['busy', 'Virtual address', 'left ' + v.own.name],
  'virtual address handed over': f => ['busy', 'Virtual address', 'handed over' + (f.peer ? ' to ' + f.peer : '')],
  'configuration reloaded': f => ['busy', 'Configuration', 'reloaded' + because(f.cause.replace('admin API', ''))],
  'configuration not reloaded; still using the previous one': f => [
    'warn',
    'Configuration',
    'not reloaded' + because(f.problems?.[0]),
  ],
  'peer connected': f => ['good', f.peer, 'connected'],
  'disconnected from the peer; Jetway keeps trying to reconnect': f => ['warn', f.peer, 'disconnected'],
  'disconnected from the peer, because Jetway is stopping': f => ['busy', f.peer, 'is stopping'],
  'tenant directory is available again': () => ['good', 'Tenant directory', 'is available again'],
  'operator changed a release': f => [
    'busy',
    'Release of ' + (f.service ?? 'a service'),
    {abort: 'taken back', finish: 'finished'}[f.change] ?? `at ${f.percent} %`,
  ],
  'release advanced': f => ['busy', 'Release of ' + (f.service ?? 'a service'), `at ${f.percent} %`],
  'release finished': f => ['good', 'Release of ' + (f.service ?? 'a service'), 'finished'],
  'release taken back': f => ['bad', 'Release of ' + (f.service ?? 'a service'), 'taken back'],
  'jetway started': f => ['good', f.name, 'started'],
  'scaling decision': f =>
    ({
      start: ['busy', f.domain, `is starting ${plural(f.booting, 'member')}`],
      joined: ['busy', f.domain, `grew to ${plural(f.ready, 'member')}`],
      stopped: ['busy', f.domain, `shrank to ${plural(f.ready, 'member')}`],
    })[f.action],
};

const JOINABLE = /^member (joined|left|is down|ejected|is back)$/;

// changes returns the sentences for a list of events, oldest first. It joins similar events that follow each other:
// {at, tone, name, what, by, kind, domain, n}.
export function changes(events, view) {
  const out = [];
  const elastic = new Set(view.clusters.filter(c => c.elastic).map(c => c.domain));
  for (const e of events) {
    const f = e.fields;
    const sentence = SENTENCES[e.event]?.(f, view);
    if (!sentence || (elastic.has(f.domain) && /^member (joined|left|is draining)$/.test(e.event))) continue; // the scaling decision says it
    const [tone, name, what] = sentence;
    const kind = f.sessions ? 'sessions' : e.event;
    const one = {
      at: Date.parse(e.time),
      tone,
      name,
      what,
      by: f.operator?.replace(/ \(uid \d+\)$/, ''),
      kind,
      domain: f.domain,
      to: f.to,
      n: f.sessions ?? 1 + (f.similar_events ?? 0),
    };
    const old = out.findLast(
      o =>
        one.at - o.at < 12000 &&
        o.kind === kind &&
        o.domain === f.domain &&
        o.name !== undefined &&
        (!f.peer || o.name === f.peer),
    );
    if (!old || !join(old, one, e.event)) {
      if (one.n > 1 && kind !== 'sessions') several(one);
      out.push(one);
    }
  }
  return out;
}

// join adds an event to an earlier one, if both can be one sentence.
function join(old, one, event) {
  const verb = e => e.what.split(' ')[0].replace('is', 'grew'); // a domain that is starting members grows
  if (event === 'scaling decision' && verb(old) === verb(one))
    Object.assign(old, {at: one.at, what: one.what});
  else if (one.kind === 'sessions' && old.to === one.to) {
    old.n += one.n;
    old.name = plural(old.n, 'session');
  } else if (event === 'peer connected' || event.startsWith('disconnected'))
    old.at = one.at; // each side of the connection reports it
  else if (JOINABLE.test(event) && one.at - old.at < 3000) {
    old.n += one.n;
    several(old);
  } else return false;
  return true;
}

function several(e) {
  e.name = plural(e.n, 'member');
  e.what = e.what.replace(/^is /, 'are ').replace(/: .*/, '');
  if (e.domain && !e.what.includes(e.domain)) e.what += ' in ' + e.domain;
}
