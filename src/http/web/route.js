// The URL's fragment holds the view and its filters, as in #/topics?q=orders, so that every view can be linked.

import { redraw } from "./dom.js";

const TYPING_MS = 200;

/** @param {string} part */
function decode(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

export const currentPath = () => location.hash.slice(1).split("?")[0].split("/").filter(Boolean).map(decode);

/** @returns {Record<string, string | undefined>} */
export const currentQuery = () => Object.fromEntries(new URLSearchParams(location.hash.replace(/^[^?]*/, "")));

/**
 * @param {(string | number)[]} parts
 * @param {Query} query empty values are left out
 */
export function buildPath(parts, query = {}) {
  const pairs = Object.entries(query).filter(([, value]) => (value ?? "") !== "");
  const search = new URLSearchParams(pairs.map(([name, value]) => [name, String(value)])).toString();
  return parts.map(encodeURIComponent).join("/") + (search && `?${search.replaceAll("+", "%20")}`);
}

/** @param {(string | number)[]} parts @param {Query} [query] */
export const href = (parts, query) => `#/${buildPath(parts, query)}`;

/** The current view with a changed query. @param {Query} changes */
export const hrefWith = (changes) => href(currentPath(), { ...currentQuery(), ...changes });

let timer = 0;

/** Change a filter without a history entry, and return to the first page. @param {Query} changes */
export function setFilter(changes) {
  history.replaceState(null, "", hrefWith({ after: null, ...changes }));
  clearTimeout(timer);
  timer = setTimeout(redraw, TYPING_MS);
}
