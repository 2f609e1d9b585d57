// The panels of locks and nodes, and the results of a search.

import {add} from './dom.js';
import {claim, command, count, doing, joined, lasting, link, moment, nodeLink, paged, quiet, small, total} from './parts.js';
import {droppedJobs, lastRun, lastSuccess, nodeState} from './tables.js';

export const title = (text, kind) => add('h2', {id: 'detail-title', class: kind}, text);

// list is a part of a panel under a heading that gets its length. It is left out if it is empty.
function list(name, items, heading, draw, tag = 'ul') {
  return items.length ? add('div', {'data-key': name}, add('h3', {}, heading(total(name, items))), paged(name, add(tag, {}, items.map(draw)))) : null;
}

const hit = h => add('li', {'data-key': h.panel}, link(h), small([h.lockspace || 'node', h.note].filter(Boolean).join(', ')));

const keptRuns = () => quiet('The last run is kept only for a job with --min-hold, --max-time or --announce.');

function lock(l, jobs) {
  const unit = l.job ? 'job' : 'request';
  const step = c => add('li', {'data-key': c.panel}, c.node ? [nodeLink(c.node), ' holds '] : null, link(c), ' ', joined(c.note, lasting(c.since_ms)));
  return [
    title(l.name, 'name'), quiet('in lockspace ', l.lockspace),
    l.last_run ? [add('h3', {}, 'Last run'), add('p', {}, lastRun(l.last_run)), add('p', {}, 'Last success: ', lastSuccess(l.last_run))] : null,
    l.job && l.chain.length < 2 ? null : list('chain', l.chain, () => 'Why it is not released', step, 'ol'),
    list('panel.held', l.held, n => `Held by ${count(n, l.job ? 'job' : 'holder')}`, claim) ?? add('h3', {}, 'No known holder'),
    list('panel.queue', l.queue, n => count(n, unit + ' waits', unit + 's wait'), claim) ?? add('h3', {}, `No ${unit} waits`),
    list('panel.history', l.history, () => 'Killed, ended or lost', e => moment(e.at_ms, false, 'The job on ', nodeLink(e.node), ' ', e.text)),
    l.job ? droppedJobs(jobs, 0) : null,
    command(l.command),
    l.job && !l.last_run ? keptRuns() : null];
}

function node(n, server) {
  const job = j => add('li', {'data-key': j.id}, link(j), ` in ${j.lockspace} `, doing(j));
  const program = x => add('li', {'data-key': x.session}, x.process, ': ', joined(count(x.locks, 'lock'), lasting(x.since_ms)), small(x.note, 'bad'));
  return [
    title(n.name), quiet(joined(n.address, n.incarnation && 'incarnation ' + n.incarnation)),
    server ? add('p', {class: 'state'}, 'Lock server: ', joined(server.state, server.note, server.up_since_ms && ['up ', lasting(server.up_since_ms)])) : null,
    n.only_server ? null : add('p', {class: 'state'}, server && 'Node: ',
      joined([nodeState(n), n.since_ms ? ' ' : '', lasting(n.since_ms)], n.note, !n.locks && n.unknown ? 'its locks are unknown' : count(n.locks, 'lock'))),
    n.fence ? [add('h3', {}, 'Latest failure'), add('p', {}, n.fence), add('ul', {}, n.tries.map(t => moment(t.at_ms, t.bad, t.text)))] : null,
    list('panel.jobs', n.jobs, k => count(k, 'job'), job),
    list('panel.programs', n.programs, k => count(k, n.jobs.length ? 'other application' : 'application'), program),
    list('panel.others', n.others, () => 'Locks that these applications hold or want', hit),
    n.partial ? quiet('It may have more locks. The second command lists them.') : null,
    n.commands.map(command)];
}

export const panel = a => a.lock ? lock(a.lock, a.jobs) : a.node ? node(a.node, a.servers.find(s => s.name === a.node.name)) : [title('Not found'), add('p', {}, 'There is no such node or lock.')];

export function found({found: {hits, partial}}) {
  return [
    hits.length ? paged('found', add('ul', {}, hits.map(hit))) : partial ? null : [add('p', {}, 'No job, lock, node or process has that name now.'), keptRuns()],
    partial ? quiet('The search has not looked at all locks. It always finds a whole name.') : null];
}
