// The entry point: routing, the navigation, the theme and the notices about the connection.

import { storage, token } from './api.js';
import { h, patch } from './dom.js';
import { Feed, REFRESH_MS, activeFeeds } from './feed.js';
import { clock, list } from './format.js';
import { loginPage } from './login.js';
import { actorPage } from './page-actor.js';
import { actorsPage } from './page-actors.js';
import { hostsPage, troupesPage } from './page-cluster.js';
import { deploymentPage, deploymentsPage } from './page-deployments.js';
import { overviewPage } from './page-overview.js';
import { deadLettersPage, eventsPage, logsPage } from './page-recent.js';
import { typePage, typesPage } from './page-types.js';
import { empty, heading, link, notice, prose } from './widgets.js';

// `item` is the page at `#/PATH/NAME`, and `icon` is an SVG path.
const SECTIONS = [
  { path: '', title: 'Overview', index: overviewPage, icon: 'M2 10h3.5l2.5-6 4 12 2.5-6H18' },
  { path: 'actors', title: 'Actors', index: actorsPage, item: actorPage, icon: 'M7 6a3 3 0 1 0 6 0 3 3 0 1 0-6 0M4 17a6 5 0 0 1 12 0' },
  { path: 'types', title: 'Types', index: typesPage, item: typePage, icon: 'M7 5l-5 5 5 5M13 5l5 5-5 5' },
  { path: 'troupes', title: 'Troupes', index: troupesPage, icon: 'M3 3h5v5H3zM12 3h5v5h-5zM3 12h5v5H3zM12 12h5v5h-5z' },
  { path: 'deployments', title: 'Deployments', index: deploymentsPage, item: deploymentPage, icon: 'M10 13V3M6 7l4-4 4 4M3 13v4h14v-4' },
  { path: 'hosts', title: 'Hosts', index: hostsPage, icon: 'M3 3h14v5.5H3zM3 11.5h14V17H3zM6 5.75h1M6 14.25h1' },
  { path: 'events', title: 'Events', index: eventsPage, icon: 'M3 10a7 7 0 1 0 14 0 7 7 0 1 0-14 0M10 6v4l3 2' },
  { path: 'logs', title: 'Logs', index: logsPage, icon: 'M3 5h14M3 10h14M3 15h8' },
  { path: 'dead-letters', title: 'Dead letters', index: deadLettersPage, icon: 'M2 4h16v12H2zM2 5l8 6 8-6' },
];
const THEME_KEY = 'odeon-theme';
/** It is shorter than that of other requests, so that a hung agent does not look healthy for long. */
const STATUS_TIMEOUT_MS = 6000;

const byId = (id) => document.getElementById(id);
const preferences = storage('localStorage');
const systemIsDark = matchMedia('(prefers-color-scheme: dark)');

/** Lasts until the agent asks for a token. It is `null` while the login is shown. */
let session = null;
/** Stops the feeds of the page that is shown. */
let visit = new AbortController();

function startSession() {
  const controller = new AbortController();
  const status = new Feed(controller.signal, 'status', REFRESH_MS, STATUS_TIMEOUT_MS);
  session = { controller, status, lastReply: null };
  status.subscribe(controller.signal, () => {
    if (!status.error) session.lastReply = Date.now();
  });
  drawTools();
  route();
}

function showLogin() {
  if (!session) return;
  const wasRejected = token.get() !== null;
  session.controller.abort();
  session = null;
  visit.abort();
  token.clear();
  document.title = 'Log in · Odeon';
  for (const id of ['nav', 'notices', 'connection']) patch(byId(id));
  drawTools();
  byId('main').replaceChildren(loginPage(wasRejected, startSession));
  byId('token').focus();
}

function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

function route() {
  if (!session) return;
  visit.abort();
  visit = new AbortController();
  const [, path, encodedName, query] = location.hash.match(/^#?\/?([^/?]*)\/?([^?]*)\??(.*)$/s);
  const [section, name] = [SECTIONS.find((section) => section.path === path), decode(encodedName)];
  const { signal } = visit;
  const page = { signal, query: new URLSearchParams(query), status: session.status, feed: (...args) => new Feed(signal, ...args) };
  const render = (name ? section?.item : section?.index) ?? notFoundPage;
  document.title = `${name || section?.title || 'Page not found'} · Odeon`;
  byId('main').replaceChildren(h('div', { class: 'page' }, render(page, name)));
  patch(byId('nav'), SECTIONS.map((entry) => h('a', { href: `#/${entry.path}`, 'aria-current': entry === section && 'page' },
    h('svg', { viewBox: '0 0 20 20', 'aria-hidden': 'true' }, h('path', { d: entry.icon })), entry.title)));
  // On a phone, the navigation scrolls sideways.
  const current = byId('nav').querySelector('[aria-current]');
  if (current) byId('nav').scrollLeft = current.offsetLeft - (innerWidth - current.offsetWidth) / 2;
  drawConnection();
}

function notFoundPage() {
  return [heading('Page not found'), empty('The dashboard has no such page', link('', 'Go to the overview'))];
}

function drawConnection() {
  if (!session) return;
  const { status, lastReply } = session;
  const isUnreachable = status.error?.status === 0 || status.error?.kind === 'unexpected_response';
  const missing = [...new Set([...activeFeeds].flatMap((feed) => feed.missing))].sort();
  const since = lastReply ? ` The data on this page is from ${clock(lastReply)}.` : '';
  patch(byId('notices'),
    isUnreachable && notice('bad', h('strong', null, 'The agent is unreachable. '),
      prose(`Retrying.${since} Run \`odeon doctor\` on its host, or open the dashboard of another host.`)),
    !isUnreachable && missing.length > 0 && notice('warn', h('strong', null, `${list(missing)} did not respond. `),
      'The lists and figures on this page are incomplete. ', link('hosts', 'Show hosts')));
  const [tone, text] = status.error ? ['bad', 'Not connected']
    : status.value ? ['good', `Live from ${status.value.host}`] : ['plain', 'Connecting…'];
  patch(byId('connection'), h('span', { class: `dot ${tone}` }), h('span', { title: text }, text));
}

function drawTools() {
  const system = systemIsDark.matches ? 'dark' : 'light';
  const theme = preferences.getItem(THEME_KEY) ?? system;
  const other = theme === 'dark' ? 'light' : 'dark';
  document.documentElement.dataset.theme = theme;
  const toggleTheme = () => {
    // Choosing the system's theme means following the system again.
    if (other === system) preferences.removeItem(THEME_KEY);
    else preferences.setItem(THEME_KEY, other);
    drawTools();
  };
  const logOut = () => {
    token.clear();
    showLogin();
  };
  patch(byId('tools'),
    h('button', { type: 'button', id: 'theme', onclick: toggleTheme }, other === 'dark' ? 'Dark theme' : 'Light theme'),
    token.get() && h('button', { type: 'button', id: 'logout', onclick: logOut }, 'Log out'));
}

addEventListener('hashchange', () => {
  route();
  scrollTo(0, 0);
  byId('main').focus({ preventScroll: true });
});
addEventListener('odeon-feed', drawConnection);
addEventListener('odeon-unauthorized', showLogin);
systemIsDark.addEventListener('change', drawTools);
byId('skip').onclick = () => byId('main').focus();
startSession();
