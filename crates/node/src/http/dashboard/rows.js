// Pages through the rows of an actor's tables.

import { encodeTarget, withQuery } from './api.js';
import { h } from './dom.js';
import { LIST_REFRESH_MS } from './feed.js';
import { Filters, pager, toolbar } from './filters.js';
import { shorten } from './format.js';
import { stringify } from './json.js';
import { code, empty, panel, table } from './widgets.js';

const PAGE_SIZE = 25;
const VALUE_LENGTH_MAX = 2000;

/** Returns an element that gets the panel once the actor's feed has named a table. */
export function rowsPanel(page, actor) {
  const element = h('div', { hidden: true });
  actor.subscribe(page.signal, () => {
    if (!element.hidden || !actor.value?.tables?.length) return;
    element.hidden = false;
    element.append(browser(page, actor));
  });
  return element;
}

function browser(page, actor) {
  const [path, feed] = [`rows/${encodeTarget(actor.value.name)}`, page.feed(null, LIST_REFRESH_MS)];
  const filters = new Filters(page, { table: actor.value.tables[0], after: '' });
  const paging = pager(page, feed,
    (cursor) => withQuery(path, { table: filters.values.table, after: cursor ?? filters.values.after, limit: PAGE_SIZE }));
  filters.onchange = paging.restart;
  const before = toolbar(
    filters.choice('table', 'Table', () => (actor.value?.tables ?? []).map((name) => [name, name || '(the state)']), actor),
    filters.text('after', 'After the key', 'A string or JSON'));
  return panel(page, { id: 'rows', title: 'Rows', aside: 'As last saved', feed, before, after: paging.element },
    (rows) => table(rows, (row) => stringify(row.key), [
      ['Key', (row) => code(stringify(row.key)), 'field'],
      ['Value', (row) => h('pre', null, shorten(stringify(row.value), VALUE_LENGTH_MAX))],
    ]) ?? empty('No rows', '`odeon state rows NAME` prints the same rows.'));
}
