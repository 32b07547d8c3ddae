// Polls the API. Each feed has at most one request in flight, and none starts while the tab is hidden.

import { request } from './api.js';

export const REFRESH_MS = 2000;
export const LIST_REFRESH_MS = 5000;

/** The feeds that are being polled. The event `odeon-feed` reports that one of them has changed. */
export const activeFeeds = new Set();

export class Feed {
  /** The last reply. It stays after a failed request, and is `undefined` before the first reply. */
  value;
  /** The error of the last request. */
  error = null;
  /** The cursor of the next page. */
  next = null;
  /** The hosts that did not respond. */
  missing = [];
  #path;
  #interval;
  #timeout;
  #signal;
  #timer;
  #request = null;
  #listeners = new Set();

  /** Polls `path` until `signal` is aborted. A `null` path waits for `setPath`. */
  constructor(signal, path, interval = REFRESH_MS, timeout = undefined) {
    this.#signal = signal;
    this.#path = path;
    this.#interval = interval;
    this.#timeout = timeout;
    activeFeeds.add(this);
    signal.addEventListener('abort', () => {
      activeFeeds.delete(this);
      this.#cancel();
    });
    document.addEventListener('visibilitychange', () => this.refresh(), { signal });
    this.refresh();
  }

  /** Calls `listener` after each request, until `signal` is aborted. */
  subscribe(signal, listener) {
    this.#listeners.add(listener);
    signal.addEventListener('abort', () => this.#listeners.delete(listener));
  }

  /** Switches to another query. The previous reply is dropped, because it does not match the new filters. */
  setPath(path) {
    if (path === this.#path) return;
    this.#cancel();
    this.#path = path;
    this.#update({ value: undefined, error: null, next: null, missing: [] });
    this.refresh();
  }

  /** Polls now, unless a request is in flight. */
  async refresh() {
    if (this.#request || this.#path === null || this.#signal.aborted || document.hidden) return;
    clearTimeout(this.#timer);
    const current = (this.#request = new AbortController());
    const result = await request(this.#path, { signal: current.signal, timeout: this.#timeout }).then(
      (reply) => ({ ...reply, missing: reply.value?.missing ?? reply.missing, error: null }),
      (error) => (error.status === 404 ? { error, value: undefined, missing: [] } : { error }),
    );
    if (current.signal.aborted) return;
    this.#request = null;
    this.#timer = setTimeout(() => this.refresh(), this.#interval);
    this.#update(result);
  }

  #cancel() {
    clearTimeout(this.#timer);
    this.#request?.abort();
    this.#request = null;
  }

  #update(fields) {
    Object.assign(this, fields);
    for (const listener of this.#listeners) listener();
    dispatchEvent(new Event('odeon-feed'));
  }
}
