'use strict';

// The lock server decides what is wrong and what to do. This page only draws what it says, and asks again
// every two seconds. Names of locks are any text: all text goes through add(), never through HTML.

const POLL = 2000, STALE = 6000;
const $ = id => document.getElementById(id);
let picture = null;   // what the server said last
let offset = 0;       // its clock minus ours
let heard = 0;        // when it answered last, by our clock
const opened = new Set();  // incidents that the reader has opened
const drawn = new Map();   // what each part of the page shows, as HTML

// --- elements -------------------------------------------------------------------------------------

function add(tag, attributes, ...content) {
  const element = tag.startsWith('svg:')
    ? document.createElementNS('http://www.w3.org/2000/svg', tag.slice(4)) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes || {})) {
    if (value !== false && value !== undefined) element.setAttribute(name, value === true ? '' : value);
  }
  element.append(...content.flat(9).filter(x => x !== null && x !== undefined && x !== ''));
  return element;
}

// A part is replaced only if it changed, so that a selected text and the focus stay. Moments that differ are
// only written into what is there.
function show(part, ...content) {
  const fresh = add('div', {}, ...content);
  const html = fresh.innerHTML.replace(/data-since="\d+"/g, '');
  if (drawn.get(part) === html) {
    const times = fresh.querySelectorAll('time');
    part.querySelectorAll('time').forEach((t, i) => { t.dataset.since = times[i].dataset.since; });
    return;
  }
  drawn.set(part, html);
  const focus = part.contains(document.activeElement) && document.activeElement.getAttribute('data-key');
  part.replaceChildren(...fresh.childNodes);
  if (focus) part.querySelector(`[data-key="${CSS.escape(focus)}"]`)?.focus();
  tick();
}

const count = (n, one, many) => `${n.toLocaleString('en')} ${n === 1 ? one : many || one + 's'}`;

function span(ms) {
  const s = Math.max(0, Math.round(ms / 1000));
  if (s < 60) return `${s} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min ${s % 60} s`;
  if (s < 86400) return `${Math.floor(s / 3600)} h ${Math.floor(s / 60) % 60} min`;
  return count(Math.floor(s / 86400), 'day');
}

const clock = (ms, seconds) => new Date(ms).toLocaleTimeString('en-GB', {hour: '2-digit', minute: '2-digit', second: seconds ? '2-digit' : undefined});
const since = ms => ms ? add('time', {'data-since': ms}) : null;

// tick brings all durations up to date. The rest of the page does not move.
function tick() {
  const now = Date.now() + offset;
  for (const t of document.querySelectorAll('time[data-since]')) {
    const text = span(now - Number(t.dataset.since));
    if (t.textContent !== text) t.textContent = text;
  }
}

const nodeLink = name => add('a', {href: '#node/' + encodeURIComponent(name), 'data-key': 'node ' + name}, name);
const lockLink = l => add('a', {class: 'name', href: `#lock/${l.space}/${l.id}`, 'data-key': `lock ${l.lockspace} ${l.id}`}, l.name);

function command(text) {
  const button = add('button', {type: 'button', 'aria-label': 'Copy ' + text, 'data-key': 'copy ' + text}, 'Copy');
  return add('div', {class: 'command'}, add('code', {}, text), navigator.clipboard ? button : null);
}

// --- what is wrong --------------------------------------------------------------------------------

const shapes = {stopped: 'M2 2h16v16H2z', warning: 'M10 0l10 10-10 10L0 10z', handled: 'M10 1a9 9 0 1 0 0 18 9 9 0 0 0 0-18zm0 5a4 4 0 1 1 0 8 4 4 0 0 1 0-8z', well: 'M10 1a9 9 0 1 0 0 18 9 9 0 0 0 0-18z'};
const levelText = {stopped: 'Act now', warning: 'Act soon', handled: 'Wait', well: 'Well'};
const colours = {stopped: '#c3202b', warning: '#d98e04', handled: '#d98e04', well: '#1f7a4d'};

const mark = level => add('svg:svg', {class: 'mark ' + level, viewBox: '0 0 20 20', role: 'img', 'aria-label': levelText[level]}, add('svg:path', {d: shapes[level]}));

