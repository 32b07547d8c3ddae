// Draws the hosts and the links between them.

import { h } from './dom.js';
import { plural, shorten } from './format.js';
import { toneOf } from './widgets.js';

const [WIDTH, HEIGHT] = [460, 290];
const HOSTS_MAX = 16;
/** With more hosts, there is room only for their names. */
const DETAILED_MAX = 6;

export function roleOf(host, status) {
  if (host.name === status?.leader) return 'leader';
  if (host.role === 'witness') return host.role;
  if (status?.voters.includes(host.name)) return 'voter';
  return status?.stand_bys.includes(host.name) ? 'standby' : host.role;
}

export function hostMap(allHosts, status) {
  const members = allHosts.filter((host) => host.state !== 'left');
  const missing = [
    ...(status?.missing_links ?? []),
    ...members.flatMap((host) => host.unreached.map((to) => ({ from: host.name, to }))),
  ];
  // A large cluster does not fit, so hosts with problems and voters have priority.
  const hasProblem = (host) => host.state !== 'up' || missing.some((link) => link.from === host.name || link.to === host.name);
  const priority = (host) => (status?.voters.includes(host.name) ? 2 : Number(hasProblem(host)));
  const hosts = members.sort((one, other) => priority(other) - priority(one)).slice(0, HOSTS_MAX)
    .sort((one, other) => one.name.localeCompare(other.name, 'en', { numeric: true }));
  const isDense = hosts.length > DETAILED_MAX;
  const nodes = hosts.map((host, index) => ({ host, ...position(index, hosts.length) }));
  const links = nodes.flatMap((one, index) => nodes.slice(index + 1).map((other) => drawLink(one, other, missing)));
  const key = (kind, text) => h('span', null, h('i', { class: `key ${kind}` }), text);
  const label = hosts.map((host) => `${host.name}: ${roleOf(host, status)}, ${host.state}`).join('. ');
  return [
    h('svg', { class: isDense ? 'map dense' : 'map', viewBox: `0 0 ${WIDTH} ${HEIGHT}`, role: 'img', 'aria-label': label },
      h('g', null, links), h('g', null, nodes.map((node) => drawHost(node, status, isDense)))),
    h('div', { class: 'legend' }, h('span', null, '★ Leader'), h('span', null, 'V Voter'), key('link', 'Link'),
      key('missing', 'Missing link'), members.length > hosts.length && h('span', null, `${hosts.length} of ${members.length} hosts shown`)),
  ];
}

function position(index, total) {
  if (total <= 2) return { x: WIDTH / 2 + (index - (total - 1) / 2) * 200, y: HEIGHT / 2 - 15, isAbove: false };
  const angle = (2 * Math.PI * index) / total;
  const [radiusX, radiusY] = total > DETAILED_MAX ? [190, 108] : [150, total === 3 ? 100 : 84];
  // An odd number of hosts has a corner at the top and an edge at the bottom, so it is moved down to look centered.
  const centerY = HEIGHT / 2 + (total % 2) * (radiusY / 2) * (1 - Math.cos(Math.PI / total));
  return { x: WIDTH / 2 + Math.sin(angle) * radiusX, y: centerY - Math.cos(angle) * radiusY, isAbove: Math.cos(angle) > 0.1 };
}

function drawLink(one, other, missing) {
  const names = [one.host.name, other.host.name];
  const broken = missing.find((link) => names.includes(link.from) && names.includes(link.to));
  const isOffline = [one, other].some(({ host }) => host.state !== 'up' && host.state !== 'draining');
  const kind = broken ? 'missing' : isOffline ? 'offline' : 'link';
  return h('line', { class: kind, x1: one.x, y1: one.y, x2: other.x, y2: other.y },
    broken && h('title', null, `${broken.from} cannot reach ${broken.to}`));
}

function drawHost({ host, x, y, isAbove }, status, isDense) {
  const [role, radius] = [roleOf(host, status), isDense ? 12 : 20];
  const symbol = host.state === 'down' ? '✕' : role === 'leader' ? '★' : status?.voters.includes(host.name) ? 'V' : '';
  const nameY = isAbove ? -radius - (isDense ? 6 : 22) : radius + (isDense ? 13 : 17);
  const detail = `${role} · ${host.state === 'up' ? plural(host.actors, 'actor') : host.state}`;
  const properties = { key: host.id, class: `host ${toneOf(host.state)} ${role}`, 'data-host': host.name, 'data-state': host.state };
  return h('g', { ...properties, transform: `translate(${x} ${y})` },
    h('title', null, `${host.name} · ${detail}`),
    h('circle', { r: radius }),
    h('text', { class: 'symbol', dy: '0.35em' }, symbol),
    h('text', { class: 'name', y: nameY }, shorten(host.name, isDense ? 10 : 18)),
    !isDense && h('text', { class: 'detail', y: nameY + 14 }, detail));
}
