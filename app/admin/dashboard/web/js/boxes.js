// The boxes of the picture: load balancers, clusters and members. Each is a button that opens its details.

import {el, mark} from './dom.js';
import {count, ms, rate} from './text.js';

// load is the requests per second of a member. If it is down, the measured rate is from before.
export const load = m => (m.tone === 'bad' ? 0 : m.requests);

const number = text => el('span', {class: 'n'}, text);

export function balancerBox(b, v) {
  const known = v.balancers.some(o => o.activeKnown);
  const busy = b.active || (!known && (b.requests > 0 || (b.self && !v.total.requests)));
  const refuses = b.requests > v.total.requests / 2 && v.refused > 1 &&
    el('em', {}, `, ${b.requests < v.total.requests * 0.99 ? 'all refuse' : 'refuses'} ${rate(v.refused)}`);
  return el(
    'button',
    {class: 'gate' + (busy ? ' active' : '') + (b.ok ? '' : ' off'), 'data-pick': 'balancer ' + b.name},
    el('b', {}, !b.ok && mark('bad'), b.name),
    el('span', {}, role(b, known, v.balancers.length === 1)),
    number([b.requests ? rate(b.requests) + '/s' : 'no requests', refuses]),
  );
}

function role(b, known, alone) {
  if (!b.ok) return b.state;
  if (b.active) return 'has the virtual address';
  if (alone) return 'alone, no standby';
  if (!b.warm) return 'copying the state of its peers';
  return known ? 'standby, ready' : 'ready';
}

export function clusterBox(c, dense, phone) {
  const props = {class: 'cluster ' + c.tone, 'data-pick': 'cluster ' + c.key, title: `${c.domain}/${c.subDomain}: ${c.who}`};
  const name = el('b', {}, c.domain);
  const busy = c.requests ? rate(c.requests) + '/s' : 'no requests';
  if (dense)
    return el(
      'button',
      props,
      name,
      phone && c.bad.length
        ? el('em', {}, count(c.bad.length) + ' down')
        : el('i', {}, c.range === '*' ? 'others' : c.range.replace('-', '–')),
      number(rate(c.requests) + '/s'),
    );
  if (phone) return el('button', props, name, number(busy), el('i', {}, `${c.hosts[0]}, ${c.who}`));
  return el('button', props, name, el('span', {}, `${c.subDomain}, ${busy}${c.requests && c.p50 ? ', ' + ms(c.p50) : ''}`));
}

export function memberBox(m) {
  const text =
    m.tone === 'bad' && m.reason
      ? m.reason
      : m.tone === 'warn' && m.reason
        ? `${m.state}, ${m.reason}`
        : load(m) >= 1
          ? `${m.state}, still ${rate(load(m))}/s`
          : m.state;
  return el(
    'button',
    {class: 'member ' + m.tone, 'data-pick': 'member ' + m.key},
    mark(m.tone),
    el('b', {title: m.id}, m.id),
    m.tone === 'good' && m.zone && el('span', {class: 'zone', title: 'Zone'}, m.zone),
    m.tone === 'good' ? number(rate(load(m)) + '/s') : el('span', {class: 'why'}, text),
  );
}

// vacancy is a place without a member; only the first one of a cluster has a text.
export const vacancy = (c, first) =>
  el('div', {class: 'vacant'}, mark('none'), first && (c.elastic ? 'started on demand' : 'no member has joined'));
