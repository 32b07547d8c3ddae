// The pages of logs, events and dead letters.

import { withQuery } from './api.js';
import { h } from './dom.js';
import { LIST_REFRESH_MS } from './feed.js';
import { Filters, toolbar } from './filters.js';
import { count, plural, sentence } from './format.js';
import { pretty } from './json.js';
import { eventTable, logList, newestFirst } from './tables.js';
import { actorLink, badge, code, empty, heading, muted, nameOf, notice, panel, prose, table, time } from './widgets.js';

const LIMIT = 200;
const PERIODS = [['5m', 'Last 5 minutes'], ['1h', 'Last hour'], ['6h', 'Last 6 hours'], ['24h', 'Last 24 hours']];
const LEVELS = [
  ['', 'All levels'], ['error', 'Error'], ...['Warn', 'Info', 'Debug'].map((name) => [name.toLowerCase(), `${name} and above`]),
];

/** A panel of log lines or events. It has a filter for each key of `defaults`. */
function recordPanel(page, path, defaults, render) {
  const [filters, hosts, feed] = [new Filters(page, defaults), page.feed('hosts', LIST_REFRESH_MS), page.feed(null)];
  filters.onchange = () => feed.setPath(withQuery(path, { ...filters.values, limit: LIMIT }));
  filters.onchange();
  const before = toolbar(
    filters.text('actor', 'Actor', 'A complete global name or address'),
    filters.choice('host', 'Host', () => [['', 'All hosts'], ...(hosts.value ?? []).map(({ name }) => [name, name])], hosts),
    'level' in defaults && filters.choice('level', 'Level', () => [...LEVELS]),
    filters.choice('since', 'Period', () => [...PERIODS]));
  return panel(page, { id: path, feed, before }, (records) => [
    render(records),
    records.length >= LIMIT
      && h('p', { class: 'note' }, prose(`These are the newest ${LIMIT}. Narrow the filters, or use \`odeon ${path}\`.`)),
  ]);
}

export function logsPage(page) {
  return [
    heading('Logs', 'The recent output of all agents and their workers, newest first.'),
    recordPanel(page, 'logs', { actor: '', host: '', level: '', since: '1h' }, (lines) => logList(lines)
      ?? empty('No log lines match', 'Widen the filters, or make an agent log more with `odeon log-level debug`.')),
  ];
}

export function eventsPage(page) {
  return [
    heading('Events', 'Changes to hosts, workers, deployments and actors, newest first.'),
    recordPanel(page, 'events', { actor: '', host: '', since: '24h' }, (events) => eventTable(events)
      ?? empty('No events match', 'Widen the filters. `odeon events` lists the events in a terminal.')),
  ];
}

export function deadLettersPage(page) {
  return [
    heading('Dead letters', 'Messages that were returned or lost, newest first.'),
    notice('plain', 'The agent records dead letters only from the first request for them, such as opening this page, ',
      'until ten minutes after the last one. Earlier dead letters are not shown.'),
    panel(page, { id: 'dead-letters', feed: page.feed('dead-letters') }, deadLetterTable),
  ];
}

function deadLetterTable(letters) {
  const repetitions = (letter) => letter.count > 1 && `\u00a0×\u00a0${count(letter.count)}`;
  const reason = (letter) => [
    badge(letter.kind, 'warn'), ' ', letter.may_have_run && badge('may have run', 'bad'),
    h('p', null, prose(sentence(letter.text))),
    letter.missed > 0 && h('p', null, muted(`Not reported before this one: ${plural(letter.missed, 'dead letter')}.`)),
    letter.body != null && h('details', null, h('summary', null, 'Body'), h('pre', null, pretty(letter.body))),
  ];
  return [
    table(newestFirst(letters).slice(0, LIMIT), (letter) => `${letter.time} ${letter.host} ${letter.to}`, [
      ['To', (letter) => (letter.to ? actorLink(letter.to) : null), 'name'],
      ['Time', (letter) => time(letter.time), 'tight'],
      ['Message', (letter) => [letter.message ? code(letter.message) : muted('unknown'), repetitions(letter)]],
      ['Host', (letter) => letter.host],
      ['From', (letter) => nameOf(letter.from) || null, 'wrap'],
      ['Reason', reason, 'wide'],
    ]) ?? empty('No dead letters have been recorded', '`odeon dead-letters` follows them in a terminal.'),
    letters.length > LIMIT && h('p', { class: 'note' }, `These are the newest ${LIMIT} of ${count(letters.length)}.`),
  ];
}
