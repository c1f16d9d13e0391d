// The Raft log as an audit trail: who requested which change. It is read from disk, so it is not polled.

import { PAGE_SIZE, refreshAll, request, useLoader } from "./api.js";
import { h } from "./dom.js";
import { count } from "./format.js";
import { buildPath, currentQuery } from "./route.js";
import { button, card, codeBlock, heading, loaded, muted, pager, table, time } from "./widgets.js";

/** Read the entries up to index `last`, newest first. @param {number} last */
async function readPage(last) {
  /** @type {Api.Status} */
  const status = (await request("GET", "status")).data;
  const end = Math.min(last, status.applied_index);
  const start = Math.max(end - PAGE_SIZE, status.log_first - 1, 0);
  /** @type {Api.LogEntry[]} */
  const entries = [];
  for (let since = start; since < end;) {
    const { data } = await request("GET", buildPath(["log"], { since, limit: end - since }));
    entries.push(...data.entries);
    since = data.next_since ?? end;
  }
  return { entries: entries.reverse(), next: start >= status.log_first && start };
}

/** @param {Api.LogEntry} entry */
function change({ kind, commands, servers }) {
  const names = [...new Set(commands?.map((command) => command.name) ?? [kind])].join(", ");
  const lines = (commands ?? servers)?.map((item) => JSON.stringify(item));
  return lines ? h("details", {}, h("summary", {}, names), codeBlock(lines.join("\n"))) : muted(names);
}

export function logView() {
  const last = Number(currentQuery().after) || Infinity;
  /** @type {import("./api.js").Resource<Awaited<ReturnType<typeof readPage>>>} */
  const page = useLoader(`log ${last}`, async () => ({ data: await readPage(last), pollMs: Infinity }));
  return [
    heading("Log", button("Refresh", refreshAll)),
    card(null, loaded(page, "the log", ({ entries, next }) => [
      table(entries, [
        { title: "Index", cell: (entry) => count(entry.index) },
        { title: "When", style: "wide", cell: (entry) => time((entry.time_ms ?? 0) / 1000) },
        { title: "Requested by", cell: (entry) => entry.actor || muted("veena") },
        { title: "Change", style: "text progress", cell: change },
      ], "These entries have been compacted"),
      pager(next),
    ], "the `admin` grant")),
  ];
}
