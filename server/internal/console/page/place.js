// The reader's place. The address has the search and the open panel, so that it can be passed on, and Back closes the panel. The
// rest is kept with the tab, for a reload or a return.

import {$, identity} from './dom.js';

const fresh = {opened: [], lists: {}, spots: {}};
const returned = ['reload', 'back_forward'].includes(performance.getEntriesByType('navigation')[0]?.type);

// A browser may forbid storage. The place then lasts as long as the page.
function stored(use) {
  try {
    return use(sessionStorage);
  } catch {
    return null;
  }
}

// place has the text of the search, the IDs of open incidents, and by panel ('' for the page below) the first item of each cut
// list, and the spot: scroll position and focus.
export const place = {
  ...fresh, ...(returned ? stored(s => JSON.parse(s.getItem('place'))) : null),
  query: new URLSearchParams(location.search).get('q') ?? '', panel: panelOf(location.hash)};

// showQuery puts the text of the search into the address.
export function showQuery() {
  history.replaceState(history.state, '', location.pathname + (place.query && '?' + new URLSearchParams({q: place.query})) + location.hash);
}

export function panelOf(hash) {
  return /^#(node|lock)\//.test(hash) ? hash.slice(1) : '';
}

// unrestored has the panels whose spot waits for their content.
const unrestored = new Set(['', place.panel]);

const listsOf = list => place.lists[list.startsWith('panel.') ? place.panel : ''] ??= {};

export function turnTo(list, from) {
  listsOf(list)[list] = from;
}

// request returns the query string that asks for what the reader looks at.
export function request() {
  const lists = Object.entries({...place.lists[''], ...place.lists[place.panel]}).map(([list, from]) => ['from.' + list, from]);
  return String(new URLSearchParams([['q', place.query], ['panel', place.panel], ...lists].filter(([, value]) => value)));
}

// follow drops the positions in lists that are no longer cut.
export function follow(cuts) {
  for (const list of Object.keys({...place.lists[''], ...place.lists[place.panel]})) {
    if (!cuts[list]) delete listsOf(list)[list];
  }
}

const scroller = panel => panel ? $('detail') : document.scrollingElement;

// path names an element by what it and its ancestors stand for, so that it can be found in a page that was drawn anew.
const path = element => element ? `${path(element.parentElement)}/${element.id || identity(element)}` : '';

// remember notes the spot in what is on top. focus is what shall have the focus on return.
function remember(focus = document.activeElement) {
  if (!unrestored.has(place.panel)) place.spots[place.panel] = {top: scroller(place.panel).scrollTop, focus: path(focus)};
}

// restore goes back to the spot in a panel, or in the page, once after it was entered. Call it when its content is drawn.
export function restore(panel) {
  if (!unrestored.delete(panel)) return;
  const {top = 0, focus} = place.spots[panel] ?? {};
  scroller(panel).scrollTop = top;
  [...scroller(panel).querySelectorAll('a, button, input, summary, [tabindex]')].find(e => path(e) === focus)?.focus({preventScroll: true});
}

function arrive() {
  place.panel = panelOf(location.hash);
  unrestored.add(place.panel);
}

// open goes to the panel of a link. The depth of a history entry says how many steps back the page without a panel is, 0 if the
// reader came from elsewhere.
export function open(link) {
  if (panelOf(link.hash) === place.panel) return;
  const depth = place.panel ? history.state?.depth && history.state.depth + 1 : 1;
  remember(link);
  history.pushState({depth}, '', link.hash);
  delete place.spots[panelOf(link.hash)];
  arrive();
}

// close leaves all panels, and leaves no step in the history behind.
export function close() {
  const depth = history.state?.depth;
  remember();
  if (depth) history.go(-depth);
  else history.replaceState(null, '', location.pathname + location.search);
  place.panel = '';
  unrestored.add('');
}

// watch calls moved after Back, Forward or a new address.
export function watch(moved) {
  history.scrollRestoration = 'manual'; // the browser would do it before there is content
  addEventListener('popstate', () => {
    showQuery(); // the entry may be older than the search
    if (panelOf(location.hash) === place.panel) return;
    remember();
    arrive();
    moved();
  });
  addEventListener('pagehide', () => {
    remember();
    stored(s => s.setItem('place', JSON.stringify(place)));
  });
}
