// The building blocks that the views share.

import { mayOpen } from "./access.js";
import { h } from "./dom.js";
import { ago, count, natural, UNKNOWN, words } from "./format.js";
import { currentQuery, href, hrefWith, setFilter } from "./route.js";

/** Only the text, for a user who may not open the view. @param {string} url @param {Child} text */
export const link = (url, text) => (mayOpen(url) ? h("a", { href: url }, text) : h("span", {}, text));

/** @param {string} [id] */
export const memberLink = (id) => (id ? link(href(["members", id]), id) : UNKNOWN);

/** @param {string} name */
export const topicLink = (name) => link(href(["topics", name]), name);

/** @param {{topic?: string, partition?: number}} row */
export const partitionLink = ({ topic = "", partition = 0 }) =>
  link(href(["topics", topic, partition]), `${topic}/${partition}`);

/** @param {Tone} tone @param {Child} text */
export const badge = (tone, text) => h("span", { class: `badge ${tone}` }, text);

/** @type {Record<Api.Condition["level"], Tone>} */
export const LEVEL_TONES = { ok: "good", info: "info", warning: "warn", error: "bad" };

/** @type {Record<string, Tone>} of the cluster's status, a reason's severity and a server's state */
export const HEALTH_TONES = {
  healthy: "good", degraded: "warn", critical: "bad", notice: "info", behind: "warn", down: "bad", unknown: "plain",
};

/** @param {Api.Member} member */
export const isDown = (member) => member.condition?.state === "down";

/** During an upgrade, a leader of the last release sends no condition. @param {Api.Condition} [condition] */
export const conditionBadge = (condition) => (condition
  ? h("span", { class: `badge ${LEVEL_TONES[condition.level]}`, title: condition.cause }, words(condition.state))
  : badge("plain", "unknown"));

/** @param {Child[]} items */
export const inline = (...items) => h("span", { class: "inline" }, items);

/** @param {Child[]} text */
export const muted = (...text) => h("span", { class: "muted" }, text);

