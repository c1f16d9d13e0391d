// The Raft log as an audit trail: who requested which change. It is read from disk, so it is not polled.

import { PAGE_SIZE, refreshAll, request, useLoader } from "./api.js";
import { h } from "./dom.js";
import { count } from "./format.js";
import { buildPath, currentQuery, hrefWith } from "./route.js";
import {
  button, card, codeBlock, heading, link, loaded, muted, pager, searchBox, selector, table, time,
} from "./widgets.js";

const STEPS_MAX = 20;
const FILTERED_STEP = 2000; // The server filters, so a step can cover more entries.

/** @typedef {{topic?: string, actor?: string, bookkeeping: boolean}} Filter */

/** @param {number} since @param {number} end @param {Filter} filter */
async function readRange(since, end, filter) {
  /** @type {Api.LogEntry[]} */
  const entries = [];
  while (since < end) {
    const { data } = await request("GET", buildPath(["log"], { since, ...filter, limit: end - since }));
    entries.push(...data.entries);
    since = data.next_since ?? end;
  }
  return entries.filter((entry) => entry.index <= end);
}

/**
 * The server reads forwards, so step back from index `last`.
 * @param {number} last @param {Filter} filter
 */
async function readPage(last, filter) {
  /** @type {Api.Status} */
  const status = (await request("GET", "status")).data;
  const floor = Math.max(status.log_first - 1, 0);
  /** @type {Api.LogEntry[]} */
  const rows = [];
  const isFiltered = filter.topic || filter.actor || !filter.bookkeeping;
  let end = Math.min(last, status.applied_index);
  for (let step = 1; step <= STEPS_MAX && end > floor && rows.length < PAGE_SIZE; step++) {
    const start = Math.max(end - (isFiltered ? Math.min(PAGE_SIZE * 2 ** step, FILTERED_STEP) : PAGE_SIZE), floor);
    rows.push(...(await readRange(start, end, filter)).reverse());
    end = start;
  }
  if (rows.length > PAGE_SIZE) return { rows: rows.slice(0, PAGE_SIZE), next: rows[PAGE_SIZE].index };
  return { rows, next: end > floor && end };
}

/** @param {Api.LogEntry} entry */
function changeOf({ change, commands, servers }) {
  const lines = (commands ?? servers)?.map((item) => JSON.stringify(item));
  return lines ? h("details", {}, h("summary", {}, change.text), codeBlock(lines.join("\n"))) : muted(change.text);
}

/** @param {Api.LogEntry} entry */
const actorOf = ({ actor }) => (actor ? link(hrefWith({ actor, after: null }), actor) : muted("veena"));

export function logView() {
  const last = Number(currentQuery().after) || Infinity;
  const { topic, actor, show = "changes" } = currentQuery();
  const filter = { topic: topic?.trim(), actor: actor?.trim(), bookkeeping: show === "all" };
  /** @type {import("./api.js").Resource<Awaited<ReturnType<typeof readPage>>>} */
  const page = useLoader(buildPath(["log", last], filter), async () =>
    ({ data: await readPage(last, filter), pollMs: Infinity }), "on request");
  return [
    heading("Log", selector("show", "Show", show, [["changes", "Changes and decisions"], ["all", "All entries"]]),
      searchBox("topic", "Exact topic name"), searchBox("actor", "Exact user or policy:KIND"),
      button("Refresh", refreshAll)),
    card(null, loaded(page, "the log", ({ rows, next }) => [
      table(rows, [
        { title: "Index", style: "wide", cell: (entry) => count(entry.index) },
        { title: "When", style: "wide", cell: (entry) => time((entry.change.time_ms ?? 0) / 1000) },
        { title: "Requested by", cell: actorOf },
        { title: "Subject", style: "name", cell: (entry) => entry.change.subject },
        { title: "Change", style: "text progress", cell: changeOf },
      ], next ? "No changes on this page" : "No changes in the rest of the retained log"),
      pager(next),
    ], "the `admin` grant")),
  ];
}
