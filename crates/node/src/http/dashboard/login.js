// Asks for the bearer token.

import { request, token } from './api.js';
import { h, patch } from './dom.js';
import { sentence } from './format.js';
import { notice, prose } from './widgets.js';

const REJECTED = 'The agent did not accept this token.';

export function loginPage(wasRejected, onLogin) {
  const input = h('input', { id: 'token', type: 'password', required: true, autocomplete: 'off' });
  const result = h('div', { role: 'alert' }, wasRejected && notice('bad', 'The agent no longer accepts your token.'));
  let isChecking = false;
  const onsubmit = async (event) => {
    event.preventDefault();
    const bearer = input.value.trim();
    if (isChecking) return;
    // Other characters cannot be sent in a header.
    if (!/^[ -~]+$/.test(bearer)) return patch(result, notice('bad', 'A token consists of printable ASCII characters.'));
    isChecking = true;
    const error = await request('hosts', { bearer }).then(() => null, (error) => error);
    isChecking = false;
    if (error) return patch(result, notice('bad', error.status === 401 ? REJECTED : sentence(error.message)));
    token.set(bearer);
    onLogin();
  };
  return h('form', { class: 'card login', onsubmit },
    h('h1', null, 'Log in'),
    h('p', null, prose('This agent needs its HTTP token. You find it on the host, in the file that `--http-token-file` or `--http-read-token-file` names.')),
    h('label', null, 'Token', input),
    result,
    h('button', { type: 'submit', class: 'solid' }, 'Log in'),
    h('p', { class: 'muted' }, 'The token is kept in this tab until you close it.'));
}
