// The page of one tenant, with its figures on all load balancers.

import {charts} from './charts.js';
import {$, el, fill, mark} from './dom.js';
import {ordersOfTenant} from './orders.js';
import {badge, card, command, facts, figure, gauge, notice, table} from './parts.js';
import {placeFacts} from './place.js';
import {listAddress, tenantAddress, withQuery} from './route.js';
import {follow, request} from './source.js';
import {ago, count, date, day, duration, ms, percent, plural, volume} from './text.js';
import {capital, reasonText, statusOf, verbOf} from './trouble.js';

const EVERY = 2000; // ms
const EVERY_USAGE = 30000; // it reads files
const LISTED = 20; // hosts, and keys
const NAME = /^(?!.*\.\.)[a-z0-9][a-z0-9._-]{0,252}$/;

// openTenant shows a tenant until signal ends. Its parts arrive one by one, so that a slow one keeps no other waiting.
export function openTenant({name, query}, view, signal) {
  const nothing = () => ({orders: [], keys: [], usage: undefined, errors: {}});
  const all = nothing();
  const draw = () => page(all, query.range, view());
  if ($('tenant-h').textContent !== name) for (const id of ['tenant-status', 'tenant-facts', 'tenant-body']) fill($(id));
  fill($('tenant-h'), name);
  if (!NAME.test(name)) return fill($('tenant-body'), missing());
  const path = 'tenants/' + (name === 'known' ? 'KNOWN' : name); // tenants/known is another route
  const part = (what, every, signal, load) => {
    const done = error => {
      all.errors[what] = error?.message;
      draw();
    };
    const get = async () => {
      const value = await load();
      if (!signal.aborted) done(void (all[what] = value));
    };
    follow(signal, every, get, done);
  };
  const otherParts = (t, signal) => {
    const usage = from => request(withQuery('usage', {tenant: name, from}), signal);
    part('orders', EVERY, signal, async () => (await request('orders/all?tenant=' + name, signal)).orders);
    part('usage', EVERY_USAGE, signal, async () => [await usage(new Date(view().time).toISOString().slice(0, 10)), await usage()]);
    if (view().directory.lists_keys && t.state !== 'unknown') part('keys', 5 * EVERY, signal, async () => (await request(path + '/keys', signal)).keys);
  };
  let shown; // the tenant that has the other parts; another one can get its name
  let others = new AbortController();
  signal.addEventListener('abort', () => others.abort());
  part('figures', EVERY, signal, async () => {
    const t = await request(path + '?day=1', signal);
    if (signal.aborted || identity(t) === shown || (shown && t.state === 'failed')) return t;
    others.abort();
    [shown, others] = [identity(t), new AbortController()];
    Object.assign(all, nothing());
    if (exists(t)) otherParts(t, others.signal);
    return t;
  });
}

const identity = t => JSON.stringify([exists(t), t.state === 'unknown', t.text_id ?? t.id, t.created]);

const exists = t => t.state !== 'unknown' || t.last_day?.requests > 0 || !!t.current_state || !!t.plan_in_effect || t.domains.some(d => d.placed_by === 'tenants');

const missing = (warnings = []) =>
  el(
    'div',
    {class: 'card nothing'},
    el('h2', {}, 'No tenant has this name'),
    warnings.map(w => el('p', {}, capital(w))),
    el('p', {}, el('a', {href: listAddress()}, 'Show all tenants')),
  );

// statusIn is like statusOf, but also knows of names that the kind of directory lacks, such as one from before a rename.
function statusIn(directory, t) {
  if (t.state === 'failed') return {tone: 'warn', label: 'The directory is unavailable'};
  const status = statusOf(t);
  return status.tone === 'good' && t.state === 'unknown' && directory && directory !== 'none' ? {tone: 'warn', label: 'Not in the directory'} : status;
}

function page({figures: t, orders, keys, usage, errors}, range, v) {
  const failures = Object.entries(errors).map(([what, why]) => why && notice('warn', `Cannot get its ${what}: ${why}`));
  if (!t) return fill($('tenant-body'), failures);
  const isThere = exists(t);
  const status = statusIn(v.directory?.directory, t);
  const about = [t.plan_in_effect && 'Plan ' + t.plan_in_effect, (t.text_id ?? t.id) && 'ID ' + (t.text_id ?? t.id), t.created && 'since ' + day(t.created)];
  fill($('tenant-status'), isThere && badge(status));
  fill($('tenant-facts'), about.filter(Boolean).join(' · '));
  if (!isThere) return fill($('tenant-body'), missing(t.warnings));
  const isDay = range ? range === 'day' : t.last_day.requests > t.last_hour.requests;
  const h = isDay ? t.last_day : t.last_hour;
  fill(
    $('tenant-body'),
    el('div', {}, failures, notices(t, status, h)),
    el(
      'div',
      {class: 'columns'},
      el('div', {}, summary(t.name, h, isDay, v), h.spans.length > 0 && charts(h, isDay, v.time), paths(h), refusals(h)),
      el(
        'div',
        {},
        card('Orders', ordersOfTenant(orders, v.time)),
        card('Quotas', t.quotas?.map(q => quota(q, v.time))),
        card('Usage', usage && used(...usage)),
        card('Hosts', some(t.host_states ?? [], host)),
        card('API keys', some(keys, key)),
        card('Placement', facts(placeFacts(t))),
        card('Settings', facts((t.settings_in_effect ?? []).filter(s => !s.key.includes('quota')).map(setting))),
        card('In a terminal', command('jetway tenants show ' + t.name), command('jetway usage --tenant ' + t.name)),
      ),
    ),
  );
}