function problem(p, first) {
  const lasted = p.since_ms ? add('span', {class: 'quiet'}, ' It began ', since(p.since_ms), ' ago.') : null;
  return add(first ? 'div' : 'li', {class: 'problem ' + p.level}, mark(p.level), add('div', {},
    first ? add('h2', {}, p.title) : add('p', {}, add('strong', {}, p.title), ' ', p.effect, lasted),
    first && p.effect ? add('p', {class: 'effect'}, p.effect, lasted) : null,
    p.steps.map(s => add('div', {class: 'step'}, add('p', {}, s.text, ':'),
      s.reports?.length ? add('ul', {class: 'reports'}, s.reports.map(r => add('li', {}, add('b', {}, r.name), ' says: ', r.text))) : null,
      s.command ? command(s.command) : null))));
}

function drawSituation(p) {
  const failed = p.nodes.filter(n => n.state === 'expired').length;
  const on = p.nodes.filter(n => n.state === 'logged in').length;
  const total = p.servers.length;
  const spare = !p.master ? `quorum is ${p.quorum}` : p.spare ? `${count(p.spare, 'more may fail', 'more may fail')}` : 'none may fail';
  const fact = (name, value, bad) => add('div', {}, add('dt', {}, name), add('dd', {class: bad}, value));
  show($('situation'),
    problem(p.problems[0], true),
    add('dl', {class: 'facts'},
      fact('Locks are granted by', p.master || (p.unreached ? 'unknown' : 'no server'), p.master ? undefined : 'bad'),
      fact('Lock servers', `${p.present} of ${total} ${p.master ? 'available' : 'answer'}, ${spare}`, !p.master ? 'bad' : p.present < total ? 'poor' : undefined),
      fact('Nodes', [`${on} of ${p.nodes.length} logged in`, failed ? [', ', add('span', {class: 'bad'}, `${failed} failed`)] : null]),
      fact('Waiting requests', p.waits.requests ? [count(p.waits.requests, 'request'), ', the oldest for ', since(p.waits.oldest_ms)] : 'none')),
    p.problems.length > 1 ? add('ul', {class: 'others', 'aria-label': 'Other problems'}, p.problems.slice(1).map(x => problem(x))) : null,
    p.notices.length ? add('ul', {class: 'others', 'aria-label': 'Notices'}, p.notices.map(n => add('li', {}, n.text))) : null);

  const worst = p.problems[0].level;
  document.title = `${worst === 'well' ? '' : '(' + levelText[worst] + ') '}${p.cluster}: ${p.problems[0].title}`;
  const svg = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 20 20"><path fill="${colours[worst]}" d="${shapes[worst]}"/></svg>`;
  if ($('icon').dataset.level !== worst) {
    $('icon').dataset.level = worst;
    $('icon').href = 'data:image/svg+xml,' + encodeURIComponent(svg);
  }
}

// --- what waits for what ----------------------------------------------------------------------------

// A line is as thick as many requests hang on it.
const weight = n => Math.min(5, 1 + Math.floor(Math.log10(Math.max(1, n)) * 2));

// branch draws a list whose items hang on one line: w is how heavy an item is, v the line down to the next ones.
function branch(items, blocked, draw) {
  const rest = i => items.slice(i).reduce((sum, x) => sum + blocked(x), 0);
  return add('ul', {class: 'branch w' + weight(rest(0))}, items.map((x, i) => add('li', {class: `w${weight(blocked(x))} v${weight(rest(i + 1))}`}, draw(x))));
}

function waiters(place) {
  const all = [...place.waiters];
  if (place.more) all.push({more: place.more, blocked: place.more});
  if (!all.length) return null;
  return branch(all, w => w.blocked, w => {
    if (w.more) return add('p', {class: 'waiter quiet'}, place.waiters.length ? `${count(w.more, 'request')} of other nodes` : `${count(w.more, 'more request')} behind it`);
    return [
      add('div', {class: w.holds.length ? 'waiter on' : 'waiter'},
        add('p', {}, nodeLink(w.node), w.count > 1 ? add('b', {}, ` × ${w.count}`) : null, ' ', add('span', {class: 'quiet'}, w.wants, ', for '), since(w.since_ms)),
        w.holds.map(h => add('p', {class: 'holds'}, 'and holds ', lockLink(h)))),
      w.holds.map(waiters)];
  });
}

