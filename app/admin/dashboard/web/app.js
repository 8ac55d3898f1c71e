// The dashboard: requests the state of the installation and keeps the page up to date.

import {$, el, fill, mark} from './js/dom.js';
import {dashboardOf, details} from './js/details.js';
import {explainForm} from './js/explain.js';
import {Flow} from './js/flow.js';
import {loginForm, loginWithLink, showLogin} from './js/login.js';
import {Model} from './js/model.js';
import * as panels from './js/panels.js';
import {releases} from './js/releases.js';
import {explain, live, memberDetails} from './js/source.js';
import {followTenant, tenantSearch} from './js/tenant.js';
import {ago, before, clock} from './js/text.js';

let model = new Model();
const flow = new Flow({stage: $('stage'), cells: $('cells'), streams: $('streams'), labels: $('labels'), legend: $('legend')});
let view;
let open; // what the sheet shows: kind, key, and the full description of a member
let problem; // why there is no state
let lostAt = 0; // since when the load balancer does not respond; 0: it does

await loginWithLink();
const {loginChanged} = live({
  show(frame) {
    if (view && frame.who !== view.who) model = new Model();
    view = model.next(frame);
    lostAt = 0;
    flow.frozen = false;
    document.body.classList.remove('stale');
    draw();
  },
  failed(error) {
    lostAt ||= Date.now();
    problem = error.status === 429 ? 'gets too many requests from dashboards and scripts' : 'does not respond';
    flow.frozen = true;
    document.body.classList.add('stale');
    drawLost();
  },
});

function draw() {
  showLogin(view.who);
  panels.headline(view);
  releases(view);
  flow.update(view);
  panels.lastMinutes(view);
  panels.tenants(view);
  $('tenant-search').hidden = $('tenant-found').hidden = !view.who.operator;
  panels.elastic(view);
  panels.members(view, $('filter').value);
  drawSheet();
  fill($('pulse'), mark('good'), 'live');
  const {own} = view;
  const links = view.balancers.map(b => [b.name, !b.self && dashboardOf(b)]).filter(([, url]) => url);
  fill(
    $('foot'),
    own.name &&
      `${own.name}, Jetway ${own.build?.version}, started ${before((view.time - Date.parse(own.started)) / 1000)}. Configuration ${own.config_version}. `,
    links.map(([name, url]) => [el('a', {href: url}, `Dashboard of ${name}`), ' ']),
  );
  if (!$('url').value) $('url').value = exampleURL();
}

// exampleURL is a request that this installation serves.
function exampleURL() {
  const own = view.clusters.filter(c => !c.isSite);
  const c = own.find(c => c.requests) ?? own[0];
  return c ? `http://${c.hosts[0].replace('*', 'www')}/` : '';
}

// drawLost says that the load balancer does not respond, and since when. Old figures must never look like new ones.
function drawLost() {
  const silent = Date.now() - lostAt;
  const name = view?.own.name ?? 'The load balancer';
  fill($('pulse'), mark('bad'), 'no response' + (silent > 2000 ? ' for ' + ago(silent / 1000) : ''));
  fill(
    $('headline'),
    mark('bad'),
    `${name} ${problem}. `,
    el(
      'span',
      {class: 'quiet'},
      view ? `This page shows the state of ${clock(view.time)}.` : 'The page tries again every second.',
    ),
  );
  const peers = (view?.balancers ?? []).filter(b => !b.self && b.connected && dashboardOf(b));
  fill(
    $('attention'),
    peers.length
      ? el(
          'li',
          {},
          'Continue on ',
          peers.map((b, i) => [i > 0 && ' or ', el('a', {href: dashboardOf(b)}, b.name)]),
          '.',
        )
      : el('li', {class: 'quiet'}, 'On its machine, run: ', panels.command('jetway status')),
  );
  document.title = `✕ ${name} ${problem} · Jetway`;
}

function drawSheet() {
  if (open) fill($('detail'), details(view, open.kind, open.key, open.extra));
}

async function openSheet(kind, key) {
  const mine = (open = {kind, key});
  drawSheet();
  if (!$('detail').open) $('detail').showModal();
  if (kind === 'tenant') followTenant(key, () => open === mine, t => drawSheet((mine.extra = t)));
  if (kind !== 'member') return;
  mine.extra = await memberDetails(key).catch(() => undefined);
  if (open === mine) drawSheet();
}

document.addEventListener('click', async event => {
  const pick = event.target.closest('[data-pick]');
  const copy = event.target.closest('[data-copy]');
  if (copy) {
    await navigator.clipboard?.writeText(copy.dataset.copy);
    copy.textContent = 'Copied';
  } else if (pick && view) {
    const [kind, ...key] = pick.dataset.pick.split(' ');
    openSheet(kind, key.join(' '));
  } else if (event.target === $('detail')) $('detail').close(); // outside of the sheet
});
$('detail').addEventListener('close', () => (open = undefined));
$('filter').addEventListener('input', () => view && panels.members(view, $('filter').value));
tenantSearch($('tenant-search'), $('tenant-found'), name => view && openSheet('tenant', name));
explainForm($('ask'), $('answer'), explain);
loginForm(loginChanged);
