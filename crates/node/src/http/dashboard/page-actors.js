// The list of actors and global names, and the actors that need attention.

import { withQuery } from './api.js';
import { h } from './dom.js';
import { LIST_REFRESH_MS } from './feed.js';
import { Filters, pager, toolbar } from './filters.js';
import { count, duration, rate } from './format.js';
import { failureTable, stuckTable } from './tables.js';
import { actorLink, badge, bind, card, columns, empty, heading, link, muted, panel, table, typeLink } from './widgets.js';

const PAGE_SIZE = 25;
const RANKING_SIZE = 5;
const VIEWS = [
  ['name', 'Running, by name'],
  ['mailbox', 'Running, fullest mailbox first'],
  ['handled', 'Running, most messages first'],
  ['names', 'Global names, including dormant'],
];

const targetOf = (actor) => actor.name ?? actor.address;

export function actorsPage(page) {
  const stats = page.feed('stats');
  const stuck = h('div', { class: 'live' });
  bind(page, stuck, [stats], () => stats.value?.stuck.length > 0
    && card({ id: 'stuck', title: 'Stuck handlers', aside: 'Running for ten seconds or more' }, stuckTable(stats.value.stuck)));
  const noLoad = () => empty('No recent messages', 'Send one with `odeon ask NAME MESSAGE`.');
  const mailboxes = page.feed(`actors?sort=mailbox&limit=${RANKING_SIZE}`, LIST_REFRESH_MS);
  return [
    heading('Actors', 'Find an actor to read its state or to send it a message.'),
    stuck,
    actorList(page),
    columns('three',
      panel(page, { title: 'Busiest', feed: stats },
        ({ busiest }) => ranking(busiest, (row) => row.actor, 'Rate', (row) => rate(row.rate)) ?? noLoad()),
      panel(page, { title: 'Slowest', feed: stats },
        ({ slowest }) => ranking(slowest, (row) => row.actor, 'Mean time', (row) => duration(row.handler_ms)) ?? noLoad()),
      panel(page, { title: 'Fullest mailboxes', feed: mailboxes },
        (rows) => ranking(rows.filter((row) => row.mailbox > 0), targetOf, 'Waiting', (row) => count(row.mailbox))
          ?? empty('No messages are waiting', '`odeon actors` shows the mailbox of every actor.'))),
    panel(page, { title: 'Recent failures', feed: stats }, ({ failures }) => failureTable(failures.slice(0, 10), { withActor: true })
      ?? empty('No handler has failed recently', '`odeon dead-letters` shows the messages that never reached a handler.')),
  ];
}

function ranking(rows, target, title, figure) {
  return table(rows.slice(0, RANKING_SIZE), target, [['Actor', (row) => actorLink(target(row)), 'name'], [title, figure, 'number']]);
}

function actorList(page) {
  const filters = new Filters(page, { search: '', type: '', view: 'name' });
  const [types, feed] = [page.feed('types?all=true', LIST_REFRESH_MS), page.feed(null, LIST_REFRESH_MS)];
  const paging = pager(page, feed, (after) => {
    const { search, type, view } = filters.values;
    const query = { search, type, after, limit: PAGE_SIZE };
    return view === 'names' ? withQuery('names', query) : withQuery('actors', { ...query, sort: view });
  });
  filters.onchange = paging.restart;
  const before = toolbar(
    filters.text('search', 'Search', 'Part of a name or an address'),
    filters.choice('type', 'Type', () => [['', 'All types'], ...(types.value ?? []).map(({ type }) => [type, type])], types),
    filters.choice('view', 'Show', () => [...VIEWS]));
  return panel(page, { id: 'actors', feed, before, after: paging.element },
    (rows) => (filters.values.view === 'names' ? nameTable(rows) : actorTable(rows)) ?? noActors(filters.values, feed));
}

function noActors({ search, type, view }, feed) {
  if (feed.next !== null) return empty('No matches on this page', 'The search has not reached the end of the list. Continue with Next.');
  const advice = search || type ? 'The search is case-sensitive. `odeon names` lists all global names. '
    : 'Create an actor with `odeon create TYPE`. ';
  if (view === 'names') return empty('No global names found', advice);
  return empty('No running actors found', advice, link('actors', 'Include dormant actors', { search, type, view: 'names' }));
}

export function actorTable(rows) {
  return table(rows, (row) => row.address, [
    ['Actor', (row) => [actorLink(targetOf(row)), row.local_name && muted(` · ${row.local_name}`)], 'name'],
    ['Type', (row) => typeLink(row.type)],
    ['Host', (row) => [row.host, row.pid && muted(` · process ${row.pid}`)]],
    ['Mailbox', (row) => count(row.mailbox), 'number'],
    ['Handled', (row) => count(row.handled), 'number'],
  ]);
}

function nameTable(rows) {
  return table(rows, (row) => row.name, [
    ['Global name', (row) => actorLink(row.name), 'name'],
    ['Type', (row) => typeLink(row.type)],
    ['Status', (row) => badge(row.archived ? 'archived' : row.state)],
    ['Host', (row) => row.host || null],
    ['Epoch', (row) => count(row.epoch), 'number'],
  ]);
}