function drawWaits(p) {
  const w = p.waits;
  const lead = !w.requests ? 'No request waits.'
    : 'Each row shows the blocker, the lock and the waiting requests. The thicker a line, the more requests wait behind it.';
  const old = !p.master && w.requests ? ` No server grants locks now: this is the last state known to ${p.server}.` : '';
  show($('waits').lastElementChild,
    add('p', {class: 'quiet'}, lead + old),
    add('ul', {class: 'causes'}, w.causes.map(c => add('li', {class: 'cause ' + c.kind},
      add('div', {class: 'box'}, add('strong', {}, c.title), add('span', {}, c.note, c.note && c.since_ms ? ', ' : '', c.since_ms ? ['for ', since(c.since_ms)] : null)),
      branch([...c.places, ...(c.more ? [{rest: c.more, blocked: 1}] : [])], l => l.blocked, l => l.rest ? add('p', {class: 'waiter quiet'}, count(l.rest, 'more lock')) : [
        add('div', {class: 'lock'}, lockLink(l), add('span', {}, [l.held, l.blocked > 6 ? count(l.blocked, 'request waits', 'requests wait') : ''].filter(Boolean).join(', '))),
        waiters(l)])))),
    w.more ? add('p', {class: 'quiet'}, `And ${count(w.more, 'more cause')}: gulm_tool locks --blocked lists them.`) : null);
}

// --- the last hour ------------------------------------------------------------------------------------

const HOUR = 3600000;
const stateOf = n => n.state === 'expired' ? 'failed' : n.timed_out ? 'timed out' : n.state;

const phaseNames = {fence: 'failed, locks retained', replay: 'journal to be replayed', away: 'not back'};

// band draws the phases of an incident within the hour, in percent of its width.
function band(x, now) {
  const at = ms => Math.max(0, Math.min(100, 100 * (1 - (now - ms) / HOUR)));
  const bars = x.phases.map(f => {
    const from = at(f.from_ms), width = Math.max(.4, at(f.to_ms || now) - from);
    return add('svg:rect', {class: f.kind, x: Math.min(from, 99.6).toFixed(1) + '%', width: width.toFixed(1) + '%', y: f.kind === 'away' ? 7 : 3, height: f.kind === 'away' ? 3 : 11});
  });
  return add('svg:svg', {class: 'band', height: 17, 'aria-hidden': 'true'}, bars);
}

function drawHour(p) {
  const now = Math.ceil(p.now_ms / 10000) * 10000;
  // A problem may be about a failure that is older, or that the servers have not recorded.
  const none = p.problems[0].level === 'well' ? 'No machine failed.' : 'No incident is on record for this hour.';
  if (!p.incidents.length) return show($('hour').lastElementChild, add('p', {class: 'quiet'}, none));
  const kinds = [...new Set(p.incidents.flatMap(x => x.phases.map(f => f.kind)))];
  const ticks = [60, 45, 30, 15, 0].map(m => add('span', {}, m ? clock(now - m * 60000) : 'now'));
  show($('hour').lastElementChild,
    add('div', {class: 'scale', 'aria-hidden': 'true'}, ticks),
    add('ul', {class: 'incidents'}, p.incidents.map(x => add('li', {class: x.bad ? 'urgent' : undefined},
      add('details', {'data-id': x.id, open: opened.has(x.id)},
        add('summary', {'data-key': 'incident ' + x.id}, add('span', {class: 'when'}, clock(x.from_ms)),
          add('span', {class: 'what'}, add('strong', {}, x.title + '.'), add('span', {class: 'quiet'}, x.story)), band(x, now)),
        add('ol', {}, x.steps.map(s => add('li', {class: s.bad ? 'bad' : undefined}, add('span', {class: 'when'}, clock(s.at_ms, true)), add('span', {}, s.text)))))))),
    add('p', {class: 'legend quiet', 'aria-hidden': 'true'}, kinds.map(k => add('span', {}, add('i', {class: k}), phaseNames[k]))));
}

// --- servers and nodes ----------------------------------------------------------------------------------