const notices = (t, {tone, label, detail}, h) => [
  t.trouble && notice(tone, el('b', {}, `This tenant ${t.trouble.cannot_work ? 'cannot work' : verbOf([t.trouble])}. `), label + '. ', el('span', {class: 'when'}, detail + '.')),
  t.settings_problem && notice('warn', 'Its settings do not count: ' + t.settings_problem),
  h.missing.map(m => notice('warn', `The figures lack ${m.load_balancer}: ${m.reason}.`)),
  h.may_lack_hours && notice('none', 'Earlier hours can be missing, because busier tenants need the memory.'),
];

function summary(name, h, isDay, v) {
  const choice = (range, text) => el('a', {href: tenantAddress(name, {range}), 'aria-current': (range === 'day') === isDay && 'true'}, text);
  const share = (text, n, tone) => figure(text, percent(n / h.requests), n > h.requests / 100 ? tone : '');
  return el(
    'section',
    {class: 'card'},
    el('div', {class: 'row between'}, el('h2', {}, 'Traffic'), el('nav', {class: 'choice', 'aria-label': 'Time'}, choice('hour', 'Last hour'), choice('day', 'Last 24 hours'))),
    h.requests
      ? el(
          'dl',
          {class: 'figures'},
          figure('requests', count(h.requests)),
          share('refused', h.refused, 'warn'),
          share('status 5xx', h.status_5xx, 'bad'),
          figure('median', ms(h.p50_seconds)),
          figure('99 % within', ms(h.p99_seconds)),
          Object.entries(h.amounts ?? {}).map(([amount, n]) => figure(amount, count(n))),
          h.unknown_amounts > 0 && figure('with unknown amounts', count(h.unknown_amounts)),
          h.whole_member_seconds > h.member_seconds && figure('at members, with streams', duration(h.whole_member_seconds)),
        )
      : el('p', {class: 'quiet'}, `No requests in the last ${isDay ? '24 hours' : 'hour'}.`),
    isDay && v.time - Date.parse(v.own.started) < 86400e3 && el('p', {class: 'quiet small'}, `${v.own.name} started on ${date(v.own.started)}. After a restart, these figures begin again; the usage stays.`),
  );
}

function paths({paths = []}) {
  const several = paths.some(p => p.service !== paths[0].service);
  return card(
    'Costliest paths',
    table(paths, [
      ['Path', p => el('code', {}, p.path), 'text'],
      ['Service', p => several && p.service, 'quiet wide'],
      ['Requests', p => count(p.requests), 'n wide'],
      ['Time at members', p => duration(p.whole_member_seconds), 'n wide'],
      ['Share', p => [gauge(p.share), percent(p.share)], 'n share'],
    ]),
  );
}

const refusals = ({reasons = {}}) =>
  card(
    'Refused or cut off',
    table(Object.entries(reasons).sort((a, b) => b[1] - a[1]), [
      ['Reason', ([code]) => capital(reasonText(code))],
      ['Code', ([code]) => el('code', {}, code), 'quiet wide'],
      ['Requests', ([, n]) => count(n), 'n'],
    ]),
  );

function quota(q, now) {
  const text = {bytes: volume, member_seconds: duration}[q.of] ?? count;
  const what = {member_seconds: 'time at members'}[q.of] ?? q.of;
  const tone = q.used >= q.limit ? 'bad' : q.used >= 0.8 * q.limit ? 'warn' : '';
  return el(
    'div',
    {class: 'item'},
    el('p', {class: 'row between'}, el('span', {}, `${capital(what)} per ${q.period}`, q.service && ' in ' + q.service), el('b', {}, `${text(q.used)} of ${text(q.limit)}`)),
    gauge(q.used / q.limit, tone),
    el('p', {class: 'quiet small'}, tone === 'bad' && 'Used up. ', `Begins again in ${ago(Math.max((Date.parse(q.until) - now) / 1000, 2))}.`),
  );
}

// used has what counts for the bill. Days and months are those of UTC.
function used(today, month) {
  if (!month.total.requests) return false;
  const rows = [
    ['Requests', u => count(u.requests)],
    ['Refused', u => count(u.refused)],
    ['Bytes', u => volume(u.bytes_in + u.bytes_out)],
    ['Time at members', u => duration(u.member_seconds)],
    ...Object.keys(month.total.amounts ?? {}).map(name => [name, u => count(u.amounts?.[name])]),
  ];
  return [
    table(rows, [
      ['In UTC', ([name]) => name],
      ['Today', ([, show]) => show(today.total), 'n'],
      ['This month', ([, show]) => show(month.total), 'n'],
    ]),
    month.missing.map(m => el('p', {class: 'quiet small'}, `Without ${m.load_balancer}: ${m.reason}.`)),
  ];
}

const some = (list, show) => [list.slice(0, LISTED).map(show), list.length > LISTED && el('p', {class: 'quiet item'}, `and ${plural(list.length - LISTED, 'other')}`)];

function host(h) {
  const tone = {active: 'good', ordering: 'busy', unchecked: 'none'}[h.state] ?? 'warn';
  const records = h.state === 'active' ? [] : h.records.filter(r => !r.optional);
  return el(
    'div',
    {class: 'item'},
    el('p', {}, mark(tone), el('b', {}, h.host)),
    el('p', {class: 'quiet'}, `${h.state.replaceAll('_', ' ')}: ${h.reason}`),
    records.map(r => command(`${r.name} ${r.type} ${r.value}`)),
  );
}

const key = k =>
  el('p', {class: 'item row between'}, el('span', {}, el('code', {}, k.sha256.slice(0, 12)), k.name && ' ' + k.name), k.created && el('span', {class: 'quiet when'}, k.created));

const setting = s => [el('code', {}, s.key), [s.value, el('span', {class: 'quiet'}, ` (${s.source})`)]];
