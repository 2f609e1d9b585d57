// The lock server decides what is wrong and what to do. This page asks it for all that the reader looks at in one request, and
// draws everything from the last answer. If that answer is not current, the state is unknown.

import {$, add, show} from './dom.js';
import {hour} from './hour.js';
import {found, panel, title} from './panel.js';
import {clock, copy, count, drawFrom} from './parts.js';
import {close, follow, open, panelOf, place, request, restore, showQuery, turnTo, watch} from './place.js';
import {drawSituation, drawTab, mark, problemsOf, whyOld} from './situation.js';
import {jobs, nodes, servers} from './tables.js';
import {waits} from './waits.js';

// In milliseconds: the pause between requests, how long a server that runs takes at most (drawTimeout and walkTimeout in serve.go),
// for how long after its request an answer is current, and when a request is given up.
const PAUSE = 1000, PATIENCE = 3000, CURRENT = 8000, TIMEOUT = 15000;

// --- asking -------------------------------------------------------------------------------------------------

// The monotonic clock may stop while the machine sleeps, and the other one may be set back. The one that has moved more counts.
const stamp = () => [performance.now(), Date.now()];
const elapsed = then => Math.max(...stamp().map((now, i) => now - then[i]));

let last = {answer: null, asked: stamp()}; // and the query and panel that it is for
let failure = null; // why no request has succeeded since
let asking = null; // aborts the present request
let unanswered = null; // when the first request since the last result was sent
let pause;

const NO_ANSWER = {why: 'does not answer', said: ''}, ASLEEP = {why: 'has not been asked lately', said: 'The browser has suspended this page.'};

// silence says why the last answer is not current, null if it is.
function silence() {
  const overdue = unanswered && elapsed(unanswered) > PATIENCE;
  return failure ?? (overdue || elapsed(last.asked) > CURRENT ? NO_ANSWER : null);
}

async function ask() {
  clearTimeout(pause);
  asking?.abort();
  const mine = asking = new AbortController(), timeout = setTimeout(() => mine.abort(), TIMEOUT);
  const sent = {asked: stamp(), query: place.query, panel: place.panel}, wanted = request();
  unanswered ??= sent.asked;
  let answer, refusal;
  try {
    const reply = await fetch('console/state' + (wanted && '?' + wanted), {signal: mine.signal});
    if (reply.ok) answer = await reply.json();
    else refusal = {why: `answers with status ${reply.status}`, said: await reply.text()};
  } catch {
    // The browser does not tell why.
  }
  clearTimeout(timeout);
  if (mine !== asking) return; // the reader has moved on

  unanswered = null;
  pause = setTimeout(ask, PAUSE);
  failure = answer ? null : refusal ?? NO_ANSWER;
  if (answer) {
    last = {...sent, answer};
    follow(answer.cuts);
  }
  draw();
}

// --- drawing ------------------------------------------------------------------------------------------------

let drawn = null; // the silence that the page shows

function draw() {
  const a = last.answer, silent = drawn = silence();
  if (!a && !silent) return; // the first answer is on its way
  if (a) drawFrom(a);
  const problems = problemsOf(a, silent), old = a ? whyOld(a, silent) : '';
  drawTab(problems[0], a);
  drawSituation(problems, silent ? null : a);
  show($('stale'), old);
  $('stale').hidden = !old;
  document.body.classList.toggle('old', Boolean(old));
  drawSearch(a, silent);
  if (a) drawLists(a);
  drawPanel(a, silent, problems[0], old);
  if (a) restore('');
}

function drawLists(a) {
  show($('cluster'), a.cluster);
  show($('fresh'), 'as of ' + clock(a.now_ms, true));
  for (const [id, section] of Object.entries({waits, jobs, hour, servers, nodes})) show($(id).lastElementChild, section(a, place.opened));
  show($('about'), `${count(a.locks, 'lock')} in ${count(a.lockspaces, 'lockspace')}. Read-only view from ${a.server}. Times are in the browser’s time zone.`);
}

