// What an operator should know first, as sentences: what is wrong, whether clients notice it, and what Jetway does.

import {before, count, listed, plural, rate} from './text.js';
import {pauses} from './place.js';
import {worse} from './states.js';

const NO_MEMBER = 'Clients get error 502 or 503.';

// A problem of the server has a code. Its summary and detail are only shown, so their words can change.

// The page says these itself, with more.
const OF_MEMBERS = ['no_member_up', 'site_unreachable', 'members_lost', 'members_unavailable'];

const SUFFERING = ['tenant_errors', 'tenant_slow'];

const EFFECTS = {
  flood: 'Other tenants go first.',
  tenant_errors: 'Other tenants are well.',
  tenant_slow: 'Other tenants are well.',
  directory_unavailable: 'Known tenants are not affected.',
  database_awaited: 'Tenants are not served.',
};

// suffers reports whether a tenant is slow or gets errors while the others are well.
export const suffers = (v, name) => !!v.own.problems?.some(p => p.tenant === name && SUFFERING.includes(p.code));

// issues returns the problems of a view, the worst first: {tone, text, more, effect, kind, key, command}.
// refuses says that clients get an error, and mayAffect that the page cannot tell.
export function issues(v) {
  const out = [];
  const add = (tone, text, more = '', rest = {}) => out.push({tone, text, more, ...rest});
  if (!v.own.name) return loginNeeded(v);
  if (v.members.length || v.clusters.some(c => c.elastic)) {
    for (const c of v.clusters) cluster(c, v, add);
  } else {
    add('warn', 'No member has joined yet', 'On each application server, run:', {effect: NO_MEMBER, refuses: true, command: joinCommand(v)});
  }
  for (const s of v.own.sites ?? []) {
    if (s.state === 'draining') add('busy', `Site ${s.name} is draining`, 'New sessions begin at the other sites.');
  }
  pauses(v, add);
  const problems = (v.own.problems ?? []).filter(p => !OF_MEMBERS.includes(p.code));
  const floods = problems.filter(p => p.code === 'flood');
  for (const p of floods) flood(p, v, add);
  limits(v, floods.map(p => p.tenant), add);
  for (const p of [...problems, ...(v.own.warning_details ?? [])]) {
    if (p.code !== 'flood') add(toneOfProblem(p), headline(p), sentence(p.detail), about(p, v));
  }
  return out.sort((a, b) => worse(a.tone, b.tone));
}

export const joinCommand = v =>
  `jetway member --domain ${v.clusters[0]?.domain ?? 'DOMAIN'} --http 8080 --join ${v.own.gossip?.address || 'ADDRESS:7946'}`;

const capital = text => text.replace(/^./, c => c.toUpperCase());
const sentence = text => (text ? capital(text) + '.' : '');
const toneOfProblem = p => (p.severity === 'critical' ? 'bad' : 'warn');

// headline returns the summary of a problem. A name at its beginning keeps its small letter.
const headline = p => ([p.tenant, p.domain].some(name => name && p.summary.startsWith(name)) ? p.summary : capital(p.summary));

// about returns what a problem leads to: a tenant or a cluster, and a command.
function about(p, v) {
  const c = v.clusters.find(c => c.key === p.domain + '/' + p.sub_domain);
  const at = p.tenant ? {kind: 'tenant', key: p.tenant} : c && {kind: 'cluster', key: c.key};
  return {...at, effect: EFFECTS[p.code], mayAffect: true, command: p.command || undefined};
}

function loginNeeded({health}) {
  const works = health?.ok !== false;
  return [
    {
      tone: works ? 'none' : 'bad',
      text: works ? 'Log in to see this load balancer' : 'This load balancer does not accept requests',
      more: works ? (health ? 'It accepts requests.' : '') : health.reason,
      effect: '',
    },
  ];
}