const table = (heads, rows) => add('table', {}, add('thead', {}, add('tr', {}, heads.map(h => add('th', {scope: 'col', class: h.startsWith('#') ? 'number' : undefined}, h.replace('#', ''))))), add('tbody', {}, rows));

function drawServers(p) {
  show($('servers').lastElementChild, table(['Server', 'State', 'Uptime', 'Latency'], p.servers.map(s => add('tr', {},
    add('th', {scope: 'row'}, s.name, add('small', {}, s.address.replace(/:\d+$/, ''))),
    add('td', {}, add('span', {class: !s.bad ? undefined : p.master ? 'poor' : 'bad'}, s.state), s.note ? add('small', {}, s.note) : null),
    add('td', {}, since(s.up_since_ms) || '–'),
    add('td', {}, s.disk ? `disk ${s.disk}` : '–', s.network ? add('small', {}, `network ${s.network}`) : null)))));
}

const MAX_NODES = 50;
let allNodes = false;

function drawNodes(p) {
  const here = p.nodes.filter(n => stateOf(n) !== 'logged out'), gone = p.nodes.filter(n => stateOf(n) === 'logged out');
  const nodes = allNodes ? here : here.slice(0, MAX_NODES);
  const expiry = Math.max(0, ...p.nodes.map(n => n.expiry_ms));
  const beat = n => n.beat_ms < 0 ? '–' : [add('svg:svg', {class: 'beat', viewBox: '0 0 60 8', 'aria-hidden': 'true'}, add('svg:rect', {class: 'track', width: 60, height: 8}),
    add('svg:rect', {class: n.beat_ms > n.expiry_ms / 2 ? 'late' : 'early', width: Math.min(60, Math.ceil(60 * n.beat_ms / (n.expiry_ms || 1))), height: 8})), ` ${(n.beat_ms / 1000).toFixed(1)} s ago`];
  const onSilence = p.cluster_lease_ms ? `No node is fenced: a silent one loses its locks when its lease of up to ${span(p.cluster_lease_ms)} expires.` :
    `A node that is silent for ${span(expiry)} has failed: its locks are retained until its fence or the end of its lease.`;
  show($('nodes').lastElementChild,
    add('p', {class: 'quiet'}, !p.master ? `Last state known to ${p.view}.` : here.length ? onSilence : 'No node is logged in.'),
    here.length ? table(['Node', 'State', 'Last heartbeat', '#Locks', '#Waits'], nodes.map(n => add('tr', {},
      add('th', {scope: 'row'}, nodeLink(n.name)),
      add('td', {}, add('span', {class: n.state === 'expired' ? 'bad' : undefined}, stateOf(n)),
        n.state === 'expired' || n.state === 'fenced' ? [' for ', since(n.since_ms)] : null, n.note ? add('small', {}, n.note) : null),
      add('td', {class: 'beats'}, beat(n)),
      add('td', {class: 'number'}, !n.locks && p.jobs.unknown.includes(n.name) ? 'unknown' : n.locks.toLocaleString('en'), n.state === 'expired' && n.locks ? add('small', {}, 'retained') : null),
      add('td', {class: 'number'}, n.waits || '–')))) : null,
    nodes.length < here.length ? add('button', {type: 'button', id: 'all-nodes', 'data-key': 'all nodes'}, `Show all ${here.length} nodes`) : null,
    gone.length ? add('p', {class: 'quiet'}, 'Logged out: ', gone.slice(0, MAX_NODES).map((n, i) => [i ? ', ' : '', nodeLink(n.name)]), gone.length > MAX_NODES ? ` and ${gone.length - MAX_NODES} others` : null) : null);
}

// --- jobs -------------------------------------------------------------------------------------------------

