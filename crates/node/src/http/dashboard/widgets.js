// The building blocks of all pages: panels, tables, badges and links.

import { withQuery } from './api.js';
import { h, hasSelection, patch } from './dom.js';
import { NONE, clock, sentence, shorten, words } from './format.js';

const TONES = {
  good: ['up', 'live', 'idle', 'running', 'deployed', 'complete', 'host_up', 'quorum_regained', 'host_joined', 'rollout_finished'],
  busy: ['joining', 'starting', 'fetching', 'checking', 'checked', 'moving', 'trial', 'leader', 'rollout_started', 'leader_changed'],
  warn: ['suspect', 'draining', 'waiting', 'stopping', 'restarting', 'saving', 'unplaced', 'warn', 'aborted', 'stopped', 'rolled back',
    'worker_exited', 'handler_stuck', 'no_rollback', 'schema_changed'],
  bad: ['down', 'failed', 'paused', 'error', 'host_down', 'quorum_lost', 'rollout_failed', 'actor_panicked', 'incompatible', 'data_loss',
    'build_refused', 'changes_lost', 'blocked', 'needs rebuilding'],
};

export const toneOf = (state) => Object.keys(TONES).find((tone) => TONES[tone].includes(state)) ?? 'plain';
export const badge = (state, tone = toneOf(state)) => h('span', { class: `badge ${tone}` }, words(state));
export const code = (text) => h('code', null, text);
export const muted = (...text) => h('span', { class: 'muted' }, text);
export const chips = (items) => (items.length ? h('span', { class: 'chips' }, items) : NONE);
export const time = (milliseconds) => h('time', { title: new Date(milliseconds).toISOString() }, clock(milliseconds));

/** Shows the parts between backticks as code, as the agent's messages and doc comments intend. */
export const prose = (text) => text.split(/`([^`]+)`/).map((part, index) => (index % 2 ? code(part) : part));

export const link = (path, text, query = {}) => h('a', { href: withQuery(`#/${path}`, query) }, text);
export const nameOf = (target) => target.replace(/^odeon:name\//, '');
export const typeLink = (type) => link(`types/${encodeURIComponent(type)}`, type);

export function actorLink(target) {
  const name = nameOf(target);
  return h('a', { href: `#/actors/${encodeURIComponent(name)}`, title: name }, shorten(name, 72));
}

export const notice = (tone, ...content) => h('p', { class: `notice ${tone}` }, content);
export const empty = (title, ...advice) => h('div', { class: 'empty' }, h('strong', null, title),
  h('p', null, advice.map((part) => (typeof part === 'string' ? prose(part) : part))));
export const columns = (kind, ...panels) => h('div', { class: `columns ${kind}` }, panels);

export function heading(title, description, { parent, actions } = {}) {
  return h('div', { class: 'heading' },
    h('div', null, parent && h('div', { class: 'parent' }, parent), h('h1', null, title), description && h('p', null, description)),
    actions && h('div', { class: 'actions' }, actions));
}

/** A list of labelled values, from `[label, value]` pairs. */
export function facts(pairs) {
  const fact = ([label, value]) => h('div', { key: label }, h('dt', null, label), h('dd', null, value ?? NONE));
  return h('dl', { class: 'facts' }, pairs.filter(Boolean).map(fact));
}

/** A table, or `null` without rows. A column is `[title, cell, class]`, and `key` identifies a row across refreshes. */
export function table(rows, key, definitions) {
  if (!rows.length) return null;
  const shown = definitions.filter(Boolean);
  const cell = (row, [title, render, kind]) => h('td', { class: kind, 'data-label': title }, render(row) ?? NONE);
  return h('div', { class: 'scroll', key: 'table' }, h('table', { class: shown.length > 3 ? 'stacks' : null },
    h('thead', null, h('tr', null, shown.map(([title, , kind]) => h('th', { scope: 'col', class: kind }, title)))),
    h('tbody', null, rows.map((row) => h('tr', { key: key(row) }, shown.map((column) => cell(row, column)))))));
}

/** A frame with a title. */
export function card({ id, title, aside }, ...content) {
  return h('section', { class: 'card', id, key: id ?? title },
    title && h('header', null, h('h2', null, title), aside && h('div', { class: 'aside' }, aside)), content);
}

/** Calls `render` now and whenever a feed changes, and shows the result in `element`. Returns a function that redraws it. */
export function bind(page, element, feeds, render) {
  const draw = () => {
    // An update could change or remove the text that the user is about to copy.
    if (element.classList.toggle('held', hasSelection(element))) return;
    patch(element, render());
  };
  for (const feed of feeds) feed.subscribe(page.signal, draw);
  document.addEventListener('selectionchange', () => element.classList.contains('held') && draw(), { signal: page.signal });
  draw();
  return draw;
}

/** Renders the reply of a feed, or its loading or error state. After an error, the previous reply stays and is marked as outdated. */
export function whenLoaded(feed, render) {
  const { value, error } = feed;
  if (error?.status === 403) return empty('Not permitted', sentence(error.message));
  if (error?.status === 404) return empty('Not found', sentence(error.message));
  if (value === undefined && error) return empty('Loading failed', `${sentence(error.message)} \`odeon doctor\` checks the agent.`);
  if (value === undefined) return h('div', { class: 'loading', key: 'loading' }, 'Loading…');
  return [
    // The notice at the top of the page covers an unreachable agent.
    error && error.status !== 0 && notice('warn', prose(`${sentence(error.message)} This data may be outdated.`)),
    h('div', { class: error ? 'outdated' : null, key: 'reply' }, render(value)),
  ];
}

/** A card that shows a feed. `also` lists further feeds that `render` reads. `before` and `after` are not touched by a refresh. */
export function panel(page, { feed, also = [], before, after, ...frame }, render) {
  const body = h('div', { class: 'live' });
  bind(page, body, [feed, ...also], () => whenLoaded(feed, render));
  return card(frame, before, body, after);
}

/** Asks for confirmation in a modal dialog. The focus starts on Cancel. */
export function confirmAction(page, { title, text, action }) {
  return new Promise((resolve) => {
    const onclose = () => {
      dialog.remove();
      resolve(dialog.returnValue === 'confirmed');
    };
    const dialog = h('dialog', { 'aria-labelledby': 'dialog-title', onclose }, h('h2', { id: 'dialog-title' }, title), h('p', null, text),
      h('div', { class: 'actions' },
        h('button', { type: 'button', autofocus: true, onclick: () => dialog.close() }, 'Cancel'),
        h('button', { type: 'button', id: 'confirm', class: 'danger solid', onclick: () => dialog.close('confirmed') }, action)));
    page.signal.addEventListener('abort', () => dialog.close());
    document.body.append(dialog);
    dialog.showModal();
  });
}
