// The topic list with its search, and one topic with its partitions.

import { isAdmin, mayObserve } from "./access.js";
import { restart, stopOrStart } from "./actions.js";
import { PAGE_SIZE, use, useHealth, usePage } from "./api.js";
import { recentDecisions } from "./decisions.js";
import { actionButton } from "./dialog.js";
import { bytes, cores, count, duration, UNKNOWN, words } from "./format.js";
import { areShards, partitionColumns, reasonOf, TOPIC_GRANT, useTopics } from "./partitions.js";
import { currentQuery, href } from "./route.js";
import {
  badge, card, facts, failure, heading, inline, LEVEL_TONES, link, loaded, muted, pager, pairs, reported, searchBox,
  table, topicLink,
} from "./widgets.js";

export const FIRST_TOPIC_HINT = "No topics yet. Create one with `veena topics create orders`.";

/** @param {Api.Topic} topic */
function healthBadges({ condition_counts: counts }) {
  const found = counts.filter(({ condition }) => condition.state !== "online");
  if (!found.length) return badge("good", "healthy");
  return inline(found.map(({ condition: { level, state }, partitions }) =>
    badge(LEVEL_TONES[level], `${count(partitions)} ${words(state)}`)));
}

/** @param {Api.Topic} topic */
function retention({ retention_ms: ms, stateless }) {
  if (stateless) return "none";
  return ms === undefined ? UNKNOWN : ms > 0 ? duration(ms) : "forever";
}

/** @param {boolean} incomplete */
function noTopicsText(incomplete) {
  const { q, after } = currentQuery();
  const health = useHealth();
  if (incomplete || after) return "No matching topics on this page";
  if (q) return "No matching topics";
  if (health.error?.status === 403) return "Your grants match no topic";
  if (health.data?.stale !== false) return "This server's replica has no topics";
  return FIRST_TOPIC_HINT;
}

export function topicsView() {
  const { q, after } = currentQuery();
  /** @type {import("./api.js").Page<Api.Topic>} */
  const page = usePage(["topics"], { search: q?.trim(), detail: true, page_token: after });
  return [
    heading("Topics", searchBox("q", "Search topics")),
    card(null, loaded(page, "the topics", ({ rows, next }) => [
      table(rows, [
        { title: "Topic", style: "name", cell: (t) => topicLink(t.name) },
        { title: "Health", cell: healthBadges },
        { title: "Partitions", style: "number", cell: (t) => count(t.partitions) },
        { title: "Replicas", style: "number wide", cell: (t) => (t.stateless ? muted("stateless") : count(t.replicas ?? 1)) },
        { title: "Retention", style: "number wide", cell: retention },
        { title: "Owning user", style: "wide", cell: (t) => t.owner || muted("none") },
        { title: "Labels", style: "wide", cell: (t) => pairs(t.labels) },
      ], noTopicsText(Boolean(next))),
      pager(next),
    ])),
  ];
}

/** @param {Api.Topic} t */
const storageFacts = (t) => ({
  Partitions: count(t.partitions), Replicas: t.replicas ?? 1,
  "Minimum in sync": `${t.min_in_sync ?? 1}${t.min_in_sync_wanted ? ` (${t.min_in_sync_wanted} wanted)` : ""}`,
  Retention: retention(t),
});

/** @param {string} name */
function lastRestart(name) {
  /** @type {import("./api.js").Resource<Api.Restart>} */
  const { data } = use(["topics", name, "restart"]);
  if (!data || data.state === "none") return undefined;
  const progress = `${data.restarted} of ${data.last - data.first + 1} restarted`;
  if (data.failure) return inline([badge("bad", "failed"), `${progress}; ${data.failure}`]);
  return inline([badge(data.state === "done" ? "good" : "info", data.state), progress]);
}

/** A grant on a topic need not cover its parent or its children. @param {string} name */
const relativeLink = (name) =>
  (mayObserve() || useTopics(name).data?.topics.some((t) => t.name === name) ? topicLink(name) : muted(name));

/** @param {Api.Topic} t */
const topicFacts = (t) => facts({
  Health: healthBadges(t), ...t.stateless ? { Shards: count(t.partitions), Stateless: "yes" } : storageFacts(t),
  "Last restart": t.stateless && lastRestart(t.name),
  "Owning user": t.owner, Id: t.id, Labels: pairs(t.labels),
  Parent: t.parent && relativeLink(t.parent),
  Children: Boolean(t.children?.length) && inline(t.children?.map(relativeLink)),
});

/**
 * @param {string} name @param {Api.Assignment[]} rows @param {(a: Api.Assignment) => Api.Stats | undefined} statsOf
 * @returns {import("./widgets.js").Column<Api.Assignment>[]}
 */
function loadColumns(name, rows, statsOf) {
  if (!areShards(rows)) {
    return [{ title: "Size", style: "number wide", cell: (a) => reported(statsOf(a), bytes(statsOf(a)?.bytes)) }];
  }
  /** @type {import("./api.js").Resource<{routes: {addr: string}[]}>} */
  const routes = use(["topics", name, "routes"]);
  return [
    { title: "Address", style: "wide", cell: (a) => routes.data?.routes[a.partition]?.addr || UNKNOWN },
    { title: "CPU", style: "number wide", cell: (a) => reported(statsOf(a), cores(statsOf(a)?.cpu)) },
    { title: "Memory", style: "number wide", cell: (a) => reported(statsOf(a), bytes(statsOf(a)?.memory)) },
  ];
}

/** @param {string} name @param {Api.Assignment[]} rows @param {{first: number, limit: number}} range */
function topicDetails(name, rows, range) {
  const list = useTopics(name);
  /** @type {import("./api.js").Resource<{partitions: Api.Why[]}>} */
  const why = use(["why", "topics", name], range, { leader: "required" });
  /** @type {import("./api.js").Resource<{partitions: {stats?: Api.Stats}[]}>} */
  const load = use(["topics", name, "stats"], range, { leader: "required" });
  const topic = list.data?.topics.find((t) => t.name === name);
  /** @param {Api.Assignment} a */
  const statsOf = (a) => load.data?.partitions[a.partition - range.first]?.stats;
  const next = range.first + range.limit;
  return [
    card(null, loaded(list, "the topic's settings", () => topic && topicFacts(topic))),
    card(areShards(rows) ? "Shards" : "Partitions", [
      failure(why.error ? why : load, "sizes and reasons", TOPIC_GRANT),
      table(rows, [
        ...partitionColumns(rows),
        ...loadColumns(name, rows, statsOf),
        { title: "Why", style: "text wide",
          cell: (a) => reasonOf(why.data?.partitions[a.partition - range.first]) ?? UNKNOWN },
      ], "None on this page"),
      pager(topic && next < topic.partitions && next),
    ]),
    recentDecisions({ topic: name }),
  ];
}

/** @param {string} name */
export function topicView(name) {
  const range = { first: Number(currentQuery().after) || 0, limit: PAGE_SIZE };
  const topic = useTopics(name).data?.topics.find((t) => t.name === name && t.stateless);
  return [
    heading([muted("Topic "), name], [
      actionButton(topic && !topic.stopped && restart(topic)), actionButton(topic && stopOrStart(topic)),
      isAdmin() && link(href(["log"], { topic: name }), "Change log"),
    ]),
    loaded(use(["topics", name, "assignments"], range), "this topic",
      ({ assignments }) => topicDetails(name, assignments, range), TOPIC_GRANT),
  ];
}
