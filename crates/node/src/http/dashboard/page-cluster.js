// The pages of the hosts and of the troupes.

import { h } from './dom.js';
import { bytes, count, duration, list, plural } from './format.js';
import { stringify } from './json.js';
import { roleOf } from './map.js';
import { actorLink, badge, chips, code, empty, heading, link, muted, panel, prose, table, typeLink } from './widgets.js';

function capability([key, value]) {
  return code(value === true ? key : `${key}=${typeof value === 'string' ? value : stringify(value)}`);
}

/** Collapses a list unless it is short. */
const collapsed = (items, summary) => (items.length > 3 ? h('details', null, h('summary', null, summary), chips(items)) : chips(items));

export function hostsPage(page) {
  const { status } = page;
  const unreached = (host) => host.unreached.length > 0 && h('p', { class: 'alarm' }, `Cannot reach ${list(host.unreached)}`);
  const logsLink = (host) => h('span', { title: 'Show its logs' }, link('logs', host.name, { host: host.name }));
  const resource = (field, format) => (host) => {
    const value = status.value?.resources[host.name]?.[field];
    return value == null ? null : format(value);
  };
  const hostTable = (hosts) => table(hosts, (host) => host.id, [
    ['Host', (host) => [logsLink(host), host.name === status.value?.host && muted(' (this agent)')], 'name'],
    ['State', (host) => [badge(host.state), unreached(host)]],
    ['Role', (host) => badge(roleOf(host, status.value))],
    ['Actors', (host) => count(host.actors), 'number'],
    ['Workers', (host) => count(host.workers), 'number'],
    ['CPU', resource('cpu_percent', (percent) => `${percent} %`), 'number'],
    ['Free memory', resource('memory_free_bytes', bytes), 'number'],
    ['Free disk', resource('disk_free_bytes', bytes), 'number'],
    ['Round trip', (host) => duration(host.round_trip_ms), 'number'],
    ['Address', (host) => code(host.address), 'tight'],
    ['Capabilities', (host) => {
      const entries = Object.entries(host.capabilities);
      return collapsed(entries.map(capability), `${entries.length} capabilities`);
    }, 'wide'],
  ]) ?? empty('This agent knows no hosts yet', '`odeon health` shows why it is not ready.');
  const workerTable = (workers) => table(workers, (worker) => worker.id, [
    ['Worker', (worker) => [worker.name, muted(` ${worker.id}`, worker.own_process && ', own process')], 'name'],
    ['State', (worker) => [badge(worker.state), worker.why && h('p', null, muted(prose(worker.why)))]],
    ['Process', (worker) => worker.pid, 'number'],
    ['Actors', (worker) => count(worker.actors), 'number'],
    ['Restarts', (worker) => count(worker.restarts), 'number'],
    ['Listeners', (worker) => chips(Object.entries(worker.listeners).map(capability))],
    ['Types', (worker) => collapsed(worker.types.map(typeLink), plural(worker.types.length, 'type')), 'wide'],
  ]) ?? empty('This host runs no workers', 'Roll one out with `odeon deploy NAME PROGRAM`.');
  return [
    heading('Hosts', 'The members of the convention (cluster), as this agent sees them.'),
    panel(page, { id: 'hosts', feed: page.feed('hosts'), also: [status] }, hostTable),
    panel(page, { id: 'workers', title: 'Workers of this agent', feed: page.feed('workers') }, workerTable),
  ];
}

export function troupesPage(page) {
  const troupeTable = (troupes) => table(troupes, (troupe) => troupe.address, [
    ['Troupe', (troupe) => actorLink(troupe.name ?? troupe.address), 'name'],
    ['Type', (troupe) => typeLink(troupe.type)],
    ['Managed on', (troupe) => troupe.host],
    ['Size', (troupe) => `${troupe.members.length} of ${troupe.max}`, 'number'],
    ['Idle size', (troupe) => count(troupe.idle), 'number'],
    ['Members', (troupe) => collapsed(troupe.members.map(actorLink), plural(troupe.members.length, 'member')), 'wide'],
  ]) ?? empty('No troupes', 'Declare an actor type with `troupe(max = 8)`, and create it with `odeon create TYPE`.');
  return [
    heading('Troupes', 'A troupe (pool) is a group of actors behind one address. It grows and shrinks with the load.'),
    panel(page, { id: 'troupes', feed: page.feed('troupes?all=true') }, troupeTable),
  ];
}
