// "Where would this request go?" Jetway decides this with the code that handles requests. This file writes the
// decision as a sentence and its steps.

import {el, fill, mark} from './dom.js';
import {heldText, stateText, whyPlaced} from './place.js';

export function explainForm(form, answer, ask) {
  form.addEventListener('submit', async event => {
    event.preventDefault();
    const q = Object.fromEntries(new FormData(form));
    const url = /^https?:\/\//.test(q.url) ? q.url : 'http://' + q.url;
    const fields = q.cookie ? [['Cookie', q.cookie]] : undefined;
    try {
      fill(answer, explanation(await ask({method: 'GET', url, client: q.client || undefined, fields})));
    } catch (error) {
      fill(answer, el('p', {}, mark('warn'), error.message));
    }
  });
}

function explanation({host, tenant, domain, limits, session, choice, response, queued}) {
  const steps = [];
  const step = (name, tone, text, note) =>
    steps.push(el('li', {}, mark(tone), el('b', {}, name), el('span', {}, text, note && el('i', {}, ' ' + note))));
  if (host?.pattern)
    step('Host', 'good', `${host.service}, ${host.sub_domain}`, host.pattern !== host.name && 'by ' + host.pattern);
  else step('Host', 'bad', 'no service has this host name');
  if (tenant?.name)
    step(
      'Tenant',
      tenant.outcome === 'known' ? 'good' : 'warn',
      tenant.name + (tenant.id ? `, number ${tenant.id}` : ', ' + tenant.outcome),
      tenant.rule && 'by ' + tenant.rule,
    );
  else if (tenant) step('Tenant', 'good', 'the request names none');
  if (tenant?.state) step('State', 'warn', stateText(tenant.state));
  if (tenant?.pause) step('Pause', 'busy', `${heldText(tenant.pause)}, and this one would too`);
  if (tenant?.missing_domain) step('Domain', 'bad', tenant.missing_domain + ' does not exist');
  if (domain)
    step('Domain', 'good', domain.name, domain.rule || (domain.placed_by === 'tenant_range' ? 'for ' + domain.range : whyPlaced(domain.placed_by)));
  if (limits && limits.result !== 'admitted') step('Limit', 'warn', limits.result);
  if (session)
    step(
      'Session',
      session.result === 'broken' ? 'warn' : 'good',
      session.result + (session.member ? ' on ' + session.member : ''),
    );
  const result = choice
    ? [mark('good'), el('b', {}, choice.id), ', ' + choice.reason]
    : response
      ? [mark('bad'), el('b', {}, `${response.status} ${response.reason}`), ' ' + response.text]
      : [mark('busy'), `It waits for a member${queued ? `, at most ${queued.timeout}` : ''}.`];
  return [el('p', {class: 'result'}, result), el('ol', {class: 'steps'}, steps)];
}
