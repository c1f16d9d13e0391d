// Lists of partitions, and one partition with its replicas and the reason for its state.

import { mayObserve } from "./access.js";
import { restart } from "./actions.js";
import { use, usePage } from "./api.js";
import { recentDecisions } from "./decisions.js";
import { actionButton } from "./dialog.js";
import { h, keyed } from "./dom.js";
import { count, UNKNOWN, words } from "./format.js";
import { currentQuery, href } from "./route.js";
import {
  badge, card, conditionBadge, facts, heading, inline, link, loaded, memberLink, muted, pager, partitionLink, prose,
  table, tabs, time, topicLink,
} from "./widgets.js";

export const TOPIC_GRANT = "a grant on its name";
export const FILTERS = {
  "": "All", offline: "Offline", under_replicated: "Under-replicated", below_min_in_sync: "Below minimum",
  unplaced: "Unplaced",
};

/** An unreplicated partition has its owner and, during a move, its target. @param {Api.Assignment} a */
function replicasOf(a) {
  /** @type {Api.Replica[]} */
  const own = [{ id: a.owner_id, in_sync: true }, { id: a.target_id ?? "", in_sync: false, coming: true }];
  return (a.replicas ?? own).filter(({ id }) => id).map((r) => ({ ...r, isDown: a.down?.includes(r.id) }));
}

/** @param {Api.Replica} replica @returns {[Tone, string]} */
function replicaState({ isDown, in_sync: inSync, coming }) {
  if (isDown) return ["bad", "down"];
  return inSync ? ["good", "in sync"] : coming ? ["info", "copying"] : ["warn", "out of sync"];
}

/** @param {Api.Replica} replica */
function replicaBadge(replica) {
  const [tone, text] = replicaState(replica);
  const name = memberLink(replica.id);
  return keyed(replica.id, tone === "good" ? badge("plain", name) : badge(tone, [name, ` ${text}`]));
}

/** @param {Api.Assignment} a */
const stateBadges = (a) => inline(conditionBadge(a.condition), a.pinned && badge("plain", "pinned"));

/** @param {Api.Assignment[]} rows */
export const areShards = (rows) => rows.length > 0 && rows.every((a) => a.stateless);

/** @param {Api.Assignment[]} rows @returns {import("./widgets.js").Column<Api.Assignment>[]} */
export function partitionColumns(rows) {
  if (areShards(rows)) {
    return [
      { title: "Shard", style: "name", cell: partitionLink },
      { title: "State", cell: stateBadges },
      { title: "Worker", style: "name", cell: (a) => memberLink(a.owner_id) },
    ];
  }
  return [
    { title: "Partition", style: "name", cell: partitionLink },
    { title: "State", cell: stateBadges },
    { title: "Leader", style: "name", cell: (a) => memberLink(a.owner_id) },
    { title: "Replicas", style: "wide",
      cell: (a) => (a.stateless ? muted("stateless") : inline(replicasOf(a).map(replicaBadge))) },
  ];
}

/** @param {Query} filter */
export function partitionList(filter, noun = "partitions") {
  /** @type {import("./api.js").Page<Api.Assignment>} */
  const page = usePage(["assignments"], { ...filter, page_token: currentQuery().after });
  return loaded(page, `the ${noun}`, ({ rows, next }) => [
    table(rows, [
      ...partitionColumns(rows),
      { title: "Why", style: "wide", cell: (a) => link(href(["topics", a.topic, a.partition]), "Explain") },
    ], `No matching ${noun}${next ? " on this page" : ""}`),
    pager(next),
  ]);
}

export function partitionsView() {
  const { show = "" } = currentQuery();
  return [
    heading("Partitions"),
    tabs("show", show, FILTERS),
    card(null, partitionList(show === "unplaced" ? { state: show } : { health: show })),
  ];
}

/**
 * The reason of a partition at rest is that of a past decision, whose numbers may no longer be true. The
 * server itself marks the reason of a failover as past.
 * @param {Api.Why} [why]
 */
