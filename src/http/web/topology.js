// Draw sites, their members and the replicas on each. The live map and a policy's preview both use this.
//
// The detail follows the size of the cluster: a cell for each replica, else a bar for each member, else a tile.
// Every state has a symbol as well as a colour.

import { h } from "./dom.js";
import { count, figure, natural, plural, words } from "./format.js";
import { badge, conditionBadge, inline, LEVEL_TONES, link, muted } from "./widgets.js";

const ROWS_MAX = 60; // With more members, each is a tile.
const CELLS_PER_LINE = 5; // The fullest member has about this many on a line, unless it would need too many lines.
const LINES_MAX = 3;

/**
 * @typedef {object} Cell one replica
 * @property {Api.ReplicaState} state
 * @property {boolean} leads
 * @property {string} [name] such as "orders/3"
 * @property {string} [note]
 * @property {string} [shardState] in place of a replica's role and state
 * @property {string} [url]
 * @property {number} [load]
 * @property {boolean} [chosen] whether it belongs to the chosen topic
 */
/** @typedef {Api.MapMember & {url?: string, load?: number, cells?: Cell[]}} Node */
/**
 * @typedef {object} Options
 * @property {string} siteTag
 * @property {string} metric what `load` measures
 * @property {string} [topic] the chosen topic
 * @property {string[]} [fullSites] those that lack the space to take their replicas
 * @property {Node[]} [scaleOf] the members that set the scale, so that two maps can share one
 */
/** @typedef {Options & {maxLoad: number, maxCellLoad: number, lines: number, usualLoad: number}} Scale */

/** @type {Record<Api.ReplicaState, {symbol: string, text: string}>} */
const REPLICA_STATES = {
  in_sync: { symbol: "", text: "in sync" },
  behind: { symbol: "!", text: "not in sync" },
  down: { symbol: "×", text: "down" },
  arriving: { symbol: "↓", text: "moving in" },
  leaving: { symbol: "↑", text: "moving out" },
};

/** @template T @param {T[]} items @param {(item: T) => number} value */
const sum = (items, value) => items.reduce((total, item) => total + value(item), 0);

/** @param {string} metric @param {number} [load] */
function describeLoad(metric, load) {
  if (metric === "replicas" || load === undefined) return "";
  return metric === "bytes" ? figure(metric, load) : `${words(metric)} ${figure(metric, load)}`;
}

/** @param {(string | false | undefined | 0)[]} parts */
const joined = (...parts) => parts.filter(Boolean).join(" · ");

/** @param {Node} node @param {Options} options */
function describeHoldings({ kind, replicas, leaders, load }, { metric }) {
  if (kind === "worker") return joined(plural(replicas, "shard"), describeLoad(metric, load));
  return joined(plural(replicas, "replica"), plural(leaders, "leader"), describeLoad(metric, load));
}

/**
 * Brokers and workers carry different things, so each kind has its own scale.
 * @param {Node[]} nodes @param {Options} options @returns {Scale}
 */
function makeScale(nodes, options) {
  const reported = nodes.flatMap((node) => node.cells ?? []).filter((cell) => cell.load);
  // A replica without a report is drawn at the average size.
  const usualLoad = reported.length ? sum(reported, (cell) => cell.load ?? 0) / reported.length : 1;
  const mostCells = Math.max(0, ...nodes.map((node) => node.cells?.length ?? 0));
  return {
    ...options,
    usualLoad,
    maxLoad: Math.max(0, ...nodes.map((node) => node.load ?? 0)) || 1,
    maxCellLoad: Math.max(0, ...nodes.map((node) => sum(node.cells ?? [], (cell) => cell.load ?? usualLoad))) || 1,
    lines: Math.min(LINES_MAX, Math.max(mostCells, 2) / CELLS_PER_LINE),
  };
}

// ---- members ----

/** @param {Cell} cell @param {Scale} scale */
function drawCell(cell, scale) {
  const { symbol, text } = REPLICA_STATES[cell.state];
  const share = Math.min(1, ((cell.load ?? scale.usualLoad) / scale.maxCellLoad) * scale.lines);
  const role = cell.shardState ?? joined(cell.leads && "leader", text);
  const title = joined(cell.name, role, describeLoad(scale.metric, cell.load), cell.note);
  const classes = ["cell", cell.state, cell.leads && "leads", scale.topic && (cell.chosen ? "chosen" : "faded")];
  const letters = cell.name ? cell.name.length + (symbol ? 3 : 1) : 0; // with the symbol and the padding
  return h(cell.url ? "a" : "span", {
    class: classes.filter(Boolean).join(" "), style: `--share: ${share.toFixed(4)}; --letters: ${letters};`,
    href: cell.url, title, "aria-label": cell.url && title, "data-key": cell.name,
  }, symbol && h("b", {}, symbol), cell.name && drawName(cell.name));
}

/** Only the topic is shortened, so that the partition's number stays visible. @param {string} name */
function drawName(name) {
  const slash = name.lastIndexOf("/");
  return h("span", { class: "cell-name" }, h("span", {}, name.slice(0, slash)), name.slice(slash));
}

/** The size of a bar or a tile, and the part of it that is leaders. @param {Node} node @param {Scale} scale */
function fillStyle({ load = 0, leaders, replicas }, scale) {
  return `--share: ${(load / scale.maxLoad).toFixed(3)}; --leaders: ${(leaders / (replicas || 1)).toFixed(3)};`;
}

