// How a tenant is, in words: its state, and why its requests are not served. It needs no browser.

import {suffers} from './issues.js';
import {before, listed, ms, percent, plural} from './text.js';

// The keys are reason codes. Others are shown as they are.
const REASONS = {
  tenant_suspended: 'suspended',
  tenant_maintenance: 'in maintenance',
  tenant_read_only: 'read-only',
  tenant_paused: 'paused',
  inactive_tenant: 'disabled',
  unknown_tenant: 'unknown name',
  over_quota: 'quota used up',
  over_share: 'above its share',
  limited: 'over its limit',
  blocked: 'address blocked',
  address_not_allowed: 'address not allowed',
  invalid_credential: 'wrong credentials',
  credential_required: 'no credentials',
  maintenance: 'service closed',
  no_host: 'unknown host',
  no_domain: 'no domain serves it',
  unknown_domain: 'domain is missing',
  unknown_plan: 'plan waits for a reload',
  no_member: 'no member is up',
  member_error: 'errors of members',
  connect_failed: 'no connection',
  client_gone: 'client has left',
};
const STATES = {suspended: 'warn', disabled: 'warn', maintenance: 'busy', 'read-only': 'busy'};
const EXCESS = ['over_share', 'limited']; // the tenant causes these itself
const RECENT = 15; // seconds
const NAMED = 3; // tenants in the headline

export const reasonText = code => REASONS[code] ?? code.replaceAll('_', ' ');
export const capital = text => text.replace(/^./, c => c.toUpperCase());

// verbOf says what is wrong with n tenants, of which these troubles are known. One that floods does not suffer.
export function verbOf(troubles, n = 1) {
  const excess = troubles.filter(t => EXCESS.includes(t.reason)).length;
  if (!excess) return n === 1 ? 'suffers' : 'suffer';
  if (excess < troubles.length) return 'suffer or send too much';
  return n === 1 ? 'sends too much' : 'send too much';
}

// statusOf returns {tone, label, detail} for a tenant with the fields of the API: trouble, current_state, paused and domains.
export function statusOf({trouble, current_state: state, state_service: service, paused, domains = []}) {
  if (trouble) return {tone: trouble.cannot_work ? 'bad' : 'warn', label: capital(reasonText(trouble.reason)), detail: effect(trouble)};
  if (paused) return {tone: 'busy', label: 'Paused', detail: 'Its requests wait'};
  if (STATES[state]) return {tone: STATES[state], label: capital(state === 'maintenance' ? 'in maintenance' : state), detail: service && 'In service ' + service};
  if (domains.some(d => d.service_closed)) return {tone: 'busy', label: capital(REASONS.maintenance)};
  return {tone: 'good', label: 'Active'};
}

function effect(t) {
  if (t.reason === 'slow') return `${ms(t.took_seconds)} instead of ${ms(t.usual_seconds)}`;
  if (t.idle_seconds > RECENT) return 'Last tried ' + before(t.idle_seconds);
  return t.cannot_work && t.unserved > 0.995 ? 'No request is served' : `${percent(t.unserved)} not served`;
}

// troubleIssues returns an issue for the tenants that cannot work. Lesser troubles become one only if no other issue is known,
// so that the page never says that all is right while it shows one.
export function troubleIssues(v, known) {
  const {cannot_work: n, tenants, unserved, without_tenant: nameless, unknown_names: names} = v.troubles;
  const effect = unserved >= 0.001 ? `${percent(unserved)} of requests are not served.` : '';
  const shutOut = tenants.filter(t => t.cannot_work);
  if (n) return n === 1 && suffers(v, shutOut[0]?.tenant) ? [] : [{...issue(n, shutOut, 'cannot work'), effect}];
  if (known.length) return [];
  const lately = tenants.filter(t => t.idle_seconds <= RECENT && t.reason !== 'tenant_read_only');
  if (lately.length) return [{...issue(lately.length, lately, verbOf(lately, lately.length)), effect}];
  if (!(nameless?.unserved >= 0.2)) return [];
  return [{tone: 'warn', text: 'Requests without a known tenant are not served', more: capital(reasonText(nameless.reason)) + (names ? ': ' + listed(names) : '') + '.', effect: ''}];
}

// issue is about n tenants, of which the first ones are known to operators.
function issue(n, first, verb) {
  if (n === 1 && first.length)
    return {tone: 'warn', text: `${first[0].tenant} ${verb}`, more: capital(reasonText(first[0].reason)) + '.', kind: 'tenant', key: first[0].tenant};
  const why = first.slice(0, NAMED).map(t => `${t.tenant} (${reasonText(t.reason)})`);
  const more = why.length ? listed(n > why.length ? [...why, plural(n - why.length, 'other')] : why) + '.' : '';
  return {tone: 'warn', text: `${n === 1 ? 'A tenant' : plural(n, 'tenant')} ${verb}`, more, kind: 'suffering'};
}
