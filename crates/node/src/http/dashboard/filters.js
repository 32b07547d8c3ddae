// Filter controls and paging. The filters are kept in the URL, so that a view can be bookmarked and shared.

import { withQuery } from './api.js';
import { h, patch } from './dom.js';

const TYPING_DELAY_MS = 250;

export class Filters {
  #page;
  #defaults;
  /** Called after a filter has changed. */
  onchange = () => {};

  constructor(page, defaults) {
    this.#page = page;
    this.#defaults = defaults;
    this.values = Object.fromEntries(Object.entries(defaults).map(([name, value]) => [name, page.query.get(name) ?? value]));
  }

  #set(name, value) {
    if (this.#page.signal.aborted) return;
    this.values[name] = value;
    const changed = Object.entries(this.values).filter(([name, value]) => value !== this.#defaults[name]);
    history.replaceState(null, '', withQuery(location.hash.split('?')[0], Object.fromEntries(changed)));
    this.onchange();
  }

  text(name, label, placeholder) {
    let timer;
    const oninput = () => {
      clearTimeout(timer);
      timer = setTimeout(() => this.#set(name, input.value), TYPING_DELAY_MS);
    };
    const input = h('input', {
      type: 'search', name, placeholder, value: this.values[name], autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false', oninput,
    });
    return h('label', { class: 'grow' }, label, input);
  }

  /** `options` returns `[value, text]` pairs. It is called again when `feed` changes. */
  choice(name, label, options, feed) {
    const select = h('select', { name, onchange: () => this.#set(name, select.value) });
    const fill = () => {
      const [pairs, chosen] = [options(), this.values[name]];
      // The URL may name a host or a type that is not in the list.
      if (!pairs.some(([value]) => value === chosen)) pairs.push([chosen, chosen]);
      patch(select, pairs.map(([value, text]) => h('option', { key: value, value }, text)));
      if (select.value !== chosen) select.value = chosen;
    };
    feed?.subscribe(this.#page.signal, fill);
    fill();
    return h('label', null, label, select);
  }
}

export const toolbar = (...controls) => h('div', { class: 'toolbar', role: 'search' }, controls);

/** Pages through a list. The API only moves forward, so the cursors of the earlier pages are remembered. */
export function pager(page, feed, pathAfter) {
  const cursors = [];
  const element = h('div', { class: 'pager' });
  const load = () => feed.setPath(pathAfter(cursors.at(-1)));
  // A `disabled` button would lose the keyboard focus.
  const button = (text, isEnabled, move) => h('button', {
    type: 'button', 'aria-disabled': String(!isEnabled), onclick: isEnabled ? () => { move(); load(); } : null,
  }, text);
  feed.subscribe(page.signal, () => patch(element, (cursors.length > 0 || feed.next !== null || feed.value === undefined) && [
    h('span', null, `Page ${cursors.length + 1}`),
    button('Previous', cursors.length > 0, () => cursors.pop()),
    button('Next', feed.next !== null, () => cursors.push(feed.next)),
  ]));
  const restart = () => {
    cursors.length = 0;
    load();
  };
  restart();
  return { element, restart };
}
