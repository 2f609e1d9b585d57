// Makes elements, and brings the page up to date in place. Names of locks are any text: all text goes through add(),
// never through HTML.

export const $ = id => document.getElementById(id);

export function add(tag, attributes, ...content) {
  const element = tag.startsWith('svg:')
    ? document.createElementNS('http://www.w3.org/2000/svg', tag.slice(4)) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== false && value !== undefined) element.setAttribute(name, value === true ? '' : value);
  }
  element.append(...content.flat(Infinity).filter(x => x !== null && x !== undefined && x !== ''));
  return element;
}

// show gives a part new content. What is there already stays, and with it the focus, a selection and the scroll position.
export function show(part, ...content) {
  const focused = part.contains(document.activeElement);
  patch(part, add('div', {}, ...content));
  if (focused && !part.contains(document.activeElement)) part.closest('[tabindex]').focus({preventScroll: true});
}

// Siblings with the same identity stand for the same thing, in their order. Items of a list need a data-key.
export const identity = node => `${node.nodeName} ${node.dataset?.key ?? node.getAttribute?.('href') ?? node.classList?.[0] ?? ''}`;

function patch(parent, fresh) {
  const spare = new Map();
  for (const node of parent.childNodes) spare.set(identity(node), [...spare.get(identity(node)) ?? [], node]);
  const wanted = [...fresh.childNodes].map(node => update(spare.get(identity(node))?.shift(), node));
  for (const node of [...spare.values()].flat()) node.remove();

  let next = parent.firstChild;
  for (const node of wanted) {
    // To move an element would take the focus from it, so the others move past it.
    if (node === next || node.contains(document.activeElement)) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

function update(old, fresh) {
  if (!old) return fresh;
  if (old.nodeType === Node.TEXT_NODE) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return old;
  }
  for (const name of new Set([...old.getAttributeNames(), ...fresh.getAttributeNames()])) {
    const value = fresh.getAttribute(name);
    if (name === 'open' || value === old.getAttribute(name)) continue; // the reader opens and closes
    if (value === null) old.removeAttribute(name);
    else old.setAttribute(name, value);
  }
  patch(old, fresh);
  return old;
}