function cluster(c, v, add) {
  const at = {kind: 'cluster', key: c.key};
  if (c.isSite && c.empty) {
    if (c.bad.length) add('warn', `Site ${c.domain.slice(5)} is unreachable`, 'The members here serve all requests.', at);
    return;
  }
  if (c.elastic && !c.up && !c.bad.length) {
    const queued = c.size?.queued ?? 0;
    if (queued || c.size?.booting)
      add(
        'busy',
        `${c.domain} is starting its first member`,
        queued ? `${plural(queued, 'request')} ${queued === 1 ? 'waits' : 'wait'} for it.` : '',
        {...at, effect: 'Clients wait a moment.'},
      );
  } else if (!c.list.length && !c.elastic) {
    add('warn', `${c.domain} has no members`, `${c.hosts[0]} responds with error 503 until a member joins.`, {
      ...at,
      effect: 'Its clients get error 503.',
      refuses: true,
    });
  } else if (c.empty) noMemberUp(c, v, add, at);
  else if (c.bad.length) someDown(c, v, add);
}

function noMemberUp(c, v, add, at) {
  const why = c.list
    .slice(0, 3)
    .map(m => `${m.id} ${m.state === 'draining' ? 'is draining' : m.reason || m.state}`)
    .join(', ');
  const site = v.own.sites?.find(s => !s.own && s.state === 'up');
  if (site && c.failed < 0.1 + c.requests / 2)
    add('bad', `${c.domain} has no available member here`, `Its requests go to site ${site.name}: ${why}.`, {
      ...at,
      effect: 'Responses take longer.',
    });
  else if (c.requests - c.failed > 0.1)
    add('bad', `${c.domain} has no healthy member`, `Jetway still uses its members as a last resort: ${why}.`, at);
  else
    add('bad', `${c.domain} has no available member`, `It serves ${c.who}. ${plural(c.list.length, 'member')}: ${why}.`, {
      ...at,
      effect: NO_MEMBER,
      refuses: true,
    });
}

function someDown(c, v, add) {
  const healthy = c.list.filter(m => m.tone === 'good');
  const since = Math.min(...c.bad.map(m => m.since).filter(Boolean));
  const why = [commonest(c.bad.map(m => m.reason)), Number.isFinite(since) && before((v.time - since) / 1000)];
  const more = [capital(why.filter(Boolean).join(', '))].filter(Boolean);
  more.push(
    healthy.length > 3
      ? `${count(healthy.length)} others serve its requests`
      : `${listed(healthy.map(m => m.id))} ${healthy.length === 1 ? 'serves' : 'serve'} its requests`,
  );
  const moved = v.changes
    .filter(e => e.kind === 'sessions' && e.domain === c.domain && v.time - e.at < 600000)
    .reduce((n, e) => n + e.n, 0);
  if (moved) more.push(`${plural(moved, 'session')} moved`);
  const one = c.bad.length === 1;
  const heavy = c.list.length > 3 && c.bad.length > c.list.length / 4;
  const text =
    c.bad.length < 4
      ? `${listed(c.bad.map(m => m.id))} ${one ? 'is' : 'are'} ${c.bad[0].state}`
      : `${count(c.bad.length)} of ${count(c.list.length)} members of ${c.domain} are down`;
  add(
    heavy ? 'bad' : 'warn',
    text,
    more.join('. ') + '.',
    one ? {kind: 'member', key: c.bad[0].key} : {kind: 'cluster', key: c.key},
  );
}

function flood(p, v, add) {
  const t = v.tenants.find(t => t.name === p.tenant);
  const refused = t?.refused > 1 ? ` Jetway refuses ${rate(t.refused)} of its ${rate(t.requests)} requests per second.` : '';
  add(toneOfProblem(p), headline(p), sentence(p.detail) + refused, about(p, v));
}

function limits(v, flooding, add) {
  const over = v.tenants.filter(t => t.refused > 1 && t.refused > t.requests * 0.05 && !flooding.includes(t.name));
  for (const t of over) {
    add(
      'warn',
      `${t.name} is over its limit`,
      `Jetway refuses ${rate(t.refused)} of its ${rate(t.requests)} requests per second.`,
      {
        kind: 'tenant',
        key: t.name,
        effect: over.length === 1 ? 'Other tenants are not affected.' : 'Only these tenants are affected.',
      },
    );
  }
  if (!over.length && !flooding.length && !v.who.operator && v.total.limited > 1) {
    add('warn', 'A tenant is over its limit', `Jetway refuses ${rate(v.total.limited)} requests per second.`, {
      effect: 'Other tenants are not affected.',
    });
  }
}

function commonest(list) {
  const n = new Map();
  for (const x of list) n.set(x, (n.get(x) ?? 0) + 1);
  return [...n].sort((a, b) => b[1] - a[1])[0][0];
}
