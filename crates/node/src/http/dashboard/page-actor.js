// The page of one actor.

import { encodeTarget, request, withQuery } from './api.js';
import { h, patch } from './dom.js';
import { count, duration, plural, sentence } from './format.js';
import { isObject, pretty } from './json.js';
import { rowsPanel } from './rows.js';
import { sendPanel } from './send.js';
import { failureTable, logList, waitingFor } from './tables.js';
import {
  actorLink, badge, bind, card, code, columns, confirmAction, empty, facts, heading, link, muted, nameOf, notice, panel, prose, table,
  typeLink, whenLoaded,
} from './widgets.js';

const STATUS_NOTES = {
  restarting: 'The actor is waiting to restart after a failure.',
  saving: 'The actor is waiting for the state store. See `odeon status`.',
  paused: 'The actor is paused, because its host cannot reach a quorum of the voters. See `odeon hosts`.',
  dormant: 'The actor is not in memory. The next message starts it.',
  unplaced: 'The actor is waiting for a host that can run it. See `odeon hosts`.',
  unknown: 'The host or the worker of this actor did not report details.',
};
const DELETING = 'The actor is deleted as soon as its deliveries have finished.';
const STOP = { action: 'Stop', query: '', text: 'The actor handles the messages in its mailbox, and then stops. A saved state is kept.' };
const KILL = {
  action: 'Kill',
  query: '?kill=true',
  text: 'The actor stops at once. Its running handler is cancelled, its waiting messages are not handled, and unsaved changes may be lost.',
};
const RETRY_DELIVERY = { action: 'Retry', path: 'deliveries/retry', done: 'The delivery is being retried.' };
const RETURN_DELIVERY = {
  action: 'Return',
  path: 'deliveries/return',
  text: 'The delivery goes back to this actor, unless it may have taken effect.',
  done: 'The delivery was returned.',
};
const DISCARD_DELIVERY = { action: 'Discard', path: 'deliveries/discard', text: 'The message is lost.', done: 'The delivery was discarded.' };
const RETRY_REMINDER = { action: 'Retry', path: 'reminders/retry', done: 'The reminder is being retried.' };
const CANCEL_REMINDER = { action: 'Remove', path: 'reminders/cancel', text: 'Its handler will not run.', done: 'The reminder was cancelled.' };
const RETRY_TASK = { action: 'Retry', path: 'tasks/retry', done: 'The task is being retried.' };
const CANCEL_TASK = { action: 'Give up', path: 'tasks/cancel', text: 'The task fails. What it has already done is not undone.', done: 'The task was cancelled.' };
/** A browser needs seconds to lay out a state of one megabyte, and would do so on every change. */
const VALUE_LENGTH_MAX = 20_000;
const FIELDS_MAX = 200;

