// The headline, the last minutes, elastic domains and members.

import {$, el, fill, mark, svg} from './dom.js';
import {byName, worse} from './states.js';
import {ago, before, clock, count, listed, ms, percent, rate} from './text.js';
import {joinCommand} from './issues.js';
import {command, figure, tenantLink} from './parts.js';
import {listAddress} from './route.js';

const ROWS = 50; // members in the table

export function headline(v) {
  const [first, ...rest] = v.issues;
  const room = v.clusters.length > 9 ? 0 : 3; // a large picture needs the height, and marks problems itself
  const share = v.total.failed / (v.total.requests || 1);
  const effect =
    v.total.failed >= 0.05 && v.total.requests
      ? `${percent(share)} of requests fail.`
      : (first?.effect ??
        (v.troubles.cannot_work ? 'Some tenants cannot work.' : undefined) ??
        (v.issues.some(i => i.refuses) ? 'Some clients get errors.' : first?.mayAffect ? '' : 'Clients are not affected.'));
  fill(
    $('headline'),
    first
      ? [mark(first.tone), first.text + '. ', el('span', {class: 'quiet'}, effect)]
      : [mark('good'), 'Everything is all right'],
  );
  const link = (i, text) =>
    i.kind === 'tenant'
      ? tenantLink(i.key, text)
      : i.kind === 'suffering'
        ? el('a', {href: listAddress({suffering: 1})}, text)
        : el('button', {class: 'link', 'data-pick': i.kind + ' ' + i.key}, text);
  const show = i => ({tenant: 'Show the tenant', suffering: 'Show who suffers'})[i.kind];
  const more = i => [i.more, show(i) && [' ', link(i, show(i))], i.command && [' ', command(i.command)]];
  const other = i => [mark(i.tone), i.kind ? link(i, i.text) : i.text, el('span', {class: 'quiet'}, i.more && '. ' + i.more)];
  fill(
    $('attention'),
    first
      ? [
          el('li', {}, more(first)),
          rest.slice(0, room).map(i => el('li', {}, other(i))),
          rest.length > room && el('li', {class: 'quiet'}, `and ${rest.length - room} more, marked below`),
        ]
      : el('li', {class: 'quiet'}, allWell(v)),
  );
  const unserved = Math.max(share, v.troubles.unserved); // only the second has those that never got to a domain
  fill(
    $('figures'),
    !v.own.name
      ? ''
      : [
          tenantFigure(v),
          figure('requests/s', rate(v.total.requests)),
          figure('failed or refused', percent(unserved), v.total.failed > 0.05 ? 'bad' : unserved > 0.01 ? 'warn' : ''),
          figure('99 % within', ms(v.total.p99)),
          figure(
            'members up',
            `${count(v.up)} of ${count(v.members.length)}`,
            v.up < v.members.length && v.issues.some(i => i.tone !== 'busy') ? 'warn' : '',
          ),
        ],
  );
}

function tenantFigure({troubles: {cannot_work: n}, directory: {known, directory}}) {
  const all = ['store', 'file'].includes(directory) && known; // of other directories, Jetway knows only a part
  if (n) return figure(all || n > 1 ? 'tenants cannot work' : 'tenant cannot work', count(n) + (all >= n ? ' of ' + count(all) : ''), 'bad');
  return all > 0 && figure(all === 1 ? 'tenant' : 'tenants', count(all));
}

// roles says what each load balancer does.
export function roles(balancers) {
  const holder = balancers.find(b => b.active);
  const others = balancers.filter(b => b !== holder);
  if (!holder && others.length === 1) return `${others[0].name} works alone, without a standby`;
  const ready = others.filter(b => b.ok).map(b => b.name);
  const [one, many] = holder ? ['is ready to take over', 'are ready to take over'] : ['accepts requests', 'accept requests'];
  return [
    holder && `${holder.name} has the virtual address`,
    ready.length && `${listed(ready)} ${ready.length > 1 ? many : one}`,
    ...others.filter(b => !b.ok).map(b => `${b.name} is ${b.state}`),
  ]
    .filter(Boolean)
    .join(', ');
}