function drawSearch(a, silent) {
  $('found').hidden = !place.query;
  if (!place.query) show($('found'));
  else if (silent) show($('found'), add('p', {class: 'bad'}, `The search has failed: the lock server ${silent.why}.`));
  else show($('found'), last.query === place.query ? found(a) : add('p', {}, 'Searching…'));
}

function drawPanel(a, silent, headline, old) {
  const dialog = $('detail'), answered = a && last.panel === place.panel;
  if (!place.panel) return dialog.close();
  // A panel covers the page of a phone, so it repeats what the reader must not miss.
  show($('detail-headline'), mark(headline.level), add('div', {}, add('strong', {}, headline.title), old && add('small', {}, old)));
  show($('detail-content'), answered ? add('div', {'data-key': place.panel}, panel(a)) : title(silent ? 'No answer' : 'Loading…'));
  if (!dialog.open) dialog.showModal();
  if (answered) restore(place.panel);
}

// --- the reader ---------------------------------------------------------------------------------------------

let typing; // delays the search

function moved() {
  draw();
  return ask();
}

function search() {
  clearTimeout(typing);
  if (place.query === $('query').value.trim() && last.query === place.query) return null;
  place.query = $('query').value.trim();
  showQuery();
  turnTo('found', 0);
  return moved();
}

// turn shows another part of a list from its beginning. A reader with a keyboard must still see the focused button.
async function turn(button, byKeyboard) {
  const list = button.closest('.paged, .cause');
  turnTo(button.dataset.list, Number(button.dataset.from));
  await ask();
  (byKeyboard ? button : list.querySelector('li, tr'))?.scrollIntoView({block: 'nearest'});
}

document.addEventListener('click', event => {
  const target = event.target.closest('a, button') ?? event.target;
  const plain = !(event.ctrlKey || event.metaKey || event.shiftKey || event.altKey);
  if (target.matches('#detail, #close')) $('detail').close();
  if (target.matches('.copy')) copy(target, draw);
  if (target.matches('[data-list][aria-disabled=false]')) turn(target, event.detail === 0);
  if (target.matches('.skip')) {
    event.preventDefault();
    $('situation').focus();
  }
  if (plain && panelOf(target.hash ?? '')) {
    event.preventDefault();
    open(target);
    moved();
  }
});

$('detail').addEventListener('close', () => {
  if ($('detail').open || !place.panel) return; // Back has closed it
  close();
  moved();
});

document.addEventListener('toggle', ({target}) => {
  if (!target.matches('details')) return;
  place.opened = place.opened.filter(id => id !== target.dataset.key).concat(target.open ? [target.dataset.key] : []);
}, true);

document.addEventListener('keydown', event => {
  const stops = [$('query'), ...$('found').querySelectorAll('a')], at = stops.indexOf(event.target);
  const keys = at < 0 ? {'/': $('detail').open ? null : 0} : {ArrowDown: Math.min(at + 1, stops.length - 1), ArrowUp: Math.max(at - 1, 0), Escape: 0};
  const stop = stops[keys[event.key]];
  if (!stop) return;
  event.preventDefault();
  stop.focus();
  if (event.key === 'Escape') {
    $('query').value = '';
    search();
  }
});

$('query').value = place.query;
$('query').addEventListener('input', () => {
  clearTimeout(typing);
  typing = setTimeout(search, 250);
});
$('search').addEventListener('submit', async event => {
  event.preventDefault();
  await search();
  $('found').querySelector('a')?.focus();
});

// --- the browser --------------------------------------------------------------------------------------------

// An answer grows old without any event, as when the server hangs or the machine has slept.
setInterval(() => silence() !== drawn && draw(), 500);
document.addEventListener('freeze', () => {
  asking?.abort();
  asking = null;
  failure = ASLEEP;
  draw();
});
for (const name of ['resume', 'visibilitychange']) document.addEventListener(name, moved);
watch(moved);
ask();
