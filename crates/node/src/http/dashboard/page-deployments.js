// Deployments, the progress of their rollouts, their plans and their history.

import { h } from './dom.js';
import { bytes, count, duration, list, plural, sentence } from './format.js';
import { newestFirst } from './tables.js';
import {
  badge, bind, card, chips, code, empty, facts, heading, link, muted, notice, panel, prose, table, time, typeLink, whenLoaded,
} from './widgets.js';

/** The states that a host passes through in a rollout, in order. */
const STEPS = ['fetching', 'starting', 'checking', 'checked', 'moving', 'trial', 'stopping', 'running'];

const buildId = (build) => build && h('code', { title: build }, build.slice(0, 12));
const targetVersion = (deployment) => deployment.next ?? deployment.version;
const isDone = (deployment, host) => host.settled && host.state === 'running' && host.version === targetVersion(deployment);

export function deploymentsPage(page) {
  const [feed, body] = [page.feed('deployments'), h('div', { class: 'live' })];
  const summary = (deployment) => {
    const path = `deployments/${encodeURIComponent(deployment.name)}`;
    return h('div', { key: deployment.name },
      card({ title: link(path, deployment.name), id: `deployment-${deployment.name}`, aside: link(path, 'Plan and history') },
        overview(deployment), hostTable(deployment)));
  };
  bind(page, body, [feed], () => whenLoaded(feed, (deployments) => h('div', { class: 'page' }, deployments.length ? deployments.map(summary)
    : card({}, empty('Nothing is deployed yet', 'Run a worker on all hosts with `odeon deploy NAME PROGRAM`.')))));
  return [heading('Deployments', 'The workers that run across the cluster, and their rollouts.'), body];
}

export function deploymentPage(page, name) {
  const [feed, history] = [page.feed('deployments'), page.feed(`deployments/${encodeURIComponent(name)}/history`)];
  const body = h('div', { class: 'live' });
  bind(page, body, [feed], () => whenLoaded(feed, (deployments) => {
    const deployment = deployments.find((deployment) => deployment.name === name);
    if (!deployment) return card({}, empty('There is no such deployment', '`odeon deployments` lists the deployments.'));
    return h('div', { class: 'page' },
      card({ id: 'deployment' }, overview(deployment)),
      card({ title: 'Hosts' }, hostTable(deployment)),
      card({ title: deployment.next == null ? 'Plan of the last rollout' : 'Plan' }, planTable(deployment)));
  }));
  return [
    heading(name, null, { parent: link('deployments', 'Deployments') }),
    body,
    panel(page, { id: 'history', title: 'History', feed: history }, historyTable),
  ];
}

function condition(deployment) {
  if (deployment.next != null) return badge(deployment.checking ? 'checking' : 'rolling out', 'busy');
  if (deployment.stopped_on.length) return badge('rollout stopped', 'warn');
  if (deployment.version == null) return badge('not running', 'bad');
  if (!deployment.hosts.length) return badge('no hosts', 'warn');
  const done = deployment.hosts.filter((host) => isDone(deployment, host)).length;
  if (done === deployment.hosts.length) return badge('running');
  return badge(`ready on ${done} of ${plural(deployment.hosts.length, 'host')}`, 'warn');
}

function overview(deployment) {
  const { version, next, hosts, stopped_on: stoppedOn } = deployment;
  const switched = hosts.filter((host) => host.version === next).length;
  const [errorTone, errorTitle] = deployment.dry_run ? ['plain', 'The last dry run did not pass, and changed nothing. ']
    : ['bad', 'The last rollout failed. '];
  return [
    facts([
      ['Status', condition(deployment)],
      ['Version', next == null ? version : `${version ?? 'none'} → ${next}`],
      ['Previous version', deployment.previous],
      ['Build', buildId(deployment.build)],
      ['Requires', deployment.requires ? code(deployment.requires) : 'Any host'],
      ['Types', chips(deployment.types.map(typeLink))],
    ]),
    next != null && notice('busy', h('strong', null, `${switched} of ${plural(hosts.length, 'host')} switched to version ${next}. `),
      prose(`\`odeon rollback ${deployment.name}\` aborts the rollout.`)),
    deployment.error && notice(errorTone, h('strong', null, errorTitle), prose(sentence(deployment.error))),
    stoppedOn.length > 0 && notice('warn', `The version of a stopped rollout still runs on ${list(stoppedOn)}.`),
  ];
}

