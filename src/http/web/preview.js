// Show a simulation as before-and-after charts, and a trial run as its intents.

import { intentTable } from "./decisions.js";
import { h } from "./dom.js";
import { bytes, count, natural, plural, words } from "./format.js";
import { codeBlock, facts, muted, notice } from "./widgets.js";

const LABELS_MAX = 24;
const INTENTS_SHOWN = 100;

/** @typedef {{id: string, value: number, state?: string}} Bar */

/**
 * @param {string} title @param {Bar[]} bars
 * @param {{ids: string[], max: number, format: (n: number) => string}} axes shared by both charts of a pair
 */
function chart(title, bars, { ids, max, format }) {
  const byId = new Map(bars.map((item) => [item.id, item]));
  const values = bars.filter(({ state = "up" }) => state === "up").map((item) => item.value);
  const range = values.length ? `${format(Math.min(...values))} to ${format(Math.max(...values))} per member` : "none";
  const box = { viewBox: `0 0 ${ids.length} 100`, preserveAspectRatio: "none" };
  return h("figure", {},
    h("figcaption", {}, h("b", {}, title), muted(range)),
    h("svg", { ...box, role: "img", "aria-label": `${title}: ${range}` }, ids.map((id, i) => {
      const { value = 0, state } = byId.get(id) ?? {};
      const height = (100 * value) / max;
      return h("rect", { x: i + 0.12, width: 0.76, y: 100 - height, height, class: state === "down" && "down" },
        h("title", {}, `${id}: ${format(value)}${state ? `, ${state}` : ""}`));
    })),
    ids.length <= LABELS_MAX && h("div", { class: "axis" }, ids.map((id) => h("span", {}, id))));
}

/** @param {string} title @param {Bar[]} before @param {Bar[]} after @param {(n: number) => string} format */
function chartPair(title, before, after, format = count) {
  const all = [...before, ...after].filter((item) => item.value > 0 || item.state !== "cordoned");
  const ids = [...new Set(all.map((item) => item.id))].sort(natural);
  const axes = { ids, max: Math.max(...all.map((item) => item.value)), format };
  return axes.max > 0 &&
    h("div", { class: "charts" }, chart(`${title} before`, before, axes), chart(`${title} after`, after, axes));
}

/** @param {Api.Simulation} report */
function conclusion({ quorum, converged, passes, reason }) {
  if (!quorum) return notice("bad", "The servers would lose their quorum, so no policy could run.");
  if (converged) return notice("info", `Converged in pass ${count(passes)}: ${reason || "no reason given"}`);
  return notice("warn", `Partial result: stopped after pass ${count(passes)}. \`veena simulate\` has no time limit.`);
}

/** A report from an older command has no violations. @param {Api.Simulation} report */
function violations({ before: { violations: before = [] }, after: { violations: after = [] } }) {
  const goals = new Set([...after, ...before].map((v) => v.goal));
  return [...goals].map((goal) => {
    const [old, next] = [before, after].map((list) => list.find((v) => v.goal === goal));
    const counts = `${count(old?.partitions ?? 0)} → ${count(next?.partitions ?? 0)}`;
    return notice(next ? "warn" : "plain",
      `Partitions that break the rule ${goal}: ${counts}${next ? `, such as ${next.example}` : ""}`);
  });
}

/** @param {Api.Simulation} report */
const countMoves = (report) => report.move_count ?? report.moves.length;

/** @param {Api.Simulation & {topics: string[]}} group */
const workerMoves = (group) => `Workers of ${group.topics.join(", ")}: ${plural(countMoves(group), "move")}`;

/** Returns the effect of a change as lines of plain text, for a confirmation. @param {Api.Trial} trial */
export function effectLines({ simulation: report, warnings = [] }) {
  if (!report) return warnings;
  const amount = `${plural(countMoves(report), "move")}, ${plural(report.leader_changes, "leader change")}`;
  return [
    `Brokers: ${report.converged ? "" : "at least "}${amount}`,
    ...(report.workers ?? []).map(workerMoves),
    ...warnings.map((text) => `Warning: ${text}`),
  ];
}

/** @param {Api.Simulation} report */
export function simulationResult(report) {
  const { before, after, unsized_moves: unsized, move_count: moves = report.moves.length } = report;
  const listed = report.moves.slice(0, INTENTS_SHOWN);
  /** @param {"offline" | "under_replicated" | "site_violations"} key */
  const change = (key) => `${count(before[key])} → ${count(after[key])}`;
  /** @param {Api.Score} score @param {"replicas" | "leaders" | "bytes"} key */
  const bars = (score, key) => score.members.map((m) => ({ id: m.id, state: m.state, value: m[key] }));
  return [
    conclusion(report),
    Object.entries(report.refused).map(([code, n]) => notice("warn", `${plural(n, "intent")} refused: ${words(code)}`)),
    facts({
      Moves: count(moves),
      "Data to copy": !unsized ? bytes(report.bytes) : report.bytes ? `over ${bytes(report.bytes)}` : "not reported",
      "Leader changes": count(report.leader_changes), Offline: change("offline"),
      "Under-replicated": change("under_replicated"), "Rack violations": change("site_violations"),
    }),
    violations(report),
    chartPair("Replicas", bars(before, "replicas"), bars(after, "replicas")),
    chartPair("Leaders", bars(before, "leaders"), bars(after, "leaders")),
    chartPair("Data", bars(before, "bytes"), bars(after, "bytes"), bytes),
    moves > 0 && h("details", {}, h("summary", {}, plural(moves, "move")), intentTable(listed, moves - listed.length)),
    (report.workers ?? []).map((group) => [h("h3", {}, workerMoves(group)), conclusion(group), violations(group)]),
  ];
}

/** Compare the members that either placement uses. @param {Api.Trial[]} trials before and after */
function placementCharts(...trials) {
  const placed = trials.map(({ intents }) => intents.flatMap((intent) => intent.replicas ?? intent.to ?? []));
  const [before, after] = placed.map((ids) => {
    const totals = new Map(placed.flat().map((id) => [id, 0]));
    for (const id of ids) totals.set(id, (totals.get(id) ?? 0) + 1);
    return [...totals].map(([id, value]) => ({ id, value }));
  });
  return chartPair("New topic's replicas", before, after);
}

/** @param {Api.Trial} trial @param {Api.Trial} [active] the same placement by the active policy */
export function trialResult(trial, active) {
  const intents = [...trial.refused.map(({ intent, code }) => ({ ...intent, code })), ...trial.intents];
  return [
    notice("info", `Nothing was changed. Result: ${trial.reason || "no reason given"}`),
    active && placementCharts(active, trial),
    intentTable(intents.slice(0, INTENTS_SHOWN), intents.length - INTENTS_SHOWN),
    trial.logs.length > 0 && codeBlock(trial.logs.join("\n")),
  ];
}
