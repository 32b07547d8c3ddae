// The form that sends a message to an actor.

import { encodeTarget, request } from './api.js';
import { h, patch } from './dom.js';
import { InputError, bodyEditor } from './editor.js';
import { LIST_REFRESH_MS } from './feed.js';
import { duration, sentence } from './format.js';
import { pretty, stringify } from './json.js';
import { badge, bind, card, empty, muted, notice, prose, whenLoaded } from './widgets.js';

const QUERIES = { ask: 'strict=true&timeout=5s', tell: 'strict=true&settled=1' };

/** `actor` is the feed of the actor's details, which name its type. */
export function sendPanel(page, target, actor) {
  const type = page.feed(null, LIST_REFRESH_MS);
  actor.subscribe(page.signal, () => actor.value && !actor.value.pid && type.setPath(`types/${encodeURIComponent(actor.value.type)}`));
  const select = h('select', { id: 'message', onchange: () => showMessage() });
  const [doc, slot, placeholder] = [h('p', { class: 'muted doc' }), h('div'), h('div')];
  const result = h('div', { id: 'reply', role: 'status' });
  // The editors outlive refreshes and switches between messages. Only a changed schema gets a new one.
  const editors = new Map();
  let [messages, editor, isSending] = [[], null, false];

  function showMessage() {
    const message = messages.find(({ name }) => name === select.value);
    if (!message) return;
    const key = stringify([message.name, message.schema]);
    if (!editors.has(key)) editors.set(key, bodyEditor(message.schema, message.example));
    patch(doc, prose(message.doc));
    if (editor !== editors.get(key)) slot.replaceChildren((editor = editors.get(key)).element);
  }

  async function onsubmit(event) {
    event.preventDefault();
    if (isSending) return;
    const mode = event.submitter?.value ?? 'ask';
    for (const control of form.querySelectorAll('[aria-invalid]')) control.removeAttribute('aria-invalid');
    try {
      const body = editor.read();
      isSending = true;
      patch(result, muted('Sending…'));
      patch(result, await send(mode, target, select.value, body));
      actor.refresh();
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      patch(result, notice('bad', h('strong', null, `${error.control.name}: `), error.message));
      error.control.setAttribute('aria-invalid', 'true');
      error.control.focus();
    } finally {
      isSending = false;
    }
  }

  const form = h('form', { class: 'send', hidden: true, onsubmit },
    h('label', null, 'Message', select), doc, slot,
    h('div', { class: 'actions' },
      h('button', { type: 'submit', id: 'ask', value: 'ask', class: 'solid' }, 'Ask'),
      h('button', { type: 'submit', id: 'tell', value: 'tell' }, 'Tell'),
      muted('Ask shows the reply. Tell discards it.')),
    result);
  type.subscribe(page.signal, () => {
    // A type can be unknown for a moment while its worker restarts. The form keeps its input meanwhile.
    if (!type.value) return;
    messages = type.value.messages.filter((message) => !message.internal);
    form.hidden = messages.length === 0;
    patch(select, messages.map(({ name }) => h('option', { key: name, value: name }, name)));
    showMessage();
  });
  bind(page, placeholder, [type, actor], () => form.hidden && (actor.value?.pid
    ? empty('This is a Thespian actor', 'Only Thespian programs can send to it, because its messages are pickles.')
    : whenLoaded(type, () => empty('This type has no public messages', '`odeon types TYPE` also lists the internal ones.'))));
  return card({ id: 'send', title: 'Send a message' }, placeholder, form);
}

/** Sends the message, and returns the description of the outcome. */
async function send(mode, target, message, body) {
  const started = performance.now();
  const summary = (text, tone) => h('p', null, badge(text, tone), ' ', muted(`${message} · ${duration(performance.now() - started)}`));
  try {
    const path = `${mode}/${encodeTarget(target)}/${encodeURIComponent(message)}?${QUERIES[mode]}`;
    const { value } = await request(path, { method: 'POST', body });
    return mode === 'ask' ? [summary('reply', 'good'), h('pre', null, pretty(value))] : summary('handled', 'good');
  } catch (error) {
    const advice = error.kind === 'handler_failed' ? 'The handler ran and failed.'
      : error.mayHaveRun ? 'The handler may have run. If you send the message again, its work may be done twice.'
        : 'The message was not handled.';
    return [summary(error.kind ?? 'error', 'bad'), notice('bad', prose(sentence(error.message)), ' ', h('strong', null, advice))];
  }
}
