// Arranges the agent's verdict and its problems for the overview. A missing reply never counts as good news.

import { capitalize, duration, sentence } from './format.js';

const SEVERITY = ['bad', 'warn', 'plain', 'good'];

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
  return [...problems, ...status.verdict.hosts.map((found) => ({ ...found, path: 'hosts' }))];
}

/** Takes the feed of the status, and returns `{ tone, headline, findings }`. */
export function assess(status) {
  if (status.error) {
    const findings = [{ tone: 'plain', clause: status.error.message.replace(/\.$/, ''), advice: 'Run `odeon status` on any host.' }];
    return { tone: 'warn', headline: 'The health of the cluster and the safety of its data are unknown.', findings };
  }
  if (!status.value) return { tone: 'plain', headline: 'Checking the cluster…', findings: [] };
  const data = status.value.verdict.states;
  const problems = clusterProblems(status.value);
  const allUp = status.value.hosts === 1 ? 'the only host is up' : `all ${status.value.hosts} hosts are up`;
  const conjunction = problems.length > 0 === (data.tone !== 'good') ? 'and' : 'but';
  const findings = [data.tone !== 'good' && { ...data, clause: data.label, advice: capitalize(data.advice) }, ...problems].filter(Boolean);
  findings.sort((one, other) => SEVERITY.indexOf(one.tone) - SEVERITY.indexOf(other.tone));
  const headline = `${capitalize(problems[0]?.clause ?? allUp)}, ${conjunction} ${data.clause}.`;
  return { tone: findings[0]?.tone ?? 'good', headline, findings };
}
