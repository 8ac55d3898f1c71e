// The tenants on the first page: those that suffer, and then the busiest.

import {$, el, fill, mark} from './dom.js';
import {gauge} from './parts.js';
import {listAddress, tenantAddress} from './route.js';
import {count, percent, plural, rate} from './text.js';
import {capital, reasonText, statusOf, verbOf} from './trouble.js';

const TILES = 8;

export function tiles(v) {
  const {known = 0} = v.directory;
  const nameless = v.troubles.without_tenant;
  const list = chosen(v).slice(0, nameless ? TILES - 1 : TILES);
  const most = Math.max(...v.tenants.map(t => t.requests), 1);
  $('tenants').hidden = !v.who.operator || !(list.length || known || nameless);
  $('tenant-search').hidden = known <= TILES;
  fill($('tiles'), list.map(t => tile(t, most)), v.who.operator && nameless && withoutTenant(nameless, v.troubles.unknown_names));
  fill(
    $('tenant-links'),
    v.troubles.count > 0 && known > 0 && el('a', {href: listAddress({suffering: 1})}, `${count(v.troubles.count)} ${verbOf(v.troubles.tenants, v.troubles.count)}`),
    known > 0 && el('a', {href: listAddress()}, known > 1 ? 'All ' + plural(known, 'tenant') : 'The list'),
  );
}

// chosen joins all that the view says of each tenant. The order must not change with each small change of a rate.
function chosen(v) {
  const all = new Map();
  const add = (name, fields) => all.set(name, {...all.get(name), name, ...fields});
  for (const trouble of v.troubles.tenants) add(trouble.tenant, {trouble});
  for (const t of v.tenants) add(t.name, {requests: t.requests});
  for (const {tenant, pause, states} of v.orders) {
    const state = states?.find(s => s.state !== 'active');
    if (pause || all.has(tenant)) add(tenant, {paused: !!pause, current_state: state?.state, state_service: state?.service});
  }
  for (const row of v.directory.tenants ?? []) add(row.name, row);
  const rank = t => (t.trouble?.cannot_work ? 0 : t.trouble ? 1 : t.paused ? 2 : t.requests >= 0.1 ? 3 : statusOf(t).tone !== 'good' ? 4 : 5);
  const first = [...all.values()].sort((a, b) => rank(a) - rank(b)).slice(0, TILES);
  const totals = new Map(v.tenants.map(t => [t.name, t.total]));
  return first.sort((a, b) => rank(a) - rank(b) || (rank(a) === 3 && totals.get(b.name) - totals.get(a.name)) || (a.name < b.name ? -1 : 1));
}

function tile(t, most) {
  const {tone, label, detail} = statusOf(t);
  const load = t.requests >= 0.1 ? rate(t.requests) + ' requests/s' : 'No requests now';
  return el(
    'li',
    {},
    el(
      'a',
      {class: 'tile ' + tone, href: tenantAddress(t.name)},
      el('b', {}, mark(tone), t.name),
      tone === 'good' ? [el('span', {class: 'quiet'}, load), gauge((t.requests ?? 0) / most)] : [el('span', {class: 'why'}, label), el('span', {class: 'quiet'}, detail || load)],
    ),
  );
}

const withoutTenant = (t, names) =>
  el(
    'li',
    {},
    el(
      'div',
      {class: 'tile warn'},
      el('b', {}, mark('warn'), 'Without a known tenant'),
      el('span', {class: 'why'}, capital(reasonText(t.reason))),
      el('span', {class: 'quiet', title: names?.join(', ')}, names?.join(', ') ?? `${percent(t.unserved)} of all requests`),
    ),
  );