function drawJobs(p) {
  const {running, killed, more_running, more_killed, unknown} = p.jobs;
  const quiet = text => add('p', {class: 'quiet'}, text);
  show($('jobs').lastElementChild,
    p.master ? null : quiet(`Last state known to ${p.server}: jobs may have started or ended since.`),
    running.length ? table(['Lock', 'Node', 'Process', '#Running for'], running.map(j => add('tr', {},
      add('th', {scope: 'row'}, lockLink(j.lock), add('small', {}, j.lock.lockspace)),
      add('td', {}, nodeLink(j.node)),
      add('td', {}, j.process, j.note ? add('small', {class: 'poor'}, j.note) : null),
      add('td', {class: 'number'}, since(j.since_ms))))) : p.master && !unknown.length ? quiet('No job is running.') : null,
    unknown.length ? add('p', {class: 'poor'}, `Jobs on ${unknown.join(', ')} may still be running.`) : null,
    more_running ? quiet(`And ${count(more_running, 'newer job')}: gulm_tool locks lists their locks.`) : null,
    killed.length ? [add('h3', {}, 'Killed or lost in the last 24 hours'),
      add('ul', {}, killed.map(k => add('li', {}, add('span', {class: 'when'}, clock(k.at_ms, true)), add('span', {}, k.text))))] : null,
    more_killed ? quiet(`And ${count(more_killed, 'earlier job')}: gulm_tool events lists them.`) : null);
}

// --- details ----------------------------------------------------------------------------------------------

const claim = c => add('li', {}, nodeLink(c.node), ` ${c.mode}, `, since(c.since_ms), c.process ? add('small', {}, c.process) : null, c.note ? add('small', {}, c.note) : null);

function lockDetail(l) {
  return [
    add('h2', {id: 'detail-title', class: 'name'}, l.name), add('p', {class: 'quiet'}, 'in lockspace ', l.lockspace),
    l.chain.length ? [add('h3', {}, 'Why it is not released'), add('ol', {class: 'chain'}, l.chain.map(c => add('li', {}, c.node ? [nodeLink(c.node), ` ${c.text} `] : null, add('span', {class: 'name'}, c.name), ' ', c.note, c.since_ms ? [', for ', since(c.since_ms)] : null)))] : null,
    add('h3', {}, 'Held by'), l.held.length ? add('ul', {}, l.held.map(claim)) : add('p', {}, 'no known holder'),
    add('h3', {}, l.waiting ? count(l.waiting, 'request waits', 'requests wait') : 'No request waits'), l.queue.length ? add('ol', {}, l.queue.map(claim)) : null,
    command(l.command)];
}

function nodeDetail(n) {
  return [
    add('h2', {id: 'detail-title'}, n.name), add('p', {class: 'quiet'}, [n.address, stateOf(n), n.incarnation ? 'incarnation ' + n.incarnation : ''].filter(Boolean).join(', '), n.since_ms ? [', for ', since(n.since_ms)] : null),
    add('h3', {}, count(n.locks, 'lock')),
    n.programs.length ? add('ul', {}, n.programs.map(x => add('li', {}, x.process, `: ${count(x.locks, 'lock')}, for `, since(x.since_ms), x.note ? add('small', {class: 'bad'}, x.note) : null))) : null,
    n.fence ? [add('h3', {}, 'Latest failure'), add('p', {}, n.fence), add('ol', {}, n.tries.map(t => add('li', {class: t.bad ? 'bad' : undefined}, clock(t.at_ms, true), ' ', t.text)))] : null,
    n.commands.map(command)];
}

async function openDetail() {
  const [kind, first, second] = location.hash.slice(1).split('/');
  const dialog = $('detail');
  if (kind !== 'node' && kind !== 'lock') return dialog.open && dialog.close();
  const url = kind === 'node' ? 'console/node?name=' + first : `console/lock?space=${first}&id=${second}`;
  let content;
  try {
    const reply = await fetch(url);
    content = reply.ok ? (kind === 'node' ? nodeDetail : lockDetail)(await reply.json())
      : [add('h2', {id: 'detail-title'}, 'Gone'), add('p', {}, kind === 'node' ? 'There is no such node.' : 'This lock has no known holder or waiter.')];
  } catch {
    content = [add('h2', {id: 'detail-title'}, 'No answer'), add('p', {}, 'The lock server does not answer.')];
  }
  show(dialog, add('button', {type: 'button', class: 'close', 'data-key': 'close'}, 'Close'), ...content.flat(9));
  if (!dialog.open) dialog.showModal();
}

// --- search -------------------------------------------------------------------------------------------------

