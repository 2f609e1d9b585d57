// Jobs, lock servers and nodes.

import {add} from './dom.js';
import {claim, clock, count, joined, lasting, link, moment, nodeLink, number, paged, quiet, since, small, span, table} from './parts.js';

const DAY = 86400000;

// droppedJobs says from when on the history of jobs is whole, if that is after a moment.
export const droppedJobs = ({killed_from_ms: from}, after) =>
  from > after ? quiet(`The lock servers have dropped older events, so jobs that were killed or lost before ${clock(from)} may be missing.`) : null;

function jobRow(j) {
  const more = j.held - j.holders.length;
  const waiting = joined(j.waiting && count(j.waiting, 'job'), j.standbys && count(j.standbys, 'standby'));
  return [j.panel, [link(j), small(j.lockspace)],
    [add('ul', {}, j.holders.map(claim)), more ? link(j, `and ${number(more)} more`) : null, j.held ? null : 'no job'],
    waiting.length ? link(j, waiting) : '–'];
}

export const lastRun = r => [add('span', {class: r.failed ? 'poor' : undefined}, r.result), ' on ', nodeLink(r.node),
  small(`started ${clock(r.started_ms, true)}` + (r.duration_ms ? `, ran for ${span(r.duration_ms)}` : ''))];
export const lastSuccess = r => [r.last_success_ms ? clock(r.last_success_ms, true) : 'none', small(r.failures && count(r.failures, 'failure') + ' in a row')];
const runRow = r => [r.panel, [link(r), small(r.lockspace)], lastRun(r), lastSuccess(r)];

export function jobs({jobs: j, now_ms: now}) {
  const counts = joined(count(j.running, 'job runs', 'jobs run'), j.stopped && count(j.stopped, 'is stopped', 'are stopped'),
    j.waiting && count(j.waiting, 'waits', 'wait'), j.may_run && `${number(j.may_run)} may still run`);
  const ending = e => moment(e.at_ms, false, e.panel ? [link(e), ` in ${e.lockspace}`] : 'A job', ' on ', nodeLink(e.node), ' ', e.text);
  return [
    j.locks.length ? quiet(counts, '. Open a job to see who waits for it, and how to end it.') : j.unknown ? null : quiet('No job is running.'),
    j.unknown ? add('p', {class: 'poor'}, `Jobs on ${j.unknown} may still be running.`) : null,
    j.locks.length ? paged('jobs', table(['Job', 'Held by', 'Waiting'], j.locks.map(jobRow))) : null,
    j.last_runs.length ? [add('h3', {}, 'Last runs'), paged('last_runs', table(['Job', 'Last run', 'Last success'], j.last_runs.map(runRow)))] : null,
    j.killed.length ? [add('h3', {}, 'Killed, ended or lost in the last 24 hours'), paged('killed', add('ul', {}, j.killed.map(ending)))] : null,
    droppedJobs(j, now - DAY)];
}

export const servers = a => table(['Server', 'State', 'Uptime', 'Latency'], a.servers.map(s => [s.name,
  [s.name, small(s.address.replace(/:\d+$/, ''))],
  [add('span', {class: !s.bad ? undefined : a.master ? 'poor' : 'bad'}, s.state), small(s.note)],
  since(s.up_since_ms) ?? '–',
  [s.disk ? `disk ${s.disk}` : '–', small(s.network && `network ${s.network}`)]]));

export const nodeState = n => add('span', {class: n.state === 'failed' || n.state === 'silent' ? 'bad' : undefined}, n.state);

function beat(n) {
  if (n.beat_ms < 0) return '–';
  const used = add('svg:rect', {class: n.beat_ms > n.expiry_ms / 2 ? 'late' : 'early', width: Math.min(60, Math.ceil(60 * n.beat_ms / (n.expiry_ms || 1))), height: 8});
  return [add('svg:svg', {class: 'beat', viewBox: '0 0 60 8', 'aria-hidden': 'true'}, add('svg:rect', {class: 'track', width: 60, height: 8}), used),
    ' ', add('time', {}, `${n.beat_ms < 60000 ? (n.beat_ms / 1000).toFixed(1) + ' s' : span(n.beat_ms)} ago`)];
}

export function nodes(a) {
  const onSilence = a.cluster_lease_ms ? `No node is fenced: a silent one loses its locks when its lease of up to ${span(a.cluster_lease_ms)} expires.` :
    `A node that is silent for ${span(a.census.expiry_ms)} has failed: its locks are retained until its fence or the end of its lease.`;
  const row = n => [n.name, nodeLink(n.name),
    [nodeState(n), n.state.startsWith('logged') ? null : [' ', lasting(n.since_ms)], small(n.note)], beat(n),
    [!n.locks && n.unknown ? 'unknown' : number(n.locks), small(n.state === 'failed' && n.locks && 'retained')], n.waits ? number(n.waits) : '–'];
  return [quiet(a.census.expiry_ms ? onSilence : 'No node is logged in.'),
    a.nodes.length ? paged('nodes', table(['Node', 'State', 'Last heartbeat', '#Locks', '#Waits'], a.nodes.map(row))) : null];
}
