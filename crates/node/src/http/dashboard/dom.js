// Builds and updates elements. Strings always become text nodes, so a name or a log line is never parsed as HTML.

const SVG_TAGS = new Set(['svg', 'g', 'path', 'line', 'circle', 'rect', 'text', 'title']);
const EVENTS = ['onclick', 'onpointermove', 'onpointerleave'];

/** Creates an element. `on…` properties are event handlers, and `key` identifies the element across refreshes. */
export function h(tag, properties, ...children) {
  const element = SVG_TAGS.has(tag) ? document.createElementNS('http://www.w3.org/2000/svg', tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(properties ?? {})) {
    if (name === 'key' || name.startsWith('on')) element[name] = value;
    else if (value != null && value !== false) element.setAttribute(name, value === true ? '' : value);
  }
  for (const child of toNodes(children)) element.append(child);
  return element;
}

function toNodes(children) {
  const present = [children].flat(Infinity).filter((child) => child != null && child !== false && child !== '');
  return present.map((child) => (child instanceof Node ? child : document.createTextNode(String(child))));
}

/** Makes the children of `parent` equal to `children`. It reuses the existing nodes, which keeps focus and scroll positions. */
export function patch(parent, ...children) {
  const focused = document.activeElement;
  patchChildren(parent, toNodes(children));
  // An element loses the focus when its row moves.
  if (focused?.isConnected && focused !== document.activeElement) focused.focus({ preventScroll: true });
}

function patchChildren(parent, wanted) {
  const identity = (node) => `${node.nodeName} ${node.key ?? ''}`;
  const unused = new Map();
  for (const node of parent.childNodes) {
    if (!unused.has(identity(node))) unused.set(identity(node), []);
    unused.get(identity(node)).push(node);
  }
  const nodes = wanted.map((node) => {
    const existing = unused.get(identity(node))?.shift();
    if (existing) patchNode(existing, node);
    return existing ?? node;
  });
  for (const node of [...unused.values()].flat()) node.remove();
  let position = parent.firstChild;
  for (const node of nodes) {
    if (node === position) position = node.nextSibling;
    else parent.insertBefore(node, position);
  }
}

function patchNode(node, wanted) {
  if (node.nodeType === Node.TEXT_NODE) {
    if (node.data !== wanted.data) node.data = wanted.data;
    return;
  }
  // The user decides whether a <details> element is open.
  for (const { name } of [...node.attributes]) if (!wanted.hasAttribute(name) && name !== 'open') node.removeAttribute(name);
  for (const { name, value } of wanted.attributes) if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  for (const name of EVENTS) if (node[name] !== wanted[name]) node[name] = wanted[name];
  patchChildren(node, [...wanted.childNodes]);
}

/** Returns whether the user has selected text in the element. */
export function hasSelection(element) {
  const selection = getSelection();
  return !selection.isCollapsed && selection.containsNode(element, true);
}
