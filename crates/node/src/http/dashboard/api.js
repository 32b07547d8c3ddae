// Requests to the agent's HTTP API, and the bearer token.

import { parse } from './json.js';

const TOKEN_KEY = 'odeon-token';
const TIMEOUT_MS = 15_000;

/** Opens a storage. If the browser blocks it, the values last until the page is reloaded. */
export function storage(name) {
  try {
    if (window[name]) return window[name];
  } catch {
    // The fallback follows.
  }
  const values = new Map();
  return { getItem: (key) => values.get(key) ?? null, setItem: values.set.bind(values), removeItem: values.delete.bind(values) };
}

const session = storage('sessionStorage');
export const token = {
  get: () => session.getItem(TOKEN_KEY),
  set: (value) => session.setItem(TOKEN_KEY, value),
  clear: () => session.removeItem(TOKEN_KEY),
};

/** A failed request. `status` is 0 if there was no response. */
export class ApiError extends Error {
  constructor(status, { kind, message, may_have_run: mayHaveRun }) {
    super(message);
    Object.assign(this, { status, kind, mayHaveRun });
  }
}

/** Appends the parameters that have a value. */
export function withQuery(path, parameters) {
  const present = Object.entries(parameters).filter(([, value]) => value != null && value !== '');
  return present.length ? `${path}?${present.map(([name, value]) => `${name}=${encodeURIComponent(value)}`).join('&')}` : path;
}

/** Encodes a global name or an address as a path segment. Browsers resolve `.` and `..` even if they are percent-encoded. */
export const encodeTarget = (target) => encodeURIComponent(/^\.\.?$/.test(target) ? `odeon:name/${target}` : target);

/** Sends a request to `/v1/PATH`. `body` is JSON text. Returns `{ value, next, missing }`, or throws an `ApiError`. */
export async function request(path, { method = 'GET', body, signal, bearer = token.get(), timeout = TIMEOUT_MS } = {}) {
  const headers = {};
  if (bearer) headers.authorization = `Bearer ${bearer}`;
  if (method === 'POST') headers['content-type'] = 'application/json';
  const signals = [AbortSignal.timeout(timeout), signal].filter(Boolean);
  let response, text;
  try {
    // The URL is relative, so that it works behind a proxy that adds a prefix.
    response = await fetch(`../v1/${path}`, { method, body, headers, cache: 'no-store', signal: AbortSignal.any(signals) });
    text = await response.text();
  } catch (error) {
    const message = error.name === 'TimeoutError' ? `The agent did not respond in ${timeout / 1000} s` : 'The agent is unreachable';
    throw new ApiError(0, { kind: 'no_response', message, may_have_run: true });
  }
  if (response.status === 401) dispatchEvent(new Event('odeon-unauthorized'));
  const value = parseBody(text);
  if (!response.ok || value === undefined) {
    // A proxy may respond with an HTML page, before or after it has passed the request on.
    const message = `Unexpected response with HTTP status ${response.status}`;
    const fallback = { kind: 'unexpected_response', message, may_have_run: true };
    throw new ApiError(response.status, value?.error?.message ? value.error : fallback);
  }
  const next = response.headers.get('odeon-next');
  const missing = (response.headers.get('odeon-missing-hosts') ?? '').split(',').map((host) => host.trim()).filter(Boolean);
  return { value, next: next === null ? null : decodeURIComponent(next), missing };
}

function parseBody(text) {
  try {
    return text === '' ? null : parse(text);
  } catch {
    return undefined;
  }
}
