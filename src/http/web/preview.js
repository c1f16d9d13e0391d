// Show a simulation with the map before and after, and a trial run as its intents.

import { use, useSiteTag } from "./api.js";
import { intentTable } from "./decisions.js";
import { h } from "./dom.js";
import { bytes, count, plural, words } from "./format.js";
import { placementMaps, simulationMaps } from "./preview-map.js";
import { codeBlock, facts, loaded, notice, pairs } from "./widgets.js";

const INTENTS_SHOWN = 100;

/** @param {Api.Simulation} report */
function conclusion({ quorum, converged, passes, reason, summary }) {
  if (!quorum) return notice("bad", "The servers would lose their quorum, so no policy could run.");
  if (converged) return notice("info", `Converged in pass ${count(passes)}: ${summary || reason || "no reason given"}`);
  return notice("warn", `Partial result: stopped after pass ${count(passes)}. \`veena simulate\` has no time limit.`);
}

/** @param {Api.Simulation} report @param {string} noun */
function violations({ before: { violations: before = [] }, after: { violations: after = [] } }, noun) {
  const goals = new Set([...after, ...before].map((v) => v.goal));
  return [...goals].map((goal) => {
    const [old, next] = [before, after].map((list) => list.find((v) => v.goal === goal));
    const counts = `${count(old?.partitions ?? 0)} → ${count(next?.partitions ?? 0)}`;
    return notice(next ? "warn" : "plain",
      `${noun} that break the rule ${goal}: ${counts}${next ? `, such as ${next.example}` : ""}`);
  });
}

/** @param {{moves: Api.Intent[], move_count?: number}} report */
const countMoves = (report) => report.move_count ?? report.moves.length;

/** @param {Api.Simulation & {topics: string[]}} group */
const workerMoves = (group) => `Workers of ${group.topics.join(", ")}: ${plural(countMoves(group), "move")}` +
  (group.held ? `, and ${count(countMoves(group.held))} more when the rules allow` : "");

/** @param {Api.HeldMoves} held */
const heldLine = (held) => `When the rules allow: ${held.converged ? "" : "at least "}` +
  `${plural(countMoves(held), "move")}, ${plural(held.leader_changes, "leader change")}`;

/** @param {Api.HeldMoves} held */
function heldMoves(held) {
  const listed = held.moves.slice(0, INTENTS_SHOWN);
  return h("details", {}, h("summary", {}, heldLine(held)), intentTable(listed, countMoves(held) - listed.length));
}

/** Returns the effect of a change in a few lines, for a confirmation. @param {Api.Simulation} report */
export function effectLines(report) {
  const amount = `${plural(countMoves(report), "move")}, ${plural(report.leader_changes, "leader change")}`;
  const hasOnlyShards = report.after.members.every((m) => m.replicas === 0) && report.workers;
  return [...hasOnlyShards ? [] : [`Brokers: ${report.converged ? "" : "at least "}${amount}`],
    ...report.held ? [heldLine(report.held)] : [], ...(report.workers ?? []).map(workerMoves)];
}

/** Returns a line for each distinct way in which members would be treated. @param {Api.FaultTrial} trial */
export function faultLines({ members, untried }) {
  /** @type {Map<string, string[]>} */
  const groups = new Map();
  for (const { member, silent, slow, crashed, stopped } of members) {
    const text = `If silent: ${silent}. If slow: ${slow}. If it crashes and restarts: ${crashed}. ` +
      `If it stops cleanly: ${stopped}.`;
    groups.set(text, [...groups.get(text) ?? [], member]);
  }
  const lines = [...groups].map(([text, ids]) => `Verdicts on ${ids.join(", ")}. ${text}`);
  return untried ? [...lines, `Not tried: ${plural(untried, "more combination")} of tags and labels`] : lines;
}

/** @param {Api.Simulation} report */
export function simulationResult(report) {
  const { before, after, unsized_moves: unsized, move_count: moves = report.moves.length } = report;
  const listed = report.moves.slice(0, INTENTS_SHOWN);
  /** @param {"offline" | "under_replicated" | "site_violations"} key */
  const change = (key) => `${count(before[key])} → ${count(after[key])}`;
  const siteTag = useSiteTag();
  return [
    conclusion(report),
    Object.entries(report.refused).map(([code, n]) => notice("warn", `${plural(n, "intent")} refused: ${words(code)}`)),
    facts({
      Moves: count(moves),
      "Data to copy": !unsized ? bytes(report.bytes) : report.bytes ? `over ${bytes(report.bytes)}` : "not reported",
      "Leader changes": count(report.leader_changes), Offline: change("offline"),
      "Under-replicated": change("under_replicated"), "Rack violations": change("site_violations"),
    }),
    report.added_tags && h("div", { class: "stacked" },
      facts(Object.fromEntries(Object.entries(report.added_tags).map(([id, tags]) => [id, pairs(tags)])))),
    violations(report, "Partitions"),
    simulationMaps(report, "broker", siteTag),
    moves > 0 && h("details", {}, h("summary", {}, plural(moves, "move")), intentTable(listed, moves - listed.length)),
    report.held && heldMoves(report.held),
    (report.workers ?? []).map((group) => [
      h("h3", {}, workerMoves(group)), conclusion(group), violations(group, "Shards"),
      simulationMaps(group, "worker", siteTag),
    ]),
  ];
}

/** A policy that decides on a request may return a text with either verdict. @param {Api.Trial} trial */
const verdict = ({ refused, reason }) => (refused.length
  ? notice("warn", `It would be refused: ${reason || "no reason given"}`) : notice("info", "It would be accepted."));

/** @param {string} subject @param {Api.Trial} trial @param {Api.Trial} [active] the same placement by the active policy */
export function trialResult(subject, trial, active) {
  const intents = [...trial.refused.map(({ intent, code }) => ({ ...intent, code })), ...trial.intents];
  const logs = trial.logs.length > 0 && codeBlock(trial.logs.join("\n"));
  if (subject === "request" || subject === "new") return [verdict(trial), logs];
  return [
    notice("info", `Nothing was changed. Result: ${trial.summary || trial.reason || "no reason given"}`),
    active && loaded(use(["map"]), "the map", (map) => placementMaps([active, trial], map)),
    intentTable(intents.slice(0, INTENTS_SHOWN), intents.length - INTENTS_SHOWN),
    logs,
  ];
}
