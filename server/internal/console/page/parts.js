// Words and small elements that all sections use.

import {add} from './dom.js';

// now is the time of the answer that is drawn, by the lock servers' clock. All ages count up to it, so they stand still
// without answers, and the browser's clock has no part in them.
let now = 0;
let cuts = {};

export function drawFrom(answer) {
  now = answer.now_ms;
  cuts = answer.cuts;
}

export const number = n => n.toLocaleString('en');
export const count = (n, one, many) => `${number(n)} ${n === 1 ? one : many || one + 's'}`;
export const quiet = (...content) => add('p', {class: 'quiet'}, content);
export const small = (text, kind) => text ? add('small', {class: kind}, text) : null;
export const joined = (...parts) => parts.filter(Boolean).map((part, i) => [i ? ', ' : '', part]);

export function span(ms) {
  const s = Math.max(0, Math.round(ms / 1000));
  if (s < 60) return `${s} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min ${s % 60} s`;
  if (s < 86400) return `${Math.floor(s / 3600)} h ${Math.floor(s / 60) % 60} min`;
  return `${count(Math.floor(s / 86400), 'day')} ${Math.floor(s / 3600) % 24} h`;
}

export const since = ms => ms ? add('time', {}, span(now - ms)) : null;
export const lasting = ms => ms ? ['for ', since(ms)] : null;

// clock returns a time of day, with its date unless that is the answer's.
export function clock(ms, seconds) {
  const moment = new Date(ms);
  const time = moment.toLocaleTimeString('en-GB', {hour: '2-digit', minute: '2-digit', second: seconds ? '2-digit' : undefined});
  return moment.toDateString() === new Date(now).toDateString() ? time : `${date(ms)} ${time}`;
}

export const date = ms => new Date(ms).toLocaleDateString('en-GB', {day: 'numeric', month: 'short'});

export const nodeLink = (name, text) => add('a', {href: '#node/' + encodeURIComponent(name)}, text ?? name);
export const link = (x, text) => add('a', {class: text ? undefined : 'name', href: '#' + x.panel}, text ?? x.name);

let copied = null;

export function command(text) {
  const button = add('button', {type: 'button', class: 'copy', 'aria-label': 'Copy ' + text}, text === copied ? 'Copied' : 'Copy');
  return add('div', {class: 'command', 'data-key': text}, add('code', {}, text), navigator.clipboard ? button : null);
}

// copy copies the command of a button.
export async function copy(button, redraw) {
  const text = button.parentElement.dataset.key;
  await navigator.clipboard.writeText(text);
  copied = text;
  redraw();
  setTimeout(() => { copied = null; }, 1000);
}

// pager says which part of a list the answer has, and leads to the others. It is null for a whole list.
export function pager(list) {
  if (!cuts[list]) return null;
  const {from, size, total} = cuts[list], last = Math.floor((total - 1) / size) * size;
  const turn = (text, to) => add('button', {type: 'button', 'data-key': text, 'data-list': list, 'data-from': to, 'aria-disabled': String(to === from)}, text);
  return add('div', {class: 'pager', 'data-key': list},
    add('span', {}, `${number(from + 1)} to ${number(Math.min(from + size, total))} of ${number(total)}`),
    last > size ? turn('First', 0) : null, turn('Previous', Math.max(0, from - size)),
    turn('Next', Math.min(last, from + size)), last > size ? turn('Last', last) : null);
}

// paged is the content of a list with its pager.
export const paged = (list, ...content) => add('div', {class: 'paged', 'data-key': list}, content, pager(list));

// total is the length of a list before it was cut.
export const total = (list, items) => cuts[list]?.total ?? items.length;

// table has a row for each [key, ...cells]. A head that begins with # is that of numbers.
export function table(heads, rows) {
  const kind = i => heads[i].startsWith('#') ? 'number' : undefined, label = i => heads[i].replace('#', '');
  const cell = (content, i) => i ? add('td', {class: kind(i), 'data-label': label(i)}, content) : add('th', {scope: 'row'}, content);
  return add('table', {},
    add('thead', {}, add('tr', {}, heads.map((_, i) => add('th', {scope: 'col', class: kind(i)}, label(i))))),
    add('tbody', {}, rows.map(([key, ...cells]) => add('tr', {'data-key': key}, cells.map(cell)))));
}

// doing says what a lock, a request or a job does.
export function doing(c) {
  const slots = c.slots ? ` in ${c.slots.length > 1 ? 'slots' : 'slot'} ${c.slots.join(', ')}` : '';
  return [
    add('span', {class: c.trouble ? 'poor' : undefined}, c.doing), slots, c.since_ms && (c.trouble || c.note) ? ', has held the lock ' : ' ', lasting(c.since_ms),
    c.value ? add('p', {class: 'value'}, c.doing === 'stands by' ? 'will announce ' : 'announces ', add('code', {}, c.value)) : null,
    small([c.process, c.user && 'user ' + c.user, c.note].filter(Boolean).join('; '))];
}

export const claim = c => add('li', {'data-key': c.id}, nodeLink(c.node), ' ', doing(c), c.end ? [small('To end it:'), command(c.end)] : null);

// moment is a line of a history.
export const moment = (ms, bad, ...content) => add('li', {class: bad ? 'moment bad' : 'moment', 'data-key': ms},
  add('span', {class: 'when'}, clock(ms, true)), add('span', {}, content));