let searched = 0;
async function search() {
  const text = $('query').value.trim(), mine = ++searched;
  if (!text) return show($('found'));
  const nodes = (picture?.nodes || []).filter(n => n.name.toLowerCase().includes(text.toLowerCase())).slice(0, 6);
  let locks = [];
  try {
    locks = (await (await fetch('console/find?q=' + encodeURIComponent(text))).json()).locks;
  } catch { /* nodes can be found without the server */ }
  if (mine !== searched) return;
  show($('found'), add('ul', {}, nodes.map(n => add('li', {}, nodeLink(n.name), add('small', {}, 'node'))), locks.map(l => add('li', {}, lockLink(l), add('small', {}, l.lockspace)))),
    nodes.length + locks.length ? null : add('p', {}, 'Nothing has that name.'));
}

// --- the clockwork --------------------------------------------------------------------------------------------

function draw(p) {
  picture = p;
  $('cluster').textContent = p.cluster;
  for (const part of [drawSituation, drawWaits, drawJobs, drawHour, drawServers, drawNodes]) part(p);
  show(document.querySelector('footer'), `${count(p.locks, 'lock')} in ${count(p.lockspaces, 'lockspace')}. `, `Read-only view from ${p.server}. `, 'Times are in the browser’s time zone.');
}

async function poll() {
  try {
    const reply = await fetch('console/state', {signal: AbortSignal.timeout(STALE)});
    if (!reply.ok) throw new Error(await reply.text());
    const fresh = await reply.json();
    heard = Date.now();
    offset = picture ? Math.max(offset, fresh.now_ms - heard) : fresh.now_ms - heard; // a picture may be some seconds old
    draw(fresh);
    $('fresh').textContent = 'as of ' + clock(fresh.now_ms, true);
  } catch (error) {
    if (!picture) $('situation').textContent = 'The lock server does not answer: ' + error.message;
  }
  const stale = picture && Date.now() - heard > STALE;
  $('stale').hidden = !stale;
  if (stale) {
    const others = picture.servers.map(s => s.name).filter(n => n !== picture.server).join(' or ');
    $('stale').textContent = `${picture.server} has not answered since ${clock(picture.now_ms, true)}: this page is from then.${others ? ` Look at the console of ${others}.` : ''}`;
  }
  setTimeout(poll, POLL);
}

document.addEventListener('click', async event => {
  const button = event.target.closest('button');
  if (event.target === $('detail') || button?.classList.contains('close')) $('detail').close();
  if (button?.id === 'all-nodes') { allNodes = true; drawNodes(picture); }
  if (button?.parentElement.classList.contains('command')) {
    await navigator.clipboard.writeText(button.previousSibling.textContent);
    button.textContent = 'Copied';
    setTimeout(() => { button.textContent = 'Copy'; }, 1500);
  }
  if (event.target.closest('#found a')) { $('query').value = ''; search(); }
});
document.addEventListener('toggle', event => {
  const id = event.target.dataset?.id;
  if (id) opened[event.target.open ? 'add' : 'delete'](id);
}, true);
document.addEventListener('keydown', event => {
  const inSearch = $('search').contains(event.target), links = [...$('found').querySelectorAll('a')];
  if (event.key === '/' && !inSearch && !$('detail').open) { $('query').focus(); event.preventDefault(); }
  if (!inSearch) return;
  const at = links.indexOf(document.activeElement);
  if (event.key === 'ArrowDown' && links.length) { links[Math.min(at + 1, links.length - 1)].focus(); event.preventDefault(); }
  if (event.key === 'ArrowUp') { (at > 0 ? links[at - 1] : $('query')).focus(); event.preventDefault(); }
  if (event.key === 'Escape') { $('query').value = ''; $('query').focus(); search(); }
});
let pause;
$('query').addEventListener('input', () => { clearTimeout(pause); pause = setTimeout(search, 250); });
$('search').addEventListener('submit', async event => { event.preventDefault(); clearTimeout(pause); await search(); $('found').querySelector('a')?.focus(); });
$('detail').addEventListener('close', () => history.replaceState(null, '', location.pathname));
addEventListener('hashchange', openDetail);
setInterval(tick, 1000);
poll().then(openDetail);