function progress(deployment, host) {
  const done = isDone(deployment, host);
  // A host that still runs the old version has not begun.
  const isWaiting = host.state === 'running' && host.version !== targetVersion(deployment);
  const reached = isWaiting ? 0 : STEPS.indexOf(host.state) + 1;
  const tone = ['failed', 'needs rebuilding'].includes(host.state) ? 'bad' : done ? 'good' : 'busy';
  return h('span', { class: `steps ${tone}`, role: 'img', 'aria-label': `Step ${reached} of ${STEPS.length}` },
    STEPS.map((step, index) => h('i', { class: index < reached && 'reached', title: step })));
}

function hostTable(deployment) {
  const downtime = (host) => (host.silence_p50_ms == null ? null : `${duration(host.silence_p50_ms)} / ${duration(host.silence_p99_ms)}`);
  return table(deployment.hosts, (host) => host.host, [
    ['Host', (host) => host.host, 'name'],
    ['Version', (host) => host.version],
    ['State', (host) => badge(host.state)],
    ['Progress', (host) => progress(deployment, host)],
    ['Details', (host) => prose(host.detail), 'wide'],
    ['Actors moved', (host) => count(host.moved), 'number'],
    ['Downtime p50 / p99', downtime, 'number'],
  ]) ?? empty('No host reports this deployment', 'Compare its requirement with the capabilities in `odeon hosts`.');
}

function planTable({ plan }) {
  const advice = '`odeon deploy --dry-run` prints the plan of a rollout without starting it.';
  if (!plan) return empty('No plan has been computed', advice);
  return table(plan, (item) => item.subject, [
    ['Severity', (item) => badge(item.severity), 'tight'],
    ['Change', (item) => [h('strong', null, prose(item.subject)), h('br'), prose(item.text)], 'wide'],
  ]) ?? empty('The plan has no items', advice);
}

function settingsOf({ settings, rollback, force, allow_data_loss: allowDataLoss }) {
  return chips([
    rollback && badge('rollback', 'busy'),
    force && badge('--force', 'warn'),
    allowDataLoss && badge('--allow-data-loss', 'warn'),
    settings.requires && code(`requires ${settings.requires}`),
    settings.memory > 0 && code(`memory ${bytes(settings.memory)}`),
    ...settings.env.map((name) => code(`env ${name}`)),
    ...Object.entries(settings.listen).map(([name, address]) => code(`listen ${name}=${address}`)),
    settings.args.length > 0 && code(`-- ${settings.args.join(' ')}`),
  ].filter(Boolean));
}

function historyTable(rollouts) {
  return table(newestFirst(rollouts), (rollout) => `${rollout.version} ${rollout.time}`, [
    ['Version', (rollout) => rollout.version],
    ['Outcome', (rollout) => (rollout.outcome === 'running' ? badge('in progress', 'busy') : badge(rollout.outcome))],
    ['Started', (rollout) => (rollout.time ? time(rollout.time * 1000) : null), 'tight'],
    ['By', (rollout) => rollout.who],
    ['Build', (rollout) => buildId(rollout.build), 'tight'],
    ['Settings', (rollout) => [settingsOf(rollout), rollout.detail && h('p', null, muted(prose(sentence(rollout.detail))))], 'wide'],
  ]) ?? empty('No rollouts have been recorded', 'The next `odeon deploy` appears here.');
}
