// The overview: health, load, hosts, state replicas and recent events.

import { chartPanel } from './chart.js';
import { h } from './dom.js';
import { NONE, bytes, capitalize, count, duration, list, plural, rate } from './format.js';
import { assess } from './health.js';
import { hostMap } from './map.js';
import { eventTable } from './tables.js';
import { badge, bind, code, columns, empty, facts, heading, link, muted, notice, panel, prose, table } from './widgets.js';

const SYMBOLS = { good: '✓', warn: '!', bad: '!', plain: '…' };

export function overviewPage(page) {
  const [{ status }, hosts, stats] = [page, page.feed('hosts'), page.feed('stats')];
  const [health, tiles] = [h('div', { id: 'health', class: 'live' }), h('div', { class: 'live' })];
  bind(page, health, [status], () => healthBanner(assess(status)));
  bind(page, tiles, [status], () => keyFigures(status));
  const chart = (title, format, ...series) => chartPanel(page, stats, { title, format, series });
  return [
    heading('Overview'),
    health,
    tiles,
    columns('three',
      chart('Messages', rate, { tone: 'busy', read: (point) => point.rate }),
      chart('Handler latency', duration,
        { label: 'p50', tone: 'busy', read: (point) => point.handler_ms?.p50 },
        { label: 'p99', tone: 'warn', read: (point) => point.handler_ms?.p99 }),
      chart('Errors', rate, { tone: 'bad', read: (point) => point.error_rate })),
    columns('two',
      panel(page, { id: 'map', title: 'Hosts and links', aside: link('hosts', 'All hosts'), feed: hosts, also: [status] },
        (rows) => hostMap(rows, status.value)),
      panel(page, { id: 'replicas', title: 'State replicas', feed: status }, ({ states, verdict }) => stateStore(states, verdict))),
    panel(page, { title: 'Recent events', aside: link('events', 'All events'), feed: page.feed('events?since=24h&limit=8') },
      (events) => eventTable(events) ?? empty('No events in the last 24 hours', '`odeon events` lists the changes in the cluster.')),
  ];
}

function healthBanner({ tone, headline, findings }) {
  const finding = ({ clause, advice, path }) => h('li', null,
    h('strong', null, path ? link(path, `${capitalize(clause)}.`) : `${capitalize(clause)}.`), ' ', prose(advice));
  return h('section', { class: `health ${tone}` },
    h('span', { class: 'symbol', 'aria-hidden': 'true' }, SYMBOLS[tone]),
    h('div', null, h('h2', { 'aria-live': 'polite' }, headline), findings.length > 0 && h('ul', null, findings.map(finding))));
}

function keyFigures({ value: status, error }) {
  const tile = (label, read) => {
    const [value, detail] = status && !error ? read() : [NONE, 'Unknown'];
    return h('div', { class: 'card' }, h('dt', null, label), h('dd', null, h('strong', null, value), muted(detail)));
  };
  const storeDetail = (store) => {
    if (!store) return 'No durable actor has saved';
    if (store.database !== undefined) return 'External database';
    return `${store.replicas.filter((replica) => replica.up).length} of ${plural(store.replicas.length, 'replica')} up`;
  };
  return h('dl', { class: 'tiles' },
    tile('Hosts up', () => [`${status.up} of ${status.hosts}`, status.failover ? 'Tolerates a host failure' : 'No failover']),
    tile('Leader', () => [status.leader ?? 'No quorum', plural(status.voters.length, 'voter')]),
    tile('Running actors', () => [count(status.actors), plural(status.names, 'global name')]),
    tile('Saved states', () => [status.verdict.states.label, storeDetail(status.states)]));
}

function replicaCondition(replica) {
  if (!replica.up) return badge('no response', 'bad');
  if (replica.fault) return [badge('disk fault', 'bad'), ' ', muted(replica.fault)];
  if (replica.lost_data) return badge('lost its data', 'bad');
  if (!replica.complete) return badge('catching up', 'warn');
  return replica.behind > 0 ? badge('behind', 'warn') : badge('complete');
}

function stateStore(store, verdict) {
  if (!store) return empty('No state has been stored yet', 'Declare an actor type `durable`, and roll it out with `odeon deploy`.');
  if (store.database !== undefined) {
    return [
      facts([['Postgres', code(store.database)], ['Condition', store.available ? badge('up') : badge('unavailable', 'bad')]]),
      store.fault && notice('bad', store.fault),
      h('p', { class: 'note' }, 'Odeon does not replicate these states. Their safety depends on the replication and backups of Postgres.'),
    ];
  }
  return [
    table(store.replicas.toSorted((one, other) => one.host.localeCompare(other.host)), (replica) => replica.host, [
      ['Host', (replica) => replica.host, 'name'],
      ['Condition', replicaCondition],
      ['States', (replica) => (replica.up ? count(replica.states) : null), 'number'],
      ['Behind', (replica) => count(replica.behind), 'number'],
      ['Size', (replica) => (replica.up ? bytes(replica.bytes) : null), 'number'],
    ]),
    store.moving_to.length > 0 && notice('busy', `The states are moving to ${list(store.moving_to)}.`),
    h('p', { class: 'note' }, `${capitalize(verdict.states.clause)}. `,
      prose('This covers committed saves. An actor whose type has `within` saves some time after a change.')),
  ];
}