export function actorPage(page, target) {
  const [name, feed] = [nameOf(target), page.feed(`actors/${encodeTarget(target)}`)];
  const [summary, outcome] = [h('div', { class: 'live' }), h('div', { id: 'outcome', role: 'status' })];
  const isGone = () => feed.error?.status === 404;
  const stopButton = ({ action, query, text }) => h('button', {
    type: 'button',
    id: action.toLowerCase(),
    class: 'danger',
    onclick: async () => {
      if (!await confirmAction(page, { title: `${action} ${name}?`, text, action })) return;
      patch(outcome, await request(`actors/${encodeTarget(target)}${query}`, { method: 'DELETE' }).then(
        () => notice('good', `The agent has accepted the request to ${action.toLowerCase()} the actor.`),
        (error) => notice('bad', prose(sentence(error.message)))));
      feed.refresh();
    },
  }, action);
  const workButton = ({ action, path, text, done }, parameters) => h('button', {
    type: 'button',
    class: `work-${action.toLowerCase().replace(' ', '-')}`,
    onclick: async () => {
      if (text && !await confirmAction(page, { title: `${action} ${parameters.id ?? parameters.key}?`, text, action })) return;
      patch(outcome, await request(withQuery(path, { actor: name, ...parameters }), { method: 'POST' }).then(
        () => notice('good', done),
        (error) => notice('bad', prose(sentence(error.message)))));
      feed.refresh();
    },
  }, action);
  const actions = [STOP, KILL].map(stopButton);
  bind(page, summary, [feed], () => (isGone()
    ? empty('There is no such actor', 'It may have stopped. `odeon names` lists the global names. ', link('actors', 'Search for actors'))
    : whenLoaded(feed, summarize)));
  const details = h('div', { class: 'page', hidden: true },
    columns('two', panel(page, { id: 'state', title: 'State', aside: 'As last saved', feed }, stateTable), sendPanel(page, target, feed)),
    rowsPanel(page, feed),
    columns('two', panel(page, { title: 'Mailbox', feed }, senderTable), panel(page, { title: 'Timers', feed }, timerTable)),
    columns('two', panel(page, { id: 'reminders', title: 'Reminders', aside: 'As last saved', feed }, (actor) => reminderTable(actor, workButton)),
      panel(page, { id: 'deliveries', title: 'Deliveries', aside: 'As last saved', feed }, (actor) => deliveryTable(actor, workButton))),
    panel(page, { id: 'tasks', title: 'Tasks', aside: 'As last saved', feed }, (actor) => taskTable(actor, workButton)),
    panel(page, { title: 'Recent failures', feed }, (actor) => failureTable(actor.last_failures, { withActor: false })
      ?? empty('No recent failures', '`odeon top` shows the error rates of all actor types.')));
  feed.subscribe(page.signal, () => {
    // The panels stay once they are shown, because the form may hold input or the reply of the actor's last message.
    if (feed.value) details.hidden = false;
    for (const button of actions) button.disabled = isGone();
  });
  const logs = page.feed(withQuery('logs', { actor: name, since: '1h', limit: 50 }));
  return [
    heading(name, null, { parent: link('actors', 'Actors'), actions }),
    outcome,
    card({ id: 'summary' }, summary),
    details,
    panel(page, { title: 'Logs', aside: link('logs', 'Open in Logs', { actor: name }), feed: logs },
      (lines) => logList(lines)
        ?? empty('No log lines about this actor in the last hour', '`odeon log-level debug` makes an agent log more.')),
  ];
}

function summarize(actor) {
  const { running } = actor;
  const isStuck = running?.for_ms >= 10_000;
  return [
    facts([
      ['Status', isStuck ? badge('stuck', 'warn') : badge(actor.status)],
      ['Type', typeLink(actor.type)],
      ['Host', actor.host && [actor.host, actor.worker && muted(` · ${actor.worker}`)]],
      actor.pid && ['Process', String(actor.pid)],
      actor.local_name && ['Name in its system', actor.local_name],
      ['Mailbox', count(actor.mailbox)],
      ['Handled', count(actor.handled)],
      actor.name && ['Epoch', count(actor.epoch)],
      ['Address', code(actor.address)],
      actor.workflow?.idempotency_keys > 0 && ['Idempotency keys', count(actor.workflow.idempotency_keys)],
      actor.workflow?.expires != null && ['Expires', when(actor.workflow.expires)],
    ]),
    // This row is always present, so that the form does not move when a handler starts or finishes.
    facts([['Running handler', running ? [code(running.message), ` for ${duration(running.for_ms)}. `, waitingFor(actor)] : 'None']]),
    [STATUS_NOTES[actor.status], actor.workflow?.deleting && DELETING, ...actor.notes].filter(Boolean).map((note) => notice('plain', prose(sentence(note)))),
  ];
}

function stateTable({ state }) {
  if (state == null) {
    return empty('No saved state to show', 'Only a `durable` actor has one, after its first save. The read-only token does not show it.');
  }
  const show = (value) => {
    const text = pretty(value);
    return [h('pre', null, text.slice(0, VALUE_LENGTH_MAX)), text.length > VALUE_LENGTH_MAX && truncated()];
  };
  const truncated = () => h('p', { class: 'note' }, prose('This is truncated. `odeon state show NAME` prints the whole state.'));
  const fields = isObject(state) ? Object.entries(state) : [];
  if (!fields.length) return h('div', { class: 'padded' }, show(state));
  return [
    table(fields.slice(0, FIELDS_MAX), ([field]) => field, [['Field', ([field]) => field, 'field'], ['Value', ([, value]) => show(value)]]),
    fields.length > FIELDS_MAX && truncated(),
  ];
}

