// Drains and moves with their progress, which only the leader knows.

import { abortAllMoves, abortMove, drain, pause } from "./actions.js";
import { use, usePage, useStatus, useSummary } from "./api.js";
import { actionButton } from "./dialog.js";
import { h } from "./dom.js";
import { bytes, count, natural, percent, plural, words } from "./format.js";
import { currentQuery } from "./route.js";
import {
  badge, bar, card, empty, facts, heading, inline, loaded, memberLink, muted, notice, pager, partitionLink, prose,
  table,
} from "./widgets.js";

const IDLE_SHOWN_S = 10;

/** @param {Api.Move["progress"]} p */
function copyBar(p) {
  if (!p) return muted("No progress report");
  // A target that knows no total reports what it has copied as the total. A leader before 0.8.0 sends no remainder.
  const hasSize = p.total_bytes > (p.remaining_bytes === undefined ? p.copied_bytes : 0);
  const [copied, total] = hasSize ? [p.copied_bytes, p.total_bytes] : [p.copied_records ?? 0, p.total_records];
  if (!total) return p.copied_bytes ? `${p.phase}, ${bytes(p.copied_bytes)} of an unknown total` : p.phase;
  const size = hasSize ? bytes(total) : plural(total, "record");
  return bar(copied, total, `${p.phase}, ${percent(Math.min(copied / total, 1))} of ${size}`);
}

/** @param {Api.Move} move */
function moveProgress({ progress, blocked, way_out: advice = "", idle_s: idle = 0, warming_s: warming }) {
  if (warming !== undefined && !blocked) return `Warming up for ${warming}s`;
  const obstacle = blocked && inline(badge("bad", words(blocked)), h("span", {}, prose(advice)));
  if (blocked === "losing") return [copyBar(progress), h("p", { class: "obstacle" }, obstacle)];
  return obstacle || inline(copyBar(progress), idle >= IDLE_SHOWN_S && badge("warn", `no progress for ${idle}s`));
}

/** All moves to one broker share its limit. @param {Api.Move} move */
const rateLimit = ({ to, max_copy_rate: rate = 0 }) =>
  rate > 0 && h("p", { class: "muted" }, `Copies to ${to} are limited to ${bytes(rate)}/s`);

/** @param {Api.Move[]} rows */
const moveTable = (rows) => table(rows, [
  { title: "Partition", style: "name", cell: partitionLink },
  { title: "From", style: "wide", cell: (move) => (move.kind === "add" ? muted("new replica") : memberLink(move.from)) },
  { title: "To", style: "wide", cell: (move) => memberLink(move.to) },
  { title: "Cause", style: "wide", cell: (move) => (move.cause ? words(move.cause) : muted("unknown")) },
  { title: "Progress", style: "text progress", cell: (move) => [moveProgress(move), rateLimit(move)] },
  { title: "", style: "action", cell: (move) => actionButton(abortMove(move)) },
], "No moves in flight", (move) => `${move.topic}/${move.partition} ${move.to}`);

/** @param {number} moves @param {number} size 0 if brokers report none */
const backlog = (moves, size) => (size ? `${count(moves)} (${bytes(size)})` : count(moves));

/** @param {number} [seconds] */
function timeLeft(seconds) {
  if (seconds === undefined) return muted("Unknown");
  if (seconds === 0) return undefined;
  if (seconds < 100) return `About ${plural(seconds, "second")}`;
  if (seconds < 6000) return `About ${plural(Math.round(seconds / 60), "minute")}`;
  return `About ${plural(Math.round(seconds / 3600), "hour")}`;
}

/** @param {Api.Queue} queue */
function queueFacts(queue) {
  if (queue.unknown) return empty(`Unknown: ${queue.message}`);
  return [
    facts({
      "Waiting repairs": backlog(queue.repairs, queue.repair_bytes),
      "Waiting drain moves": backlog(queue.drains, queue.drain_bytes),
      "Time left": timeLeft(queue.time_left_s),
    }),
    queue.rules.map(({ cause, message }) =>
      notice(cause === "repair" || cause === "drain" ? "warn" : "info", `Held: ${message}`)),
  ];
}

/** @param {Api.Member} m */
export function drainProgress({ drain: d, kind, replicas, decommission_blocked: blocked }) {
  const [total, left] = [d?.replicas_total ?? replicas, d?.replicas_left ?? replicas];
  const data = d?.bytes_left === undefined ? "" : `, ${bytes(d.bytes_left)} left`;
  const noun = kind === "worker" ? "shard" : "replica";
  return bar(total - left, total, `${count(total - left)} of ${plural(total, noun)} moved${data}`,
    blocked?.length ? "bad" : "plain");
}

/** @param {Api.Member[]} members */
const drainTable = (members) => table(members.filter((m) => m.draining).sort((a, b) => natural(a.id, b.id)), [
  { title: "Member", style: "name", cell: (m) => memberLink(m.id) },
  { title: "Progress", style: "text progress", cell: (m) => [drainProgress(m), m.decommission_blocked?.map((b) =>
    h("p", { class: "obstacle" }, badge("bad", "blocked"), " ", prose(b.message)))] },
  { title: "Moves", style: "number wide", cell: (m) => count(m.outbound_moves) },
  { title: "", style: "action", cell: (m) => actionButton(drain(m)) },
], "No member is draining", (m) => m.id);

export function movesView() {
  /** @type {import("./api.js").Page<Api.Move>} */
  const moves = usePage(["cluster", "moves"], { detail: true, page_token: currentQuery().after }, { leader: "preferred" });
  /** @type {import("./api.js").Resource<{members: Api.Member[]}>} */
  const members = use(["cluster", "members"], {}, { leader: "preferred" });
  const totals = useSummary().data;
  const paused = useStatus().data?.paused;
  const brake = paused?.find(({ kind }) => kind === "rebalance");
  const queue = moves.data?.body.queue;
  return [
    heading("Moves", actionButton(paused && pause("rebalance", Boolean(brake))),
      actionButton(Boolean(moves.data?.rows.length) && abortAllMoves)),
    brake && notice("info", `${brake.author} paused the rebalance: ${brake.reason}`),
    queue && card("Queue", queueFacts(queue)),
    card("Drains", loaded(members, "the drains", (data) => drainTable(data.members))),
    card("Moves", loaded(moves, "the moves", ({ rows, next }) => [moveTable(rows), pager(next)]),
      totals && muted(`${count(totals.moving + totals.copying)} in flight`)),
  ];
}
