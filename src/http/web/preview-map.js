// Draw the map before and after a simulated change.

import { h } from "./dom.js";
import { count } from "./format.js";
import { legend, topology } from "./topology.js";
import { muted } from "./widgets.js";

const CELLS_MAX = 1500; // With more replicas, each member is a bar.

/** @typedef {import("./topology.js").Node} Node */
/** @typedef {import("./topology.js").Cell} Cell */

/** @type {Record<string, Api.Condition["level"]>} */
const LEVELS = { up: "ok", down: "error" };

/** @param {Node[]} nodes */
function describeSpread(nodes) {
  const counts = nodes.filter((node) => node.condition.level === "ok").map((node) => node.replicas);
  return counts.length > 0 && `${count(Math.min(...counts))} to ${count(Math.max(...counts))} per member`;
}

/** @param {string} subject @param {Node[]} before @param {Node[]} after @param {string} metric @param {string} siteTag */
function mapPair(subject, before, after, metric, siteTag) {
  const options = { siteTag, metric, scaleOf: [...before, ...after] };
  /** @param {string} title @param {Node[]} nodes */
  const figure = (title, nodes) => h("figure", {},
    h("figcaption", {}, h("b", {}, `${subject} ${title}`), muted(describeSpread(nodes))), topology(nodes, options));
  return after.length > 0 && h("div", { class: "maps" }, figure("before", before), figure("after", after),
    legend(after, metric));
}

/**
 * A report counts each member's replicas, and names only those that move.
 * @param {Api.MemberScore} member @param {Api.Intent[]} moves its own @param {Api.ReplicaState} state of those
 * @param {number} load of the whole member
 * @returns {Cell[]}
 */
function cellsOf({ replicas, leaders, state: memberState }, moves, state, load) {
  return Array.from({ length: replicas }, (_, i) => {
    const move = moves[replicas - 1 - i];
    if (!move) return { state: memberState === "down" ? "down" : "in_sync", leads: i < leaders, load: load / replicas };
    return { state, leads: false, load: load / replicas, name: `${move.topic}/${move.partition}`, note: move.reason };
  });
}

/** @param {Api.Simulation} report @param {"broker" | "worker"} kind @param {string} siteTag */
export function simulationMaps({ before, after, moves }, kind, siteTag) {
  const scores = [...before.members, ...after.members];
  // A server that takes no partitions would only crowd the map.
  const drawn = new Set(scores.filter((m) => m.replicas > 0 || m.state !== "cordoned").map((m) => m.id));
  const metric = scores.some((m) => m.bytes > 0) ? "bytes" : "replicas";
  const hasCells = before.members.reduce((total, m) => total + m.replicas, 0) <= CELLS_MAX;

  /** @param {Api.Score} score @param {"from" | "to"} end @param {"leaving" | "arriving"} state @returns {Node[]} */
  const nodesOf = (score, end, state) => score.members.filter((m) => drawn.has(m.id)).map((m) => {
    const own = moves.filter((move) => move[end] === m.id);
    return {
      id: m.id, kind, site: m.site ?? "", leaders: m.leaders, replicas: m.replicas, load: m[metric], [state]: own.length,
      condition: { state: m.state, level: LEVELS[m.state] ?? "info" },
      cells: hasCells ? cellsOf(m, own, state, m[metric]) : [],
    };
  });
  return mapPair(kind === "worker" ? "Shards" : "Replicas", nodesOf(before, "from", "leaving"),
    nodesOf(after, "to", "arriving"), metric, siteTag);
}

/** @param {Api.Intent} intent */
const holdersOf = ({ replicas, to }) => replicas ?? (to ? [to] : []);

/**
 * Compare two placements of a new topic, on the members that either uses.
 * @param {Api.Trial[]} trials @param {Api.ClusterMap} map
 */
export function placementMaps(trials, map) {
  const used = new Set(trials.flatMap(({ intents }) => intents.flatMap(holdersOf)));
  const [before, after] = trials.map(({ intents }) => map.members.filter((m) => used.has(m.id)).map((m) => {
    /** @type {Cell[]} */
    const cells = intents.filter((intent) => holdersOf(intent).includes(m.id)).map((intent) =>
      ({ state: "in_sync", leads: holdersOf(intent)[0] === m.id, name: `${intent.topic ?? ""}/${intent.partition}` }));
    const leaders = cells.filter((cell) => cell.leads).length;
    return { ...m, cells, leaders, replicas: cells.length, load: cells.length, arriving: 0, leaving: 0 };
  }));
  return mapPair("New topic's replicas", before, after, "replicas", map.site_tag);
}