export function reasonOf(why) {
  if (!why?.reason) return undefined;
  const isPast = why.code === "placed" && why.decision_id && why.decision_kind !== "failover";
  return isPast ? [muted("at its last change: "), ...prose(why.reason)] : prose(why.reason);
}

/** @param {Api.Assignment} a @param {Api.Why} why */
const explanation = (a, why) => h("div", { class: "stacked" }, facts({
  Reason: reasonOf(why) ?? muted("The current leader has recorded no decision for this partition"),
  "Waiting for": why.blocked_by && inline(memberLink(why.blocked_by.member), conditionBadge(why.blocker_condition)),
  "Waiting move": why.waiting_move
    && inline(why.waiting_move.cause && badge("info", words(why.waiting_move.cause)), why.waiting_move.reason),
  Next: prose(why.next),
  Since: time(why.since),
  "Last change": why.last_change?.message,
  Breaks: why.violations?.map((v) => `${v.goal}: ${v.message}`).join("; "),
  Decision: why.decision_id && mayObserve() && link(href(["decisions", why.decision_id]), why.decision_id),
}));

/**
 * Brokers report a log end only when the protocol needs it, so that of any other replica can be arbitrarily old.
 * @param {Api.Replica} replica
 */
const hasUsefulLogEnd = ({ isDown, in_sync: inSync, leo }) => !inSync && leo !== undefined && !isDown;

/** @type {import("./widgets.js").Column<Api.Replica>} */
const LOG_END = { title: "Last reported end offset", style: "number", cell: (r) => count(hasUsefulLogEnd(r) ? r.leo : null) };

/** @param {Api.Assignment} a */
const replicasCard = (a) => card("Replicas", table(replicasOf(a), [
  { title: "Member", cell: (r) => memberLink(r.id) },
  { title: "Role", cell: (r) => (r.id === a.owner_id ? "leader" : r.coming ? "move target" : "follower") },
  { title: "State", cell: (r) => badge(...replicaState(r)) },
  ...replicasOf(a).some(hasUsefulLogEnd) ? [LOG_END] : [],
]), a.replicas && muted(`Leader epoch ${a.leader_epoch ?? UNKNOWN}`));

/** @param {Api.Assignment} a */
const workerCard = (a) =>
  card(null, facts({ Worker: memberLink(a.owner_id), "Moving to": a.target_id && memberLink(a.target_id) }));

/** @param {Api.Assignment} a */
function partitionDetails(a) {
  /** @type {import("./api.js").Resource<{partitions: Api.Why[]}>} */
  const why = use(["why", "topics", a.topic, "partitions", a.partition], {}, { leader: "required" });
  return [
    card("Why", loaded(why, "the reason", ({ partitions }) => explanation(a, partitions[0]), TOPIC_GRANT),
      stateBadges(a)),
    a.stateless ? workerCard(a) : replicasCard(a),
    recentDecisions({ topic: a.topic, partition: a.partition }),
  ];
}

/**
 * A name sorts first among those that start with it. Unlike the topic's own route, this lists no partitions.
 * @param {string} name @returns {import("./api.js").Resource<{topics: Api.Topic[]}>}
 */
export const useTopics = (name) => use(["topics"], { prefix: name, limit: 1, detail: true });

/** @param {string} topic @param {string} partition */
export function partitionView(topic, partition) {
  /** @type {import("./api.js").Resource<Api.Assignment>} */
  const assignment = use(["topics", topic, "partitions", partition], {}, { leader: "preferred" });
  const record = assignment.data?.stateless && useTopics(topic).data?.topics.find((t) => t.name === topic);
  return [
    heading([muted(assignment.data?.stateless ? "Shard " : "Partition "), topicLink(topic), `/${partition}`],
      actionButton(record && !record.stopped && restart(record, Number(partition)))),
    loaded(assignment, "this topic", partitionDetails, TOPIC_GRANT),
  ];
}
