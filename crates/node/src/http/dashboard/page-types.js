// The list of actor types, and the page of one type.

import { withQuery } from './api.js';
import { h } from './dom.js';
import { LIST_REFRESH_MS } from './feed.js';
import { Filters, toolbar } from './filters.js';
import { count, duration, rate } from './format.js';
import { pretty } from './json.js';
import { actorTable } from './page-actors.js';
import { describe, fieldsOf } from './schema.js';
import { handlerTable } from './tables.js';
import {
  badge, bind, card, chips, code, empty, facts, heading, link, muted, panel, prose, table, typeLink, whenLoaded,
} from './widgets.js';

const HANDLERS_MAX = 20;
const noFigures = () => empty('No messages have been handled yet', 'Send one with `odeon ask NAME MESSAGE`.');
const windowOf = (stats) => h('p', { class: 'note' }, `Rates and percentiles cover the last ${duration(stats.window_ms)}.`);

export function typesPage(page) {
  const [types, stats, filters] = [page.feed('types?all=true'), page.feed('stats'), new Filters(page, { search: '' })];
  const sum = (row, field) => stats.value?.handlers.filter(({ type }) => type === row.type).reduce((sum, item) => sum + item[field], 0);
  const matches = (row) => [row.type, ...row.takes].some((name) => name.toLowerCase().includes(filters.values.search.toLowerCase()));
  const body = h('div', { class: 'live' });
  filters.onchange = bind(page, body, [types, stats], () => whenLoaded(types, (rows) => table(rows.filter(matches), (row) => row.type, [
    ['Type', (row) => typeLink(row.type), 'name'],
    ['Messages', (row) => chips(row.takes.map(code)), 'wide'],
    ['Requires', (row) => (row.requires ? code(row.requires) : null)],
    ['Rate', (row) => rate(sum(row, 'rate')), 'number'],
    ['Error rate', (row) => rate(sum(row, 'error_rate')), 'number'],
  ]) ?? empty('No actor types found', 'Types come from workers. Roll one out with `odeon deploy NAME PROGRAM`.')));
  return [
    heading('Types', 'The actor types that the workers of all hosts provide.'),
    card({ id: 'types' }, toolbar(filters.text('search', 'Search', 'Part of a type or a message')), body),
    panel(page, { title: 'Busiest handlers', feed: stats }, (value) => (value.handlers.length
      ? [handlerTable(value.handlers.slice(0, HANDLERS_MAX), { withType: true }), windowOf(value)] : noFigures())),
  ];
}

export function typePage(page, name) {
  const [type, stats] = [page.feed(`types/${encodeURIComponent(name)}`), page.feed('stats')];
  const actors = page.feed(withQuery('actors', { type: name, sort: 'handled', limit: 10 }), LIST_REFRESH_MS);
  const details = h('div', { class: 'live' });
  bind(page, details, [type, actors], () => {
    if (type.error?.status !== 404) return whenLoaded(type, describeType);
    if (actors.value?.[0]?.pid) return card({}, empty('This is a Thespian class', 'Its messages are pickles, which have no schema.'));
    return card({}, empty('There is no such type', 'No running worker provides it. `odeon types` lists the known types.'));
  });
  return [
    heading(name, null, { parent: link('types', 'Types') }),
    details,
    panel(page, { title: 'Figures by message', feed: stats }, (value) => {
      const handlers = value.handlers.filter((row) => row.type === name);
      return handlers.length ? [handlerTable(handlers, { withType: false }), windowOf(value)] : noFigures();
    }),
    panel(page, { title: 'Most active actors', aside: link('actors', 'All actors of this type', { type: name }), feed: actors },
      (rows) => actorTable(rows) ?? empty('No actor of this type is running', 'Create one with `odeon create TYPE`.')),
  ];
}

function describeType(type) {
  return h('div', { class: 'page' },
    card({}, facts([
      ['State', type.durable ? badge('durable', 'good') : badge('in memory only')],
      ['Requires', type.requires ? code(type.requires) : 'Any host'],
      ['Arguments', type.args?.type === 'null' ? 'None' : code(describe(type.args))],
      ['Messages', count(type.messages.length)],
    ])),
    type.messages.length > 0 && card({ id: 'messages', title: 'Messages' }, type.messages.map(describeMessage)));
}

function describeMessage(message) {
  const hasBody = message.schema?.type !== 'null';
  const fields = table(fieldsOf(message.schema), (field) => field.name, [
    ['Field', (field) => [field.name, !field.isRequired && muted(' optional')], 'field'],
    ['Type', (field) => code(describe(field.schema)), 'wrap'],
    ['Description', (field) => (field.schema.description ? prose(field.schema.description) : null), 'wrap'],
  ]);
  return h('article', { class: 'message', key: message.name },
    h('div', null,
      h('h3', null, message.name, ' ', message.internal && badge('internal')),
      message.doc && h('p', { class: 'doc' }, prose(message.doc)),
      h('p', null, muted('Reply '), message.reply?.type === 'null' ? 'none' : code(describe(message.reply)))),
    h('div', null,
      fields ?? h('p', null, hasBody ? [muted('Body '), code(describe(message.schema))] : muted('No fields')),
      hasBody && !message.internal && h('details', null, h('summary', null, 'Example'), h('pre', null, pretty(message.example)))));
}
