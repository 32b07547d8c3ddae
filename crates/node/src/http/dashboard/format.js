// Formats numbers, durations and times for people.

const whole = new Intl.NumberFormat('en');
const significant = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });
const compact = new Intl.NumberFormat('en', { maximumSignificantDigits: 3, notation: 'compact' });
const conjunction = new Intl.ListFormat('en');

export const NONE = '–';
export const count = (number) => (number == null ? NONE : whole.format(number));
export const plural = (number, noun) => `${count(number)} ${noun}${number === 1 ? '' : 's'}`;
export const rate = (perSecond) => (perSecond == null ? NONE : `${compact.format(perSecond)}/s`);
export const capitalize = (text) => text.charAt(0).toUpperCase() + text.slice(1);
export const sentence = (text) => capitalize(/[.!?]$/.test(text) ? text : `${text}.`);
export const words = (identifier) => identifier.replaceAll('_', ' ');

/** Cuts out the middle of a long name, because similar names tend to differ at the end. */
export function shorten(text, length) {
  const [letters, half] = [[...text], Math.floor((length - 1) / 2)];
  return letters.length > length ? [...letters.slice(0, half), '…', ...letters.slice(-half)].join('') : text;
}

/** Joins names, and abbreviates a long list. */
export const list = (names) => conjunction.format(names.length > 5 ? [...names.slice(0, 4), `${names.length - 4} more`] : names);

export function duration(milliseconds) {
  if (milliseconds == null) return NONE;
  const value = Number(milliseconds);
  if (value === 0) return '0 ms';
  const units = [[86_400_000, 'd'], [3_600_000, 'h'], [60_000, 'min'], [1000, 's'], [1, 'ms']];
  const index = units.findIndex(([size]) => value >= size);
  const [size, unit] = units[index] ?? [0.001, 'µs'];
  if (size < 60_000) return `${significant.format(value / size)} ${unit}`;
  const [smallerSize, smallerUnit] = units[index + 1];
  const rest = Math.floor((value % size) / smallerSize);
  return `${Math.floor(value / size)} ${unit}${rest ? ` ${rest} ${smallerUnit}` : ''}`;
}

export function bytes(number) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, Number(number))) / 10));
  return `${significant.format(Number(number) / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}

/** Formats a time in the browser's time zone. The date is left out if it is today. */
export function clock(milliseconds) {
  const date = new Date(milliseconds);
  const time = [date.getHours(), date.getMinutes(), date.getSeconds()].map((part) => String(part).padStart(2, '0')).join(':');
  const isToday = date.toDateString() === new Date().toDateString();
  return isToday ? time : `${date.toLocaleDateString('en', { month: 'short', day: 'numeric' })} ${time}`;
}
