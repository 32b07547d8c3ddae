// Judges the health of the cluster. It reports only what the replies prove, so a missing reply never counts as good news.

import { capitalize, duration, list, plural, sentence } from './format.js';

const SEVERITY = ['bad', 'warn', 'plain', 'good'];

/** Answers "is my data safe right now?" with a tone, a clause for the headline, a label and advice. */
export function dataSafety(store) {
  const verdict = (tone, label, clause, advice) => ({ tone, label, clause, advice });
  if (!store) return verdict('good', 'None yet', 'no durable state has been stored yet');
  if (store.database !== undefined) {
    return store.available
      ? verdict('good', 'In Postgres', 'states are being saved to Postgres')
      : verdict('bad', 'Not saving', 'states cannot be saved to Postgres',
        `${sentence(store.fault ?? 'Postgres is unavailable')} Changes since the last save exist only in memory.`);
  }
  if (store.awaits_import) {
    return verdict('bad', 'Not restored', 'the saved states have not been restored',
      'Durable actors do not start until you run `odeon state import FILE` or `odeon state adopt HOST`.');
  }
  if (!store.recoverable) {
    return verdict('bad', 'At risk', 'saved states are at risk',
      'The replicas that are up may lack committed saves. Restart the other replicas, and keep their data directories.');
  }
  if (!store.available) {
    return verdict('bad', 'Not saving', 'states cannot be saved right now',
      'Committed saves are intact, but newer changes exist only in memory. `odeon status` shows the replicas.');
  }
  if (store.may_lose === 0) {
    return verdict('warn', 'No redundancy', 'saved states may not survive the loss of a host', store.hosts.length === 1
      ? 'The states have only one replica. Add hosts with `odeon token create --role voter`, or run `odeon backup` regularly.'
      : 'Committed saves are intact, but too few replicas are healthy to tolerate a failure. `odeon status` shows the replicas.');
  }
  return verdict('good', 'Safe', `saved states would survive the loss of ${plural(store.may_lose, 'host')}`);
}

/** Lists the problems that do not concern the state store, the most serious one first. */
function clusterProblems(status, hosts, stats) {
  const problems = [];
  const add = (tone, clause, advice, path) => problems.push({ tone, clause, advice, path });
  const inState = (state) => (hosts.value ?? []).filter((host) => host.state === state).map((host) => host.name);
  const are = (names) => (names.length === 1 ? `host ${names[0]} is` : `hosts ${list(names)} are`);
  const [down, suspect, stuck] = [inState('down'), inState('suspect'), stats.value?.stuck ?? []];
  if (!status.leader) {
    add('bad', `host ${status.host} cannot reach a quorum of the voters`,
      `Actors with global names pause until a majority of ${list(status.voters)} is reachable.`, 'hosts');
  }
  // An eviction needs a quorum.
  const ifLost = status.leader ? 'remove it with `odeon evict`' : 'see `odeon recover`';
  if (down.length) add('warn', `${are(down)} down`, `Restart each agent. If a host is permanently lost, ${ifLost}.`, 'hosts');
  if (suspect.length) add('warn', `${are(suspect)} not responding`, 'Check the agent and the network with `odeon doctor`.', 'hosts');
  if (!down.length && !suspect.length && status.up < status.hosts) {
    add('warn', `${status.up} of ${plural(status.hosts, 'host')} ${status.up === 1 ? 'is' : 'are'} up`, '', 'hosts');
  }
  if (status.missing_links.length) {
    const links = status.missing_links.map((link) => `${link.from} to ${link.to} (${duration(link.seconds * 1000)})`);
    add('warn', `${plural(links.length, 'link')} between hosts ${links.length === 1 ? 'is' : 'are'} missing`,
      `There is no connection from ${list(links)}. Check the firewall.`, 'hosts');
  }
  if (stuck.length) {
    add('warn', `${plural(stuck.length, 'handler')} ${stuck.length === 1 ? 'is' : 'are'} stuck`,
      `The oldest has been running for ${duration(stuck[0].running.for_ms)}.`, 'actors');
  }
  const silent = stats.missing.filter((host) => !down.includes(host) && !suspect.includes(host));
  if (silent.length) add('warn', `${are(silent)} not reporting statistics`, 'Stuck handlers there are not shown.', 'hosts');
  if (stats.error) add('warn', 'stuck handlers cannot be checked', sentence(stats.error.message));
  // `failover` also covers the state store, which has its own verdict.
  if (status.leader && !status.failover && status.states?.may_lose !== 0) {
    add('warn', 'the cluster has no failover', 'It would lose its quorum if a voter failed. `odeon status` lists the voters.');
  }
  return problems;
}

/** Takes the three feeds, and returns `{ tone, headline, findings }`. */
export function assess(status, hosts, stats) {
  if (status.error) {
    const findings = [{ tone: 'plain', clause: status.error.message.replace(/\.$/, ''), advice: 'Run `odeon status` on any host.' }];
    return { tone: 'warn', headline: 'The health of the cluster and the safety of its data are unknown.', findings };
  }
  if (!status.value) return { tone: 'plain', headline: 'Checking the cluster…', findings: [] };
  const [data, problems] = [dataSafety(status.value.states), clusterProblems(status.value, hosts, stats)];
  const allUp = status.value.hosts === 1 ? 'the only host is up' : `all ${status.value.hosts} hosts are up`;
  const conjunction = problems.length > 0 === (data.tone !== 'good') ? 'and' : 'but';
  const findings = [data.tone !== 'good' && { ...data, clause: data.label }, ...problems].filter(Boolean);
  findings.sort((one, other) => SEVERITY.indexOf(one.tone) - SEVERITY.indexOf(other.tone));
  const headline = `${capitalize(problems[0]?.clause ?? allUp)}, ${conjunction} ${data.clause}.`;
  return { tone: findings[0]?.tone ?? 'good', headline, findings };
}