// allWell says who serves, and the latest change.
function allWell(v) {
  const late = v.changes.findLast(e => e.tone !== 'good' && v.time - e.at < 60000);
  return [
    roles(v.balancers) + '. ',
    late &&
      `${before((v.time - late.at) / 1000).replace(/^j/, 'J')}: ${late.name} ${late.what}${late.by ? ', by ' + late.by : ''}.`,
  ];
}

export function lastMinutes(v) {
  const W = $('chart').clientWidth || 300;
  const H = 72;
  const h = v.history;
  const span = Math.min(300e3, Math.max(60e3, v.time - (h[0]?.time ?? v.time)));
  const top = Math.max(10, ...h.map(p => p.requests)) * 1.1;
  const x = t => (W - ((v.time - t) / span) * W).toFixed(1);
  const y = n => (H - 24 - (n / top) * (H - 26)).toFixed(1);
  const area = key =>
    h.length > 1
      ? `M${x(h[0].time)} ${H - 24}` + h.map(p => `L${x(p.time)} ${y(key(p))}`).join('') + `L${x(h.at(-1).time)} ${H - 24}Z`
      : 'M0 0';
  const marks = v.changes.filter(e => v.time - e.at < span && e.tone !== 'good');
  $('chart').setAttribute('viewBox', `0 0 ${W} ${H}`);
  $('chart').setAttribute('aria-label', `Requests per second in the last ${ago(span / 1000)}, now ${rate(v.total.requests)}`);
  fill(
    $('chart'),
    svg('path', {class: 'base', d: `M0 ${H - 23.5}H${W}`}),
    svg('path', {class: 'all', d: area(p => p.requests)}),
    svg('path', {class: 'limited', d: area(p => p.limited + p.failed)}),
    svg('path', {class: 'failed', d: area(p => p.failed)}),
    marks.map(e => svg('path', {class: 'tick ' + e.tone, d: `M${x(e.at)} ${H - 22}v6`})),
    svg('text', {x: 0, y: H - 1}, ago(span / 1000) + ' ago'),
    svg('text', {x: W, y: H - 1, 'text-anchor': 'end'}, 'now'),
  );
  const item = e =>
    el(
      'li',
      {class: v.time - e.at < 4000 ? 'new' : undefined},
      el('time', {title: clock(e.at)}, ago((v.time - e.at) / 1000)),
      mark(e.tone),
      el('span', {}, el('b', {}, e.name), ' ' + e.what, e.by && el('i', {}, ', by ' + e.by)),
    );
  fill(
    $('events'),
    v.changes.length ? v.changes.slice(-40).reverse().map(item) : el('li', {class: 'empty'}, 'Nothing has changed since the start.'),
  );
}

export function elastic(v) {
  const domains = v.autoscale.domains ?? [];
  $('elastic').hidden = !domains.length;
  fill(
    $('elastic-list'),
    domains.slice(0, 12).map(d => elasticDomain(d, v)),
    el('p', {class: 'quiet keys'}, el('span', {class: 'key steps'}), 'members ', el('span', {class: 'key want'}), 'needed for the load'),
  );
}

