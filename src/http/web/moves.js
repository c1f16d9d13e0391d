// Moves of unreplicated partitions, and new replicas that are catching up. Only the leader knows their progress.

import { usePage, useStatus, useSummary } from "./api.js";
import { bytes, count, percent, words } from "./format.js";
import { isKnownDown } from "./partitions.js";
import { currentQuery } from "./route.js";
import {
  badge, bar, card, heading, inline, loaded, memberLink, muted, notice, pager, partitionLink, table,
} from "./widgets.js";

/** @param {Api.Move} move */
function moveProgress({ progress: p, blocked, way_out: advice }) {
  if (blocked) return inline(badge("bad", words(blocked)), advice);
  if (!p) return muted("No progress report");
  if (!p.total_bytes) return p.phase;
  const done = p.copied_bytes / p.total_bytes;
  return bar(done, 1, `${p.phase}, ${percent(done)} of ${bytes(p.total_bytes)}`);
}

/** @param {Api.Assignment} a @param {Api.Replica} replica */
function replicaProgress(a, { id, leo }) {
  const end = a.replicas?.find((replica) => replica.id === a.owner_id)?.leo;
  if (isKnownDown(id)) return badge("bad", "target down");
  if (!a.owner_id) return badge("bad", "no leader");
  if (leo === undefined || end === undefined) return muted("No progress report");
  return bar(leo, end, `offset ${count(leo)} of ${count(end)}`);
}

/** @param {Api.Assignment} a */
const newReplicas = (a) => (a.replicas ?? []).filter((replica) => replica.coming)
  .map((replica) => ({ ...a, from: replica.replaces, to: replica.id, status: replicaProgress(a, replica) }));

/** @param {{topic: string, partition: number, from?: string, to: string, status: Child}[]} rows */
const moveTable = (rows) => table(rows, [
  { title: "Partition", style: "name", cell: partitionLink },
  { title: "From", style: "wide", cell: (move) => (move.from ? memberLink(move.from) : muted("new replica")) },
  { title: "To", cell: (move) => memberLink(move.to) },
  { title: "Progress", style: "text progress", cell: (move) => move.status },
], "No moves in flight");

export function movesView() {
  const { after, replicas_after: replicasAfter } = currentQuery();
  /** @type {import("./api.js").Page<Api.Move>} */
  const moves = usePage(["cluster", "moves"], { detail: true, page_token: after }, { leader: "preferred" });
  /** @type {import("./api.js").Page<Api.Assignment>} */
  const copying = usePage(["assignments"], { copying: true, page_token: replicasAfter }, { leader: "preferred" });
  const totals = useSummary().data;
  const pause = useStatus().data?.paused.find(({ kind }) => kind === "rebalance");
  return [
    heading("Moves"),
    pause && notice("info", `${pause.author} paused the rebalance: ${pause.reason}`),
    card("Replicated partitions", loaded(copying, "the moves", ({ rows, next }) =>
      [moveTable(rows.flatMap(newReplicas)), pager(next, "replicas_after")]),
    totals && muted(`${count(totals.copying)} in flight`)),
    card("Unreplicated partitions", loaded(moves, "the moves", ({ rows, next }) =>
      [moveTable(rows.map((move) => ({ ...move, status: moveProgress(move) }))), pager(next)]),
    totals && muted(`${count(totals.moving)} in flight`)),
  ];
}
