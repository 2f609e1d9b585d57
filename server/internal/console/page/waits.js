// What waits for what.

import {add} from './dom.js';
import {command, count, joined, lasting, link, nodeLink, paged, pager, quiet, small} from './parts.js';

// A line is as thick as many requests hang on it.
const weight = n => Math.min(5, 1 + Math.floor(Math.log10(Math.max(1, n)) * 2));

// branch draws a list of {key, blocked, content} that hang on one line: w is how heavy an item is, v the line down to the next ones.
function branch(items) {
  const rest = i => items.slice(i).reduce((sum, x) => sum + x.blocked, 0);
  return add('ul', {class: 'branch w' + weight(rest(0))},
    items.map((x, i) => add('li', {class: `w${weight(x.blocked)} v${weight(rest(i + 1))}`, 'data-key': x.key}, x.content)));
}

const unit = place => place.job ? 'job' : 'request';

function waiters(place) {
  const items = place.waiters.map(w => ({key: `${w.node} ${w.process}`, blocked: w.blocked, content: [
    add('div', {class: w.holds.length ? 'waiter on' : 'waiter'},
      add('p', {}, nodeLink(w.node), w.count > 1 ? add('b', {}, ` × ${w.count}`) : null, ' ', add('span', {class: 'quiet'}, w.wants), ' ', lasting(w.since_ms)),
      place.job ? small(w.process) : null,
      w.holds.map(h => add('p', {class: 'holds'}, 'and holds ', link(h), h.lockspace === place.lockspace ? null : ` in ${h.lockspace}`)),
      w.more_holds ? add('p', {class: 'holds'}, 'and holds ', nodeLink(w.node, count(w.more_holds, 'other contended lock'))) : null),
    w.holds.map(waiters)]}));
  if (place.more) items.push({key: 'more', blocked: place.more, content: add('p', {class: 'waiter'}, link(place, count(place.more, 'more ' + unit(place))))});
  return items.length ? branch(items) : null;
}

function cause(c) {
  const items = c.places.map(l => ({key: l.panel, blocked: l.blocked, content: [
    add('div', {class: 'lock'}, link(l), add('span', {}, `in ${l.lockspace}`), add('span', {}, joined(l.held, l.blocked > 6 && count(l.blocked, unit(l) + ' waits', unit(l) + 's wait')))),
    waiters(l)]}));
  const rest = pager('cause ' + c.id);
  return add('li', {class: 'cause ' + c.kind, 'data-key': c.id},
    add('div', {class: 'box'}, add('strong', {}, c.title), add('span', {}, joined(c.note, lasting(c.since_ms)))),
    branch(rest ? [...items, {key: 'rest', blocked: 1, content: rest}] : items));
}

export function waits({waits: w}) {
  const kernels = w.in_kernels ? [quiet('Waits in the kernels’ DLM are not shown, unless dlm_master is "servers". To list all waits:'), command('gulm_tool locks --blocked')] : null;
  if (!w.requests) return [quiet(kernels ? 'Nothing waits at the lock servers.' : 'Nothing waits.'), kernels];
  return [
    quiet('Each row shows the blocker, the lock and those who wait. The thicker a line, the more wait behind it.'),
    paged('causes', add('ul', {class: 'causes'}, w.causes.map(cause))),
    w.partial ? [quiet('More locks have waiting requests than are drawn here. To list them all:'), command('gulm_tool locks --blocked --limit 0')] : null,
    kernels];
}
