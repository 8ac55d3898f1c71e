// The login: with a link of "jetway dashboard", or with a token.

import {$, el, fill} from './dom.js';
import {login, logout} from './source.js';

// loginWithLink uses the secret in the address of the page, and removes it from there.
export async function loginWithLink() {
  const secret = /^#login=(\w+)$/.exec(location.hash)?.[1];
  if (!secret) return;
  history.replaceState(null, '', location.pathname);
  await tryLogin(secret, 'This link has been used, or it is older than 5 minutes. Run the command again to get another one.');
}

async function tryLogin(secret, problem) {
  const ok = await login(secret).catch(() => false);
  fill($('login-result'), ok ? '' : problem);
  $('login').open = !ok;
  return ok;
}

// loginForm calls changed() after each login and logout.
export function loginForm(changed) {
  $('login').addEventListener('submit', async event => {
    event.preventDefault();
    const field = $('token');
    if (await tryLogin(field.value.trim(), 'This token is not valid, or its scope is neither all nor read.')) field.value = '';
    changed();
  });
  $('logout').addEventListener('click', async () => {
    await logout();
    changed();
  });
  addEventListener('hashchange', async () => {
    await loginWithLink();
    changed();
  });
}

export function showLogin({operator, login_end: end, public_access: open, accepts_tokens: tokens, only_tokens: onlyTokens}) {
  $('login').hidden = !!operator;
  $('token-form').hidden = !tokens;
  $('login-link').hidden = !!onlyTokens;
  fill($('token-label'), onlyTokens ? 'Enter a token' : 'Or enter a token');
  $('account').hidden = !end;
  fill($('operator'), el('b', {}, operator), ' is logged in, to read only. ');
  fill($('login-why'), open ? 'Tenants, elastic domains and details need a login.' : 'This page needs a login.');
}
