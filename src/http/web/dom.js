// Build elements and update the page. Strings become text nodes or attribute values, and are never parsed as markup.

const HANDLERS = ["onclick", "oninput", "onchange"];

/** @typedef {(event: {target: HTMLInputElement}) => unknown} Handler */

/**
 * An absent child leaves an empty node, so that its siblings keep their positions, and their focus, when it appears.
 * @param {Element} parent
 * @param {Child} child
 */
function append(parent, child) {
  if (Array.isArray(child)) child.forEach((item) => append(parent, item));
  else parent.append(child instanceof Node ? child : child === false ? "" : String(child ?? ""));
}

/**
 * The content security policy forbids the attribute `style`, but not the property.
 * @param {Element} element @param {string} name @param {string} value
 */
function setAttribute(element, name, value) {
  if (name === "style" && element instanceof HTMLElement) element.style.cssText = value;
  else element.setAttribute(name, value);
}

/** @param {Element} element */
const isField = (element) => element.matches("input:not([type=file], [type=checkbox]), select, textarea");

/**
 * @param {string} tag
 * @param {Record<string, Query[string] | Handler>} attributes false, null and undefined are left out
 * @param {Child[]} children
 */
export function h(tag, attributes, ...children) {
  const element = document.createElement(tag);
  append(element, children);
  for (const [name, value] of Object.entries(attributes)) {
    if (HANDLERS.includes(name) || (name === "value" && isField(element))) Reflect.set(element, name, value);
    else if ((value ?? false) !== false) setAttribute(element, name, value === true ? "" : String(value));
  }
  return element;
}

/** @param {Element} old @param {Element} next */
function updateElement(old, next) {
  const value = Reflect.get(next, "value"); // Read first: a select loses it when its options move.
  for (const name of old.getAttributeNames()) {
    if (!next.hasAttribute(name) && name !== "open") old.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (old.getAttribute(name) !== value) setAttribute(old, name, value);
  }
  if ("options" in old && old.localName.includes("-")) { // A custom element renders its own children.
    old.options = Reflect.get(next, "options");
    return;
  }
  for (const name of HANDLERS) Reflect.set(old, name, Reflect.get(next, name));
  updateChildren(old, next);
  if (isField(old) && Reflect.get(old, "value") !== value) Reflect.set(old, "value", value);
}

/** @param {Node} [node] */
const keyOf = (node) => (node instanceof HTMLElement ? node.dataset.key : undefined);

/** @param {string} key @param {HTMLElement} element */
export function keyed(key, element) {
  element.dataset.key = key;
  return element;
}

/** A link to another object is another element, and must not inherit the focus. @param {Node} node */
const kindOf = (node) => (node instanceof HTMLAnchorElement ? `A ${node.hash.split("?")[0]}` : node.nodeName);

/**
 * Children are matched by position, or by `data-key`, so that the focus stays with its object when others come or go.
 * @param {Element} old @param {Element} next
 */
function updateChildren(old, next) {
  const wanted = [...next.childNodes];
  const keys = new Set(wanted.map(keyOf));
  for (const node of [...old.childNodes]) {
    if (keyOf(node) !== undefined && !keys.has(keyOf(node))) node.remove();
  }
  wanted.forEach((child, i) => {
    if (keyOf(child) !== undefined && keyOf(child) !== keyOf(old.childNodes[i])) {
      const known = [...old.childNodes].slice(i).find((node) => keyOf(node) === keyOf(child));
      old.insertBefore(known ?? child, old.childNodes[i] ?? null);
      if (!known) return;
    }
    const node = old.childNodes[i];
    if (!node) old.append(child);
    else if (kindOf(node) !== kindOf(child)) node.replaceWith(child);
    else if (node instanceof Element && child instanceof Element) updateElement(node, child);
    else if (node.nodeValue !== child.nodeValue) node.nodeValue = child.nodeValue;
  });
  [...old.childNodes].slice(wanted.length).forEach((node) => node.remove());
}

/** @param {string} id */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/**
 * Update an element's content in place, which preserves focus, selection and scroll positions.
 * @param {string} id
 * @param {Child[]} children
 */
export function show(id, ...children) {
  const root = byId(id);
  const focused = root.contains(document.activeElement) && document.activeElement;
  updateChildren(root, h("div", {}, children));
  // An element loses the focus when it moves. If it is gone or disabled, the keyboard continues from its container.
  if (focused instanceof HTMLElement) {
    (focused.isConnected && !focused.matches(":disabled") ? focused : root).focus({ preventScroll: true });
  }
}

/** Ask main.js to render the current view again. */
export const redraw = () => dispatchEvent(new Event("redraw"));
