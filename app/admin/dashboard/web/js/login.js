// The login: with a link of "jetway dashboard", or with a token. It appears in place of the page that needs it, so that
// the address stays.

import {$, el, fill, mark} from './dom.js';
import {login, logout, request} from './source.js';

// loginWithLink uses the secret in the address, and replaces that with the address of a page. It returns whether there was one.
export async function loginWithLink(page = '') {
  const secret = /^#login=(\w+)$/.exec(location.hash)?.[1];
  if (!secret) return false;
  history.replaceState(null, '', location.pathname + page);
  const who = await request('whoami').catch(() => undefined);
  const ok = await tryLogin(secret, who?.only_tokens ? 'Links do not work at this address. Log in with a token.'
    : 'This link has been used, or it is older than 5 minutes. Run the command again to get another one.');
  if (!ok && !/^#\/(tenants|orders|explain)/.test(page)) history.replaceState(null, '', '#/login');
  return true;
}

async function tryLogin(secret, refusal) {
  const status = await login(secret).catch(() => 0);
  const problem = {
    0: 'The load balancer does not respond, or the token has a character that no token has.',
    403: 'This token cannot open the dashboard. It needs the scope read or all.',
    429: 'There were too many attempts. Try again in a moment.',
    503: 'Jetway is starting. Try again in a moment.',
  };
  fill($('login-result'), status !== 200 && [mark('bad'), el('span', {}, problem[status] ?? refusal)]);
  return status === 200;
}

// loginForm calls changed() after each login and logout.
export function loginForm(changed) {
  $('token-form').addEventListener('submit', async event => {
    event.preventDefault();
    const field = $('token');
    const ok = await tryLogin(field.value.trim(), 'This token is not valid.');
    field.ariaInvalid = !ok;
    if (ok) field.value = '';
    else field.select();
    changed();
  });
  $('logout').addEventListener('click', async () => {
    fill($('logout-result'), !await logout() && [mark('bad'), 'You are still logged in. Try again.']);
    changed();
  });
}

export function showLogin({who, health}) {
  const {operator, login_end: end, public_access: open, accepts_tokens: tokens, only_tokens: onlyTokens} = who;
  $('token-form').hidden = !tokens;
  $('login-link').hidden = !!onlyTokens;
  $('login-or').hidden = !tokens || !!onlyTokens;
  $('login-back').hidden = !open;
  $('account').hidden = !end;
  if (!end) fill($('logout-result'));
  $('to-login').hidden = $('login-hint').hidden = !!operator || !open;
  document.body.classList.toggle('closed', !operator && !open);
  fill($('operator'), operator?.replace(/ \(uid \d+\)/, ''));
  fill($('login-health'), health && (health.ok ? [mark('good'), 'This load balancer accepts requests.'] : [mark('bad'), 'This load balancer does not accept requests: ' + health.reason]));
}
