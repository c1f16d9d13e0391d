// The Raft log as an audit trail: who requested which change. It is read from disk, so it is not polled.

import { PAGE_SIZE, refreshAll, request, useLoader } from "./api.js";
import { h } from "./dom.js";
import { count } from "./format.js";
import { buildPath, currentQuery } from "./route.js";
import { button, card, codeBlock, heading, loaded, muted, pager, searchBox, table, time } from "./widgets.js";

const STEPS_MAX = 20;
const TOPIC_STEP = 2000; // The server filters by topic, so a step can cover more entries.

/**
 * A server's heartbeat is stored as a repeated join, and a broker's follows a session check.
 * @param {Api.LogEntry} entry
 */
const isHeartbeat = ({ commands }) =>
  commands?.every(({ name }) => /^(member|broker) (join|heartbeat|session)$/.test(name));

/** @param {number} since @param {number} end @param {string} [topic] */
async function readRange(since, end, topic) {
  /** @type {Api.LogEntry[]} */
  const entries = [];
  while (since < end) {
    const { data } = await request("GET", buildPath(["log"], { since, topic, limit: end - since }));
    entries.push(...data.entries);
    since = data.next_since ?? end;
  }
  return entries.filter((entry) => entry.index <= end && !isHeartbeat(entry));
}

/** The server reads forwards, so step back from index `last`. @param {number} last @param {string} [topic] */
async function readPage(last, topic) {
  /** @type {Api.Status} */
  const status = (await request("GET", "status")).data;
  const floor = Math.max(status.log_first - 1, 0);
  const entries = [];
  let end = Math.min(last, status.applied_index);
  for (let step = 1; step <= STEPS_MAX && end > floor && entries.length < PAGE_SIZE; step++) {
    const start = Math.max(end - (topic ? TOPIC_STEP : PAGE_SIZE * Math.min(step, 4)), floor);
    entries.push(...(await readRange(start, end, topic)).reverse());
    end = start;
  }
  return { entries, next: end > floor && end };
}

/** @param {Api.LogEntry} entry */
function change({ kind, commands, servers }) {
  const names = [...new Set(commands?.map((command) => command.name) ?? [kind])].join(", ");
  const lines = (commands ?? servers)?.map((item) => JSON.stringify(item));
  return lines ? h("details", {}, h("summary", {}, names), codeBlock(lines.join("\n"))) : muted(names);
}

/** The first name in an entry's arguments. @param {unknown} value @returns {string | undefined} */
function subjectOf(value) {
  if (typeof value !== "object" || !value) return undefined;
  const names = ["topic", "name", "username", "kind", "id"].map((key) => Reflect.get(value, key));
  return names.find((name) => typeof name === "string") ?? Object.values(value).map(subjectOf).find(Boolean);
}

export function logView() {
  const last = Number(currentQuery().after) || Infinity;
  const topic = currentQuery().topic?.trim();
  /** @type {import("./api.js").Resource<Awaited<ReturnType<typeof readPage>>>} */
  const page = useLoader(`log ${last} ${topic ?? ""}`, async () =>
    ({ data: await readPage(last, topic), pollMs: Infinity }));
  return [
    heading("Log", muted("Heartbeats are hidden"), searchBox("topic", "Exact topic name"),
      button("Refresh", refreshAll)),
    card(null, loaded(page, "the log", ({ entries, next }) => [
      table(entries, [
        { title: "Index", cell: (entry) => count(entry.index) },
        { title: "When", style: "wide", cell: (entry) => time((entry.time_ms ?? 0) / 1000) },
        { title: "Requested by", cell: (entry) => entry.actor || muted("veena") },
        { title: "Subject", style: "name wide", cell: (entry) => subjectOf(entry.commands?.[0]?.args) },
        { title: "Change", style: "text progress", cell: change },
      ], next ? "No changes on this page" : "No changes in the rest of the retained log"),
      pager(next),
    ], "the `admin` grant")),
  ];
}