function senderTable({ senders, mailbox, pid }) {
  if (pid) return empty(`${count(mailbox)} waiting`, 'A Thespian actor reports only the number of its messages.');
  return table(senders, (row) => `${row.sender} ${row.message}`, [
    ['Sender', (row) => (row.sender ? actorLink(row.sender) : muted('HTTP, the command line or its worker')), 'name'],
    ['Message', (row) => code(row.message)],
    ['Waiting', (row) => count(row.count), 'number'],
  ]) ?? (mailbox > 0 ? empty('The senders are unknown', '`odeon inspect NAME` asks the worker again.')
    : empty('No messages are waiting', 'Send one with the form, or with `odeon tell NAME MESSAGE`.'));
}

function timerTable({ timers, pid }) {
  if (pid) return empty('The wakeups are unknown', 'A Thespian actor lists them in its reply to a `Thespian_StatusReq`.');
  return table(timers, (timer) => timer.message, [
    ['Message', (timer) => code(timer.message)],
    ['Due in', (timer) => duration(timer.due_in_ms), 'number'],
    ['Repeats', (timer) => (timer.every_ms == null ? 'no' : `every ${duration(timer.every_ms)}`), 'number'],
  ]) ?? empty('No timers', 'Timers that the actor sets appear here and in `odeon inspect NAME`.');
}

function when(time) {
  const left = time - Date.now();
  return h('time', { title: new Date(time).toLocaleString() }, left >= 0 ? `in ${duration(left)}` : `${duration(-left)} ago`);
}

const failures = ({ failures: number, error }) => (number ? [badge(plural(number, 'failure'), 'bad'), ' ', error] : muted('none'));
const more = (shown, total) => total > shown.length && h('p', { class: 'note' }, `${count(total - shown.length)} more are not shown.`);

function reminderTable({ workflow }, button) {
  if (!workflow?.reminder_count) return empty('No reminders', '`odeon reminders` lists those of all actors.');
  return [table(workflow.reminders, (reminder) => reminder.key, [
    ['Key', (reminder) => reminder.key, 'name'],
    ['Message', (reminder) => code(reminder.message)],
    ['Due', (reminder) => [when(reminder.due), reminder.every_ms != null && muted(` · every ${duration(reminder.every_ms)}`),
      reminder.cron != null && muted(` · ${reminder.cron} in ${reminder.zone}`)]],
    ['Failures', (reminder) => [failures(reminder), reminder.failures > 0
      && h('p', null, button(RETRY_REMINDER, { key: reminder.key }), ' ', button(CANCEL_REMINDER, { key: reminder.key }))]],
  ]), more(workflow.reminders, workflow.reminder_count)];
}

function deliveryTable({ workflow }, button) {
  if (!workflow?.delivery_count) return empty('No deliveries are waiting', 'A message from `ctx.deliver` appears here until it is answered.');
  return [table(workflow.deliveries, (delivery) => delivery.id, [
    ['Receiver', (delivery) => actorLink(delivery.to), 'name'],
    ['Message', (delivery) => code(delivery.message)],
    ['Age', (delivery) => duration(delivery.age_ms), 'number'],
    ['Failures', (delivery) => [delivery.rejected ? [badge('rejected', 'bad'), ' ', delivery.error] : failures(delivery), delivery.failures > 0
      && h('p', null, button(RETRY_DELIVERY, { id: delivery.id }), ' ', button(delivery.rejected ? DISCARD_DELIVERY : RETURN_DELIVERY, { id: delivery.id }))]],
  ]), more(workflow.deliveries, workflow.delivery_count)];
}

function taskTable({ workflow }, button) {
  if (!workflow?.task_count) return empty('No unfinished tasks', '`odeon tasks` lists those of all actors.');
  return [table(workflow.tasks, (task) => task.id, [
    ['Key', (task) => task.key, 'name'],
    ['Task', (task) => [code(task.message), ' ', muted(task.id)]],
    ['Status', (task) => [task.status, task.retry_at != null && [', continues ', when(task.retry_at)]].flat()],
    ['Age', (task) => duration(task.age_ms), 'number'],
    ['Attempts', (task) => count(task.attempts), 'number'],
    ['Skipped runs', (task) => count(task.skipped_runs), 'number'],
    ['Last error', (task) => [task.error ?? muted('none'), task.error != null
      && h('p', null, button(RETRY_TASK, { key: task.key }), ' ', button(CANCEL_TASK, { key: task.key }))]],
  ]), more(workflow.tasks, workflow.task_count)];
}
