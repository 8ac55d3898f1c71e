// The page with all tenants. Its address has the search, the filters and the page.

import {$, el, fill} from './dom.js';
import {badge, notice, table, tenantLink} from './parts.js';
import {listAddress, withQuery} from './route.js';
import {follow, request} from './source.js';
import {count, ms, percent, plural} from './text.js';
import {statusOf} from './trouble.js';

const ROWS = 50;
const EVERY = 4000; // ms
const TYPING = 200; // pause after which a search begins, in ms
const NO_PLAN = '(none)'; // no plan can have this name
const FILTERS = ['search', 'state', 'plan', 'domain', 'suffering'];

const earlier = new Map(); // for the address of a page, that of the one before

// listForm calls changed() when the user has changed a filter, and so the address.
export function listForm(changed) {
  const form = $('filters');
  let timer;
  function apply(isNewPlace) {
    clearTimeout(timer);
    const address = listAddress(Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, value.trim()])));
    if ($('page-tenants').hidden || address === location.hash) return;
    history[isNewPlace ? 'pushState' : 'replaceState']({}, '', address);
    changed();
  }
  form.addEventListener('input', event => {
    clearTimeout(timer);
    if (event.target.name === 'search') timer = setTimeout(apply, TYPING);
    else apply(true);
  });
  form.addEventListener('submit', event => {
    event.preventDefault();
    apply();
  });
}

// openList shows the list until signal ends.
export function openList({query}, view, signal) {
  showFilters(query, view());
  const filters = Object.fromEntries(FILTERS.map(name => [name, query[name]]));
  const hasNoPlan = query.plan === NO_PLAN;
  const path = withQuery('tenants', {...filters, plan: !hasNoPlan && query.plan, after: query.after, top: '0', limit: ROWS, details: 1}) + (hasNoPlan ? '&plan=' : '');
  let figures = new Map();
  follow(signal, EVERY, async () => {
    const page = await request(path, signal);
    const show = () => draw(page, figures, filters, query.after);
    if (!figures.size) show(); // the figures can wait for a peer
    if (!page.tenants.length) return show();
    const names = page.tenants.map(t => t.name);
    for (figures = new Map(); names.length; ) {
      const {tenants} = await request(withQuery('figures', {top: ROWS, tenants: takeSome(names)}), signal);
      for (const t of tenants) figures.set(t.name, t);
    }
    show();
  }, error => {
    fill($('tenant-count'));
    fill($('tenant-list'), notice('warn', 'Cannot list the tenants: ' + error.message));
  });
}

// takeSome removes as many names as fit into an address.
function takeSome(names) {
  let text = names.shift();
  while (names.length && text.length < 4000) text += ',' + names.shift();
  return text;
}

function showFilters(query, v) {
  const {elements} = $('filters');
  const choices = (name, all, values, more) => {
    const options = [...new Set([...values, query[name]].filter(value => value && value !== NO_PLAN))];
    fill(elements[name], el('option', {value: ''}, all), options.map(value => el('option', {value}, value)), more);
    elements[name].hidden = !query[name] && options.length < (more ? 1 : 2);
  };
  choices('plan', 'All plans', v.directory.plans ?? [], el('option', {value: NO_PLAN}, 'Without a plan'));
  choices('domain', 'All domains', v.clusters.filter(c => !c.isSite).map(c => c.domain).sort());
  for (const name of ['state', 'plan', 'domain']) elements[name].value = query[name] ?? '';
  if (elements.search.value.trim() !== (query.search ?? '')) elements.search.value = query.search ?? '';
  elements.suffering.checked = !!query.suffering;
}

function draw(page, figures, filters, after) {
  const isFiltered = Object.values(filters).some(Boolean);
  const hour = show => t => figures.has(t.name) && show(figures.get(t.name));
  const share = part => hour(f => f[part] > 0 && percent(f[part] / f.requests));
  const status = s => [badge(s), s.detail && el('span', {class: 'quiet detail'}, s.detail)];
  const rows = table(page.tenants, [
    ['Tenant', t => tenantLink(t.name), 'name'],
    ['Status', t => status(statusOf(t))],
    ['Plan', t => t.plan_in_effect, 'wide'],
    ['Domain', t => t.served_by?.slice(0, 3).join(', ').concat(t.served_by.length > 3 ? ', …' : ''), 'wider quiet'],
    ['Requests, last hour', hour(f => count(f.requests)), 'n wide'],
    ['Refused', share('refused'), 'n wide'],
    ['5xx', share('status_5xx'), 'n wide'],
    ['99 % within', hour(f => ms(f.p99_seconds)), 'n wider'],
  ]);
  $('filters').hidden = page.directory === 'none';
  fill($('tenant-count'), page.known > 0 && (isFiltered ? `${count(page.matching)} of ${count(page.known)}` : count(page.known)));
  fill(
    $('tenant-list'),
    !['store', 'file', 'none'].includes(page.directory) &&
      notice('none', `Jetway asks your directory (${page.directory}) for one name at a time. So this list has only the tenants that had requests and are still in its cache.`),
    rows ? el('div', {class: 'card scroll'}, rows) : el('div', {class: 'card nothing'}, nothing(page, filters, isFiltered || after)),
    pager(page, filters, after),
  );
}

function nothing({directory}, {search}, isFiltered) {
  if (directory === 'none')
    return [el('h2', {}, 'There is no list of tenants'), el('p', {}, 'With ', el('code', {}, 'tenants: {directory: {store: true}}'), ' in its configuration, Jetway keeps one.')];
  if (!isFiltered)
    return [el('h2', {}, 'No tenants yet'), ['store', 'file'].includes(directory) && el('p', {}, 'Add the first one with ', el('code', {}, 'jetway tenants add NAME'), '.')];
  const canAsk = search && !['store', 'file'].includes(directory);
  return [el('h2', {}, 'No tenant matches'), el('p', {}, canAsk && [tenantLink(search, `Ask the directory for ${search}`), ' · '], el('a', {href: listAddress()}, 'Show all tenants'))];
}

function pager({tenants, matching, before = 0, next}, filters, after) {
  if (!tenants.length || !(next || after)) return false;
  const [here, following] = [listAddress({...filters, after}), listAddress({...filters, after: next})];
  if (next) earlier.set(following, here);
  const link = (text, href) => el('a', {class: 'button', href, role: 'link', 'aria-disabled': !href && 'true'}, text);
  return el(
    'nav',
    {class: 'pager', 'aria-label': 'Pages of the list'},
    el('span', {class: 'quiet'}, `${count(before + 1)} to ${count(before + tenants.length)} of ${plural(matching, 'tenant')}`),
    link(after && !earlier.has(here) ? 'First' : 'Previous', after && (earlier.get(here) ?? listAddress(filters))),
    link('Next', next && following),
  );
}