/** Set the `quoted` parts of a message as code. @param {string} text */
export const prose = (text) => text.split(/`([^`]+)`/).map((part, i) => (i % 2 ? h("code", {}, part) : part));

/** @param {Tone} tone @param {string} text */
export const notice = (tone, text) => h("p", { class: `notice ${tone}` }, prose(text));

/** @param {string} text */
export const empty = (text) => h("p", { class: "empty" }, prose(text));

/** @param {Child} text */
export const codeBlock = (text) => h("pre", { tabindex: 0 }, text);

/** @param {number} [seconds] Unix time */
export const time = (seconds) =>
  seconds ? h("time", { title: new Date(seconds * 1000).toString() }, ago(Date.now() - seconds * 1000)) : UNKNOWN;

/** @param {Record<string, unknown>} map */
export function pairs(map = {}) {
  const items = Object.entries(map).sort(([a], [b]) => natural(a, b)).map(([key, value]) =>
    h("code", {}, `${key}=${typeof value === "string" ? value : JSON.stringify(value)}`));
  return items.length ? inline(items) : muted("none");
}

/** @param {number} value @param {number} max @param {string} text @param {Tone} tone */
export const bar = (value, max, text = count(value), tone = "plain") =>
  h("span", { class: "bar" }, h("progress", { class: tone, max: max || 1, value, "aria-hidden": "true" }),
    h("span", {}, text));

/** @param {Child} title @param {Child[]} extras */
export const heading = (title, ...extras) => h("div", { class: "heading" }, h("h1", {}, title), extras);

/** @param {Child} title @param {Child} body @param {Child} [aside] */
export const card = (title, body, aside) =>
  h("section", { class: "card" }, title && h("div", { class: "card-head" }, h("h2", {}, title), aside), body);

/** Absent values are left out. @param {Record<string, Child>} values */
export const facts = (values) =>
  h("dl", { class: "facts" }, Object.entries(values).map(([name, value]) =>
    (value || value === 0) && h("div", {}, h("dt", {}, name), h("dd", {}, value))));

/** @param {string} text @param {() => unknown} onclick @param {Query} [attributes] */
export const button = (text, onclick, attributes) => h("button", { type: "button", onclick, ...attributes }, text);

/** A text field for one query parameter of the view. @param {string} name @param {string} label */
export const searchBox = (name, label) =>
  h("input", {
    type: "search", placeholder: label, "aria-label": label, autocomplete: "off", spellcheck: "false", maxlength: 255,
    value: currentQuery()[name] ?? "", oninput: ({ target }) => setFilter({ [name]: target.value }),
  });

/**
 * A drop-down for one query parameter of the view.
 * @param {string} name @param {string} label @param {string} value
 * @param {string[][]} options each a value and, if it differs, its text
 */
export const selector = (name, label, value, options) =>
  h("label", { class: "inline" }, muted(label),
    h("select", { value, onchange: ({ target }) => setFilter({ [name]: target.value }) },
      options.map(([option, text]) => h("option", { value: option }, text ?? option))));

/** @param {string} name of the query parameter @param {string} active @param {Record<string, string>} labels */
export const tabs = (name, active, labels) =>
  h("nav", { class: "tabs", "aria-label": "Sections" }, Object.entries(labels).map(([value, label]) =>
    h("a", { href: hrefWith({ [name]: value, after: null }), "aria-current": value === active && "page" }, label)));

/** @param {string | number | false | undefined} next the next page's token @param {string} name its query parameter */
export function pager(next, name = "after") {
  const paged = currentQuery()[name];
  return Boolean(paged || next) && h("nav", { class: "pager", "aria-label": "Pages" },
    paged && link(hrefWith({ [name]: null }), "First page"), next && link(hrefWith({ [name]: next }), "Next page"));
}

/**
 * Explain why a resource is missing or outdated.
 * @param {import("./api.js").Resource<unknown>} resource
 * @param {string} what
 * @param {string} grant that the resource needs
 */
export function failure({ data, error, at = 0 }, what, grant = "the `observe` grant") {
  if (!error) return null;
  if (error.status === 403) return notice("plain", `You need ${grant} to see ${what}. Ask an administrator.`);
  if (data === undefined) return notice(error.status === 404 ? "plain" : "warn", `Cannot show ${what}: ${error.message}.`);
  return notice("warn", `Stale: ${what} as of ${ago(Date.now() - at)}; ${error.message}.`);
}

/**
 * Render a resource only once it has data, so that a failed request never looks like an empty result.
 * @template T
 * @param {import("./api.js").Resource<T>} resource
 * @param {string} what
 * @param {(data: T) => Child} render
 * @param {string} [grant]
 */
export function loaded(resource, what, render, grant) {
  const { data, error, isOld, at = 0 } = resource;
  const loading = data === undefined && !error;
  return h("div", { "aria-busy": loading && "true", class: Boolean(error || isOld) && "stale" },
    failure(resource, what, grant), data === undefined ? loading && empty("Loading…") : render(data),
    isOld && !error && h("p", { class: "age muted" }, `As of ${ago(Date.now() - at)}`));
}

// ---- tables ----

/**
 * @template T
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: T) => Child} cell
 * @property {(row: T) => string | number | undefined} [sort] makes the column sortable
 * @property {string} [style] "number" aligns right, "text" wraps, and "wide" goes below the row on a narrow screen
 */

/**
 * Sort by the column that the URL names. Unknown values come last in both directions.
 * @template T
 * @param {Column<T>[]} columns @param {T[]} rows
 */
export function sortRows(columns, rows) {
  const { sort, desc } = currentQuery();
  const key = columns.find((column) => column.title === sort)?.sort;
  if (!key) return rows;
  return [...rows].sort((a, b) => {
    const [x, y] = [key(a), key(b)];
    if (x === undefined || y === undefined) return Number(x === undefined) - Number(y === undefined);
    return (typeof x === "string" ? natural(x, String(y)) : x - Number(y)) * (desc ? -1 : 1);
  });
}

/** @param {Column<any>} column */
function columnHeading({ title, sort, style }) {
  const query = currentQuery();
  const order = sort && query.sort === title && (query.desc ? "descending" : "ascending");
  return h("th", { scope: "col", class: style, "aria-sort": order },
    sort ? button(title, () => setFilter({ sort: title, desc: order === "ascending" ? 1 : null })) : title);
}

/**
 * @template T
 * @param {T[]} rows @param {Column<T>[]} columns @param {string} whenEmpty
 * @param {(row: T) => string} [keyOf] identifies a row; by default, its first cell does
 */
export function table(rows, columns, whenEmpty = "None", keyOf = undefined) {
  if (!rows.length) return empty(whenEmpty);
  return h("div", { class: "scroll" }, h("table", {},
    h("thead", {}, h("tr", {}, columns.map(columnHeading))),
    h("tbody", {}, rows.map((row) => {
      const cells = columns.map(({ title, cell, style }) => h("td", { class: style, "data-title": title }, cell(row)));
      return h("tr", { "data-key": keyOf?.(row) ?? cells[0].textContent }, cells);
    }))));
}

const REPORT_FRESH_S = 60;

/**
 * A load report is kept for minutes after its member has stopped reporting, so an old figure shows its age.
 * @param {Api.Stats | undefined} stats @param {Child} figure
 */
export function reported(stats, figure) {
  const age = stats?.age_s ?? 0;
  return age > REPORT_FRESH_S ? inline(figure, muted(ago(age * 1000))) : figure;
}
