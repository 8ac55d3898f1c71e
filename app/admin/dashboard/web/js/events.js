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

// The keys are the codes of events. A test checks that each of them exists.
// A sentence is [tone, who, what], or nothing if the event does not matter.
const SENTENCES = {
  member_joined: f => ['good', f.member, 'joined ' + f.domain],
  member_left: f => ['none', f.member, 'left ' + f.domain],
  member_lost: f => ['bad', f.member, 'did not come back'],
  members_changed: f => ['busy', plural(f.changes, 'member'), 'changed'],
  member_ejected: f => ['bad', f.member, 'ejected' + because(f.reason)],
  member_down: f => ['bad', f.member, 'is down' + because(f.reason)],
  member_back: f => ['good', f.member, 'is up again'],
  member_draining: f => ['busy', f.member, 'is draining'],
  sessions_moved: f => f.to && ['busy', plural(f.sessions, 'session'), 'moved to ' + f.to],
  member_changed: f => ['busy', f.member, DONE[f.change] ?? f.change],
  tenant_order: f => {
    const what = {pause: 'paused', resume: 'resumed', state: 'set to ' + f.state, cutover: 'paused for a cutover to ' + f.to};
    const end = {'cutover/finish': 'moved by a cutover', 'cutover/abort': 'not moved: its cutover was aborted'};
    const text = what[f.order] ?? end[f.order]; // none for a refresh, and without a login
    return text && ['busy', f.tenant, text];
  },
  tenant_moves: f => f.tenant && ['busy', f.tenant, 'moves to ' + f.to],
  tenant_deleted: f => f.tenant && ['none', f.tenant, 'deleted'],
  maintenance_changed: f => f.service && ['busy', f.service, f.on ? 'is in maintenance' : 'is open again'],
  zone_changed: f => ['busy', f.zone ? 'Zone ' + f.zone : 'A zone', f.drained ? 'drained' : 'is used again'],
  address_here: (f, v) => ['busy', 'Virtual address', 'moved to ' + v.own.name],
  address_left: (f, v) => ['busy', 'Virtual address', 'left ' + v.own.name],
  address_handed_over: f => ['busy', 'Virtual address', 'handed over' + (f.peer ? ' to ' + f.peer : '')],
  config_reloaded: f => ['busy', 'Configuration', 'reloaded' + because(f.cause.replace('admin API', ''))],
  config_not_loaded: f => [
    'warn',
    'Configuration',
    'not reloaded' + because(f.problems?.[0]),
  ],
  peer_connected: f => ['good', f.peer, 'connected'],
  peer_disconnected: f => ['warn', f.peer, 'disconnected'],
  peer_stopping: f => ['busy', f.peer, 'is stopping'],
  directory_back: () => ['good', 'Tenant directory', 'is available again'],
  release_changed: f => [
    'busy',
    'Release of ' + (f.service ?? 'a service'),
    {abort: 'taken back', finish: 'finished'}[f.change] ?? `at ${f.percent} %`,
  ],
  release_advanced: f => ['busy', 'Release of ' + (f.service ?? 'a service'), `at ${f.percent} %`],
  release_finished: f => ['good', 'Release of ' + (f.service ?? 'a service'), 'finished'],
  release_aborted: f => ['bad', 'Release of ' + (f.service ?? 'a service'), 'taken back'],
  started: f => ['good', f.name, 'started'],
  scaling_decision: f =>
    ({
      start: ['busy', f.domain, `is starting ${plural(f.booting, 'member')}`],
      joined: ['busy', f.domain, `grew to ${plural(f.ready, 'member')}`],
      stopped: ['busy', f.domain, `shrank to ${plural(f.ready, 'member')}`],
    })[f.action],
};

const JOINABLE = ['member_joined', 'member_left', 'member_down', 'member_ejected', 'member_back'];
const OF_PEERS = ['peer_connected', 'peer_disconnected', 'peer_stopping'];
const BY_SCALING = ['member_joined', 'member_left', 'member_draining'];

// changes returns the sentences for a list of events, oldest first. It joins similar events that follow each other:
// {at, tone, name, what, by, kind, domain, n}.
export function changes(events, view) {
  const out = [];
  const elastic = new Set(view.clusters.filter(c => c.elastic).map(c => c.domain));
  for (const e of events) {
    const f = e.fields;
    const sentence = SENTENCES[e.code]?.(f, view);
    if (!sentence || (elastic.has(f.domain) && BY_SCALING.includes(e.code))) continue; // the scaling decision says it
    const [tone, name, what] = sentence;
    const kind = f.sessions ? 'sessions' : e.code;
    const one = {
      at: Date.parse(e.time),
      tone,
      name,
      what,
      by: f.operator?.replace(/ \(uid \d+\)$/, ''),
      kind,
      domain: f.domain,
      to: f.to,
      shrinks: f.action === 'stopped',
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
    if (!old || !join(old, one)) {
      if (one.n > 1 && kind.startsWith('member_')) several(one);
      else if (one.n > 1 && kind !== 'sessions') one.what += `, after ${plural(one.n - 1, 'similar event')}`;
      out.push(one);
    }
  }
  return out;
}

// join adds an event to an earlier one, if both can be one sentence.
function join(old, one) {
  if (one.kind === 'scaling_decision' && old.shrinks === one.shrinks) Object.assign(old, {at: one.at, what: one.what});
  else if (one.kind === 'sessions' && old.to === one.to) {
    old.n += one.n;
    old.name = plural(old.n, 'session');
  } else if (OF_PEERS.includes(one.kind))
    old.at = one.at; // each side of the connection reports it
  else if (JOINABLE.includes(one.kind) && one.at - old.at < 3000) {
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
