// JSON that keeps all digits of large integers. JavaScript numbers are exact only up to 2^53, so larger ones become BigInt.

// Marks an integer while it passes through the built-in parser as a string. It is random, so that no real string starts with it.
const MARK = `integer-${crypto.getRandomValues(new Uint32Array(3)).join('-')}:`;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
const MARKED = new RegExp(`"${MARK}(-?\\d+)"`, 'g');

export function parse(text) {
  if (!/\d{16}/.test(text)) return JSON.parse(text);
  const isLarge = (token) => /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token));
  const marked = text.replace(STRING_OR_NUMBER, (token) => (isLarge(token) ? `"${MARK}${token}"` : token));
  return JSON.parse(marked, (_, value) => (typeof value === 'string' && value.startsWith(MARK) ? BigInt(value.slice(MARK.length)) : value));
}

export function stringify(value, indent = 0) {
  return JSON.stringify(value ?? null, (_, item) => (typeof item === 'bigint' ? MARK + item : item), indent).replace(MARKED, '$1');
}

/** Formats a value on one line if it is short, and indented otherwise. */
export function pretty(value) {
  const line = stringify(value);
  return line.length <= 48 ? line : stringify(value, 2);
}

export const isObject = (value) => typeof value === 'object' && value !== null && !Array.isArray(value);