/** @param {Node} node @param {Scale} scale */
function drawRow(node, scale) {
  const { id, kind, condition, arriving, leaving, chosen, cells = [] } = node;
  const isSummary = cells.length < node.replicas;
  const named = cells.filter((cell) => cell.name).length;
  return h("li", { class: `node ${LEVEL_TONES[condition.level]}`, "data-member": id, "data-key": id },
    h("div", { class: "node-head" },
      inline(h("b", {}, node.url ? link(node.url, id) : id), kind !== "broker" && muted(kind),
        condition.level !== "ok" && conditionBadge(condition),
        isSummary && Boolean(arriving) && badge("info", `↓ ${count(arriving)}`),
        isSummary && Boolean(leaving) && badge("info", `↑ ${count(leaving)}`),
        isSummary && Boolean(chosen) && badge("plain", `${count(chosen)} of ${scale.topic}`)),
      muted(describeHoldings(node, scale))),
    isSummary && h("div", { class: "load", style: fillStyle(node, scale) }),
    cells.length > 0 && h("div", { class: "cells", style: `--named: ${named || 1};` },
      cells.map((cell) => drawCell(cell, scale))));
}

/** @param {Node} node */
function tileSymbol({ condition, arriving, leaving, load }) {
  if (condition.level === "error") return "×";
  if (condition.level === "warning") return "!";
  if (arriving) return "↓";
  if (leaving) return "↑";
  if (condition.level === "info") return "i";
  return load === undefined ? "?" : "";
}

/** @param {Node} node @param {Scale} scale */
function drawTile(node, scale) {
  const { id, condition, arriving, leaving, chosen } = node;
  const title = joined(id, words(condition.state), condition.cause, describeHoldings(node, scale),
    arriving && `${count(arriving)} moving in`, leaving && `${count(leaving)} moving out`,
    chosen && `${count(chosen)} of ${scale.topic}`);
  const tone = condition.level === "ok" && (arriving || leaving) ? "info" : LEVEL_TONES[condition.level];
  const classes = ["member-tile", tone, node.kind, scale.topic && (chosen ? "chosen" : "faded")];
  return h(node.url ? "a" : "span", {
    class: classes.filter(Boolean).join(" "), style: fillStyle(node, scale), href: node.url, title,
    "aria-label": node.url && title, "data-member": id, "data-key": id,
  }, tileSymbol(node));
}

// ---- sites ----

/** @param {Node} node */
const isWorker = (node) => node.kind === "worker";

/** @param {string} title @param {Node[]} nodes @param {boolean} isFull @param {Child} body */
function drawSite(title, nodes, isFull, body) {
  const down = nodes.filter((node) => node.condition.level === "error").length;
  const kinds = ["broker", "server", "worker"].map((kind) => {
    const members = nodes.filter((node) => node.kind === kind).length;
    return members > 0 && plural(members, kind);
  });
  return h("section", { class: "site", "data-key": title },
    h("div", { class: "site-head" },
      inline(h("h2", {}, title), down > 0 && badge("bad", `${count(down)} down`), isFull && badge("warn", "full")),
      muted(joined(...kinds))),
    body);
}

/** @param {Node[]} nodes */
const needsTiles = (nodes) => nodes.length > ROWS_MAX;

/** @param {Node[]} nodes @param {Options} options */
export function topology(nodes, options) {
  const all = options.scaleOf ?? nodes;
  const [brokers, workers] = [false, true].map((wanted) =>
    makeScale(all.filter((node) => isWorker(node) === wanted), options));
  const asTiles = needsTiles([...new Map(all.map((node) => [node.id, node])).values()]);
  /** @param {Node} node */
  const draw = (node) => (asTiles ? drawTile : drawRow)(node, isWorker(node) ? workers : brokers);

  // The order ignores the state, so that a member keeps its place when it fails.
  const sorted = [...nodes].sort((a, b) => Number(isWorker(a)) - Number(isWorker(b)) || natural(a.id, b.id));
  const sites = [...new Set(nodes.map((node) => node.site))].sort((a, b) => Number(!a) - Number(!b) || natural(a, b));
  return h("div", { class: asTiles ? "sites tiled" : "sites" }, sites.map((site) => {
    const members = sorted.filter((node) => node.site === site);
    const untagged = sites.length > 1 ? `No ${options.siteTag}` : "All members";
    const title = site ? `${options.siteTag} ${site}` : untagged;
    const isFull = options.fullSites?.includes(site) ?? false;
    return drawSite(title, members, isFull, h(asTiles ? "div" : "ul", { class: "nodes" }, members.map(draw)));
  }));
}

/** @param {Node[]} nodes @param {string} metric */
export function legend(nodes, metric) {
  /** @param {string} classes @param {string} symbol @param {string} text */
  const item = (classes, symbol, text) => inline(h("span", { class: classes }, h("b", {}, symbol)), text);
  if (needsTiles(nodes)) {
    return h("p", { class: "legend" }, item("member-tile good", "", `member, filled by ${metric}`),
      nodes.some(isWorker) && item("member-tile good worker", "", "worker"),
      item("member-tile bad", "×", "down"), item("member-tile warn", "!", "fault"),
      item("member-tile info", "↓", "moving in"), item("member-tile info", "↑", "moving out"),
      item("member-tile info", "i", "gets no new partitions"),
      nodes.some((node) => node.load === undefined) && item("member-tile plain", "?", "no report"));
  }
  const hasStarting = nodes.some(({ cells }) => cells?.some((cell) => cell.shardState === "starting"));
  const hasBrokers = !nodes.every(isWorker);
  const states = Object.entries(REPLICA_STATES).filter(([state]) => hasBrokers || state !== "behind");
  return h("p", { class: "legend" }, item("cell in_sync leads", "", hasBrokers ? "leader" : "shard"),
    hasBrokers && item("cell in_sync", "", "follower"),
    states.map(([state, { symbol, text }]) => symbol && item(`cell ${state}`, symbol, text)),
    hasStarting && item("cell arriving leads", "↓", "shard starting"));
}
