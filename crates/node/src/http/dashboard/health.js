// Judges the health of the cluster. It reports only what the replies prove, so a missing reply never counts as good news.

import { capitalize, duration, plural, sentence } from './format.js';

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

/** The kinds of problem whose details are on the page of the hosts, or on that of one actor. */
const PAGES = {
  hosts: ['fork', 'no_leader', 'host_down', 'host_silent', 'missing_link', 'replica', 'disk_full', 'slow_disk', 'worker_failing', 'build_refused'],
  actor: ['stuck_handler', 'stuck_delivery', 'stuck_reminder', 'stuck_task', 'stuck_deletion', 'rejected_delivery', 'cancelled_deletion', 'table_failing', 'lost_rows', 'overloaded', 'large_state'],
};

/** Turns one of the agent's problems into a finding. Its cause begins with a summary, which a colon ends. */
function finding({ kind, severity, subject, since, cause, remedy }) {
  const [clause, ...details] = cause.split(': ');
  const advice = [details.length > 0 && sentence(details.join(': ')), `It began ${duration(Math.max(0, Date.now() - since))} ago.`, sentence(remedy)];
  return {
    tone: severity === 'critical' ? 'bad' : 'warn',
    // A name must not be capitalized.
    clause: PAGES.actor.includes(kind) && clause.startsWith(subject) ? `the actor ${clause}` : clause,
    advice: advice.filter(Boolean).join(' '),
    path: PAGES.actor.includes(kind) ? `actors/${encodeURIComponent(subject)}` : PAGES.hosts.includes(kind) && 'hosts',
  };
}

/** Lists the problems, the most serious one first. An unavailable store has its own verdict. */
function clusterProblems(status) {
  const problems = status.problems.filter(({ kind }) => kind !== 'store_unavailable').map(finding);
  const add = (tone, clause, advice, path) => problems.push({ tone, clause, advice, path });
  if (status.up < status.hosts && status.problems.every(({ kind }) => kind !== 'host_down')) {
    add('warn', `${status.up} of ${plural(status.hosts, 'host')} ${status.up === 1 ? 'is' : 'are'} up`, '', 'hosts');
  }
  // `failover` also covers the state store, which has its own verdict.
  if (status.leader && !status.failover && status.states?.may_lose !== 0) {
    add('warn', 'the cluster has no failover', 'It would lose its quorum if a voter failed. `odeon status` lists the voters.');
  }
  return problems;
}

/** Takes the feed of the status, and returns `{ tone, headline, findings }`. */
export function assess(status) {
  if (status.error) {
    const findings = [{ tone: 'plain', clause: status.error.message.replace(/\.$/, ''), advice: 'Run `odeon status` on any host.' }];
    return { tone: 'warn', headline: 'The health of the cluster and the safety of its data are unknown.', findings };
  }
  if (!status.value) return { tone: 'plain', headline: 'Checking the cluster…', findings: [] };
  const [data, problems] = [dataSafety(status.value.states), clusterProblems(status.value)];
  const allUp = status.value.hosts === 1 ? 'the only host is up' : `all ${status.value.hosts} hosts are up`;
  const conjunction = problems.length > 0 === (data.tone !== 'good') ? 'and' : 'but';
  const findings = [data.tone !== 'good' && { ...data, clause: data.label }, ...problems].filter(Boolean);
  findings.sort((one, other) => SEVERITY.indexOf(one.tone) - SEVERITY.indexOf(other.tone));
  const headline = `${capitalize(problems[0]?.clause ?? allUp)}, ${conjunction} ${data.clause}.`;
  return { tone: findings[0]?.tone ?? 'good', headline, findings };
}
