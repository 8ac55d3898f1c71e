// The charts of a tenant, for an hour or a day.

import {el, svg} from './dom.js';
import {clock, count, duration, ms, volume} from './text.js';

const HEIGHT = 100;

// charts draws a chart for each figure. h is the last hour or day of the API.
export function charts(h, isDay, now) {
  const [step, slots, unit] = isDay ? [3600e3, 25, 'hour'] : [60e3, 61, 'minute']; // the last one has only begun
  const axis = {first: Math.floor(now / step) - slots + 1, step, slots, spans: h.spans};
  const each = value => s => value(s) / ((s.minutes * 60e3) / step);
  return el(
    'div',
    {class: 'charts'},
    chart(axis, `Requests per ${unit}`, n => count(Math.ceil(n)), [
      ['pale', each(s => s.requests), 'all'],
      ['amber', each(s => s.status_4xx + s.status_5xx), '4xx', each(s => s.status_4xx)],
      ['red', each(s => s.status_5xx), '5xx'],
    ]),
    chart(axis, 'Response time', ms, [
      ['pale', s => s.p99_seconds, '99 %'],
      ['strong', s => s.p50_seconds, 'median'],
    ]),
    chart(axis, `Time at members per ${unit}`, duration, [['pale', each(s => s.member_seconds)]]),
    chart(axis, `Bytes per ${unit}`, volume, [
      ['pale', each(s => s.bytes_in + s.bytes_out), 'out', each(s => s.bytes_out)],
      ['strong', each(s => s.bytes_in), 'in'],
    ]),
    chart(axis, 'Time in the queue, for each request', ms, [['amber', s => s.queue_seconds / (s.requests || 1)]]),
  );
}

// chart is nothing if all values are 0. Its layers lie over each other, the greatest at the back: [look, height, name, own value].
function chart({first, step, slots, spans}, name, text, layers) {
  const most = Math.max(0, ...spans.map(layers[0][1]));
  if (!most) return false;
  const time = slot => clock((first + slot) * step).slice(0, 5);
  const bar = s => {
    const slotAt = minutes => (Date.parse(s.from) + minutes * 60e3) / step - first;
    const [x, end] = [Math.max(slotAt(0), 0), Math.min(slotAt(s.minutes), slots)];
    if (end <= x) return [];
    const gap = Math.min(0.1, (end - x) / 4);
    const box = (look, height) => svg('rect', {class: look, x: x + gap, width: end - x - 2 * gap, y: HEIGHT - height, height});
    const values = layers.map(([, height, name, own = height]) => `${name ? name + ' ' : ''}${text(own(s))}`);
    const parts = layers.filter(([, value]) => value(s)).map(([look, value]) => box(look, Math.max((value(s) / most) * HEIGHT, 1.5)));
    return svg('g', {}, svg('title', {}, `${time(x)}: ${values.join(', ')}`), box('slot', HEIGHT), parts);
  };
  const keys = layers.filter(([, height, name, own = height]) => name && spans.some(own));
  return el(
    'figure',
    {class: 'card'},
    el('figcaption', {}, el('b', {}, name), keys.length > 1 && keys.map(([look, , name]) => el('span', {}, el('span', {class: 'key ' + look}), name))),
    el('p', {class: 'scale'}, text(most)),
    svg('svg', {viewBox: `0 0 ${slots} ${HEIGHT}`, preserveAspectRatio: 'none', role: 'img', 'aria-label': `${name}, up to ${text(most)}`}, spans.map(bar)),
    el('p', {class: 'times'}, [0, 1, 2, 3].map(quarter => el('span', {}, time((quarter * (slots - 1)) / 4))), el('span', {}, 'now')),
  );
}
