// The headline, the tab, and what is wrong.

import {$, add, show} from './dom.js';
import {clock, command, count, date, joined, number, paged, since} from './parts.js';

const levels = {
  stopped: {text: 'Act now', colour: '#c3202b', shape: 'M2 2h16v16H2z'},
  warning: {text: 'Act soon', colour: '#d98e04', shape: 'M10 0l10 10-10 10L0 10z'},
  handled: {text: 'Wait', colour: '#d98e04', shape: 'M10 1a9 9 0 1 0 0 18 9 9 0 0 0 0-18zm0 5a4 4 0 1 1 0 8 4 4 0 0 1 0-8z'},
  well: {text: 'Well', colour: '#1f7a4d', shape: 'M10 1a9 9 0 1 0 0 18 9 9 0 0 0 0-18z'},
  unknown: {text: 'Unknown', colour: '#78857f', shape: 'M10 0a6.5 6.5 0 0 0-6.5 6.5h4a2.5 2.5 0 1 1 3.7 2.2C9 9.8 8 11 8 13.5h4c0-.8.5-1 1.4-1.5A6.5 6.5 0 0 0 10 0zM8 16h4v4H8z'},
};

export const mark = level => add('svg:svg', {class: 'mark ' + level, viewBox: '0 0 20 20', role: 'img', 'aria-label': levels[level].text}, add('svg:path', {d: levels[level].shape}));

// problemsOf returns what the page says of the cluster, the headline first. a is the last answer, if there was one, and
// silence says why it is not current, if it is not.
export function problemsOf(a, silence) {
  const unknown = (why, effect) => ({level: 'unknown', title: `The state is unknown: ${why}.`, effect, steps: []});
  if (!a) return [unknown(`the lock server ${silence.why}`, silence.said)];
  const others = a.servers.map(s => s.name).filter(name => name !== a.server).join(' or ');
  const elsewhere = others ? `Look at the console of ${others}.` : '';
  if (silence) return [unknown(`${a.server} ${silence.why}`, `${silence.said} ${elsewhere}`.trim())];
  return a.unknown ? [unknown(a.unknown, `Locks may still be granted. ${elsewhere} The rest of this page is what ${a.server} sees on its side.`), ...a.problems] : a.problems;
}

// whyOld says why the lists of an answer are not current, '' if they are.
export const whyOld = (a, silence) => silence ? `No current answer. The lists are from ${date(a.now_ms)}, ${clock(a.now_ms, true)}.` : a.outdated;

function problem(p, first) {
  const lasted = p.since_ms ? add('span', {class: 'quiet'}, ' It began ', since(p.since_ms), ' ago.') : null;
  return add(first ? 'div' : 'li', {class: 'problem ' + p.level, 'data-key': first ? undefined : `${p.kind} ${p.node}`}, mark(p.level), add('div', {},
    first ? add('h2', {}, p.title) : add('p', {}, add('strong', {}, p.title), ' ', p.effect, lasted),
    first && p.effect ? add('p', {class: 'effect'}, p.effect, lasted) : null,
    p.steps.map(s => add('div', {class: 'step', 'data-key': s.command}, add('p', {}, s.text, s.command || s.reports.length ? ':' : '.'),
      s.reports.length ? add('ul', {class: 'reports'}, s.reports.map(r => add('li', {}, add('b', {}, r.name), ' says: ', r.text))) : null,
      s.command ? command(s.command) : null))));
}

function facts(a) {
  const {total, by_state: nodes} = a.census, w = a.waits;
  const present = `${a.present} of ${a.servers.length}`, spare = a.spare ? `${a.spare} more may fail` : 'none may fail';
  const fact = (name, value, kind) => add('div', {}, add('dt', {}, name), add('dd', {class: kind}, value));
  const troubled = state => nodes[state] ? add('span', {class: 'bad'}, `${number(nodes[state])} ${state}`) : null;
  const waiting = joined(w.jobs && count(w.jobs, 'job'), w.requests > w.jobs && count(w.requests - w.jobs, 'request'), ['the oldest for ', since(w.oldest_ms)]);
  const known = w.requests ? [w.partial ? 'at least ' : '', waiting] : w.in_kernels ? 'nothing at the lock servers' : 'nothing';
  return add('dl', {class: 'facts'},
    fact('Locks are granted by', a.master || (a.unknown ? 'unknown' : 'no server'), a.master ? undefined : 'bad'),
    a.master ? fact('Lock servers', `${present} available, ${spare}`, a.present < a.servers.length ? 'poor' : undefined)
      : fact('Lock servers', `${present} answer, quorum is ${a.quorum}`, 'bad'),
    fact('Nodes', a.master ? joined(`${number(nodes['logged in'] ?? 0)} of ${number(total)} logged in`, troubled('failed'), troubled('silent')) : 'unknown'),
    fact('Waiting', a.outdated ? 'unknown' : [known, w.in_kernels ? '; the kernels’ DLM is not shown' : null]));
}

// drawSituation shows the problems. a is null without a current answer.
export function drawSituation(problems, a) {
  const [first, ...others] = problems;
  show($('situation'), problem(first, true), a && facts(a),
    others.length ? paged('problems', add('ul', {class: 'others', 'aria-label': 'Other problems'}, others.map(p => problem(p)))) : null,
    a?.notices.length ? add('ul', {class: 'others', 'data-key': 'notices', 'aria-label': 'Notices'}, a.notices.map(n => add('li', {}, n.text))) : null);
}

export function drawTab(headline, a) {
  const {text, colour, shape} = levels[headline.level];
  // A browser may stop a hidden tab without telling it, and goes on showing its title.
  const time = document.hidden && a ? clock(a.now_ms) + ' ' : '';
  const title = `${headline.level === 'well' ? time : `(${text}) `}${a ? a.cluster + ': ' : ''}${headline.title}`;
  if (document.title !== title) document.title = title;
  if ($('icon').dataset.level !== headline.level) {
    $('icon').dataset.level = headline.level;
    $('icon').href = 'data:image/svg+xml,' + encodeURIComponent(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 20 20"><path fill="${colour}" d="${shape}"/></svg>`);
  }
}
