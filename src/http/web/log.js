// The Raft log as an audit trail: who requested which change. It is read from disk, so it is not polled.

import { PAGE_SIZE, refreshAll, request, useLoader } from "./api.js";
import { changesOf, isBrokerTraffic, isHeartbeat, subjectOf } from "./changes.js";
import { h } from "./dom.js";
import { count } from "./format.js";
import { buildPath, currentQuery, hrefWith } from "./route.js";
import { button, card, codeBlock, heading, link, loaded, muted, pager, searchBox, table, time } from "./widgets.js";

const STEPS_MAX = 20;
const FILTERED_STEP = 2000; // The server filters, so a step can cover more entries.
const FOLDED_SHOWN = 200;

/** @typedef {{topic?: string, actor?: string}} Filter */

/** @param {number} since @param {number} end @param {Filter} filter */
async function readRange(since, end, filter) {
  /** @type {Api.LogEntry[]} */
  const entries = [];
  while (since < end) {
    const { data } = await request("GET", buildPath(["log"], { since, ...filter, limit: end - since }));
    entries.push(...data.entries);
    since = data.next_since ?? end;
  }
  return entries.filter((entry) => entry.index <= end && !isHeartbeat(entry));
}

/**
 * The server reads forwards, so step back from index `last`. A row is one entry, or a run of broker traffic.
 * @param {number} last @param {Filter} filter
 */
async function readPage(last, filter) {
  /** @type {Api.Status} */
  const status = (await request("GET", "status")).data;
  const floor = Math.max(status.log_first - 1, 0);
  /** @type {Api.LogEntry[][]} */
  const rows = [];
  let end = Math.min(last, status.applied_index);
  for (let step = 1; step <= STEPS_MAX && end > floor && rows.length < PAGE_SIZE; step++) {
    const start = Math.max(end - (filter.topic || filter.actor ? FILTERED_STEP : PAGE_SIZE * Math.min(step, 4)), floor);
    for (const entry of (await readRange(start, end, filter)).reverse()) {
      const run = rows[rows.length - 1];
      if (run && isBrokerTraffic(entry) && isBrokerTraffic(run[0])) run.push(entry);
      else rows.push([entry]);
    }
    end = start;
  }
  return { rows, next: end > floor && end };
}

/** @param {Api.LogEntry} entry */
function change(entry) {
  const names = changesOf(entry).join(", ");
  const lines = (entry.commands ?? entry.servers)?.map((item) => JSON.stringify(item));
  return lines ? h("details", {}, h("summary", {}, names), codeBlock(lines.join("\n"))) : muted(names);
}

/** @param {Api.LogEntry[]} entries */
function foldedChanges(entries) {
  const lines = entries.slice(0, FOLDED_SHOWN).map((entry) =>
    `${entry.index}  ${entry.actor}  ${changesOf(entry).join(", ")}  ${subjectOf(entry) ?? ""}`);
  if (entries.length > FOLDED_SHOWN) lines.push(`and ${count(entries.length - FOLDED_SHOWN)} more`);
  return h("details", {}, h("summary", {}, muted(`${count(entries.length)} updates from and about brokers`)),
    codeBlock(lines.join("\n")));
}

/** @param {Api.LogEntry[]} entries */
function actorOf([{ actor }, ...others]) {
  if (others.some((entry) => entry.actor !== actor)) return muted("several");
  return actor ? link(hrefWith({ actor, after: null }), actor) : muted("veena");
}

export function logView() {
  const last = Number(currentQuery().after) || Infinity;
  const filter = { topic: currentQuery().topic?.trim(), actor: currentQuery().actor?.trim() };
  /** @type {import("./api.js").Resource<Awaited<ReturnType<typeof readPage>>>} */
  const page = useLoader(buildPath(["log", last], filter), async () =>
    ({ data: await readPage(last, filter), pollMs: Infinity }));
  return [
    heading("Log", muted("Heartbeats are hidden"), searchBox("topic", "Exact topic name"),
      searchBox("actor", "Exact user or policy:KIND"), button("Refresh", refreshAll)),
    card(null, loaded(page, "the log", ({ rows, next }) => [
      table(rows, [
        { title: "Index", style: "wide", cell: ([entry]) => count(entry.index) },
        { title: "When", style: "wide", cell: ([entry]) => time((entry.time_ms ?? 0) / 1000) },
        { title: "Requested by", cell: actorOf },
        { title: "Subject", style: "name", cell: (run) => run.length === 1 && subjectOf(run[0]) },
        { title: "Change", style: "text progress", cell: (run) => (run.length > 1 ? foldedChanges(run) : change(run[0])) },
      ], next ? "No changes on this page" : "No changes in the rest of the retained log"),
      pager(next),
    ], "the `admin` grant")),
  ];
}
