// Tables that appear on several pages.

import { h } from './dom.js';
import { count, duration, rate } from './format.js';
import { actorLink, badge, code, muted, prose, table, time, typeLink } from './widgets.js';

const recordKey = (record) => `${record.host} ${record.time} ${record.sequence}`;

/** The API returns the oldest record first, and the pages show the newest first. */
export const newestFirst = (records) => [...records].reverse();

export function eventTable(events) {
  return table(newestFirst(events), recordKey, [
    ['Time', (event) => time(event.time), 'tight'],
    ['Event', (event) => badge(event.kind), 'tight'],
    ['Subject', (event) => (['actor_panicked', 'handler_stuck'].includes(event.kind) ? actorLink(event.subject) : event.subject), 'wrap'],
    ['Details', (event) => [prose(event.detail), event.by && muted(` by ${event.by}`)], 'wide'],
    ['Recorded on', (event) => event.host],
  ]);
}

export function logList(lines) {
  if (!lines.length) return null;
  return h('ol', { class: 'log' }, newestFirst(lines).map((line) => h('li', { key: recordKey(line) },
    time(line.time), badge(line.level), h('span', { class: 'source', title: line.host }, line.host),
    h('span', { class: 'text' }, muted(line.target), ' ', line.text))));
}

export function failureTable(failures, { withActor }) {
  return table(failures, (failure) => `${failure.time} ${failure.actor}`, [
    withActor && ['Actor', (failure) => actorLink(failure.actor), 'name'],
    ['Time', (failure) => time(failure.time), 'tight'],
    ['Message', (failure) => code(failure.message)],
    ['Kind', (failure) => badge(failure.panicked ? 'panic' : 'error', failure.panicked ? 'bad' : 'warn'), 'tight'],
    ['Error', (failure) => failure.error, 'wide'],
  ]);
}

/** Describes why a handler has not finished. */
export function waitingFor({ running, pid }) {
  if (pid) return `It can be ended only together with its process, ${pid}.`;
  if (running.blocks_thread) return 'It blocks its thread, so it cannot be killed.';
  return running.waiting_for ? ['It awaits ', code(running.waiting_for), '.'] : 'It is not waiting for an ask.';
}

export function stuckTable(stuck) {
  return table(stuck, (row) => row.actor, [
    ['Actor', (row) => actorLink(row.actor), 'name'],
    ['Message', (row) => code(row.running.message)],
    ['Host', (row) => row.host],
    ['Running for', (row) => duration(row.running.for_ms), 'number'],
    ['Mailbox', (row) => count(row.mailbox), 'number'],
    ['Cause', (row) => waitingFor(row), 'wide'],
  ]);
}

export function handlerTable(handlers, { withType }) {
  return table(handlers, (row) => `${row.type} ${row.message}`, [
    ['Message', (row) => code(row.message), 'name'],
    withType && ['Type', (row) => typeLink(row.type)],
    ['Rate', (row) => rate(row.rate), 'number'],
    ['Error rate', (row) => h('span', { class: row.error_rate > 0 && 'alarm' }, rate(row.error_rate)), 'number'],
    ['Handler p50', (row) => duration(row.handler_ms?.p50), 'number'],
    ['Handler p99', (row) => duration(row.handler_ms?.p99), 'number'],
    ['Queue p50', (row) => duration(row.queue_ms?.p50), 'number'],
    ['Queue p99', (row) => duration(row.queue_ms?.p99), 'number'],
    ['Total', (row) => count(row.total), 'number'],
    ['Errors', (row) => count(row.errors), 'number'],
  ]);
}