function elasticDomain(d, v) {
  const sizes = v.scaling.get(d.domain + '/' + d.sub_domain) ?? [];
  const [W, H] = [300, 64];
  const x = i => W - ((sizes.length - 1 - i) / Math.max(sizes.length - 1, 60)) * W;
  const y = n => H - 1 - (Math.min(n, d.max) / Math.max(d.max, 1)) * (H - 6);
  const line = key => sizes.map((p, i) => `${i ? 'L' : 'M'}${x(i)} ${y(p[key])}L${x(i + 1)} ${y(p[key])}`).join('') || 'M0 0';
  const now = d.booting
    ? `starting ${d.booting}`
    : d.stopping
      ? `stopping ${d.stopping}`
      : d.desired > d.ready
        ? 'growing'
        : d.ready === d.max
          ? 'the maximum'
          : d.ready
            ? 'enough'
            : 'scaled to zero';
  const last = (v.autoscale.decisions ?? []).find(e => e.domain === d.domain && e.action !== 'joined');
  const chart = svg(
    'svg',
    {viewBox: `0 0 ${W} ${H}`, preserveAspectRatio: 'none', role: 'img', 'aria-label': `${d.ready} members of at most ${d.max}`},
    svg('path', {class: 'steps', d: sizes.length ? `${line('ready')}V${H}H${x(0)}Z` : 'M0 0'}),
    svg('path', {class: 'want', d: line('desired')}),
    svg('path', {class: 'base', d: `M0 ${H - 0.5}H${W}`}),
  );
  return el(
    'article',
    {class: 'card'},
    el(
      'p',
      {class: 'row between'},
      el('button', {class: 'link', 'data-pick': `cluster ${d.domain}/${d.sub_domain}`}, d.domain),
      el('span', {}, el('b', {}, `${d.ready} of ${d.max}`), ' ' + now),
    ),
    chart,
    el(
      'p',
      {class: 'quiet'},
      last
        ? `${before((v.time - Date.parse(last.time)) / 1000).replace(/^j/, 'J')}: ${last.result}${last.reason ? ', ' + last.reason.split(/[;,]/)[0] : ''}`
        : `${d.min} to ${d.max} members, according to the load.${d.min ? '' : ' The first request starts one.'}`,
      d.dry_run && ' Dry run: Jetway changes nothing.',
    ),
  );
}

export function members(v, filter) {
  const words = filter.toLowerCase().split(/\s+/).filter(Boolean);
  const found = words.length
    ? v.members.filter(m => {
        const text = `${m.key} ${m.state} ${m.address} ${m.subDomains} ${m.zone ?? ''}`.toLowerCase();
        return words.every(w => text.includes(w));
      })
    : v.members;
  const wrong = found.filter(m => m.tone !== 'good').sort((a, b) => worse(a.tone, b.tone) || byName(a.key, b.key));
  const rows = [...wrong, ...found.filter(m => m.tone === 'good').slice(0, ROWS)].slice(0, ROWS); // the API sorts them by name
  $('members').hidden = !rows.length;
  const zones = v.members[0]?.zone; // there are several
  const head = ['Member', 'State', 'Domain', 'Requests/s', 'In flight', 'Sessions', ...(zones ? ['Zone'] : []), 'Address'];
  const row = m =>
    el(
      'tr',
      {},
      el('th', {scope: 'row'}, el('button', {class: 'link', 'data-pick': 'member ' + m.key}, m.id)),
      el(
        'td',
        {class: 'state'},
        mark(m.tone),
        m.state,
        m.tone !== 'good' && m.reason && el('span', {class: 'quiet'}, ', ' + m.reason),
      ),
      el('td', {}, m.domain + '/' + m.subDomains.join(',')),
      el('td', {class: 'n'}, rate(m.requests)),
      el('td', {class: 'n'}, count(m.inFlight)),
      el('td', {class: 'n'}, count(m.sessions)),
      zones && el('td', {}, m.zone),
      el('td', {class: 'addr'}, m.address),
    );
  fill(
    $('member-table'),
    el(
      'thead',
      {},
      el(
        'tr',
        {},
        head.map((h, i) => el('th', {scope: 'col', class: i > 2 && i < 6 ? 'n' : undefined}, h)),
      ),
    ),
    el('tbody', {}, rows.map(row)),
  );
  fill(
    $('member-more'),
    !v.members.length
      ? ['No member has joined. On each application server, run: ', command(joinCommand(v))]
      : !found.length
        ? 'No member matches.'
        : found.length > rows.length
          ? `${count(found.length - rows.length)} more. Type to find one.`
          : '',
  );
}
