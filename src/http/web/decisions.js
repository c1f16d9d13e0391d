// The policies' recent decisions, and one decision with its intents.

import { mayObserve } from "./access.js";
import { PAGE_SIZE, use, usePolicies } from "./api.js";
import { h } from "./dom.js";
import { count, origin, plural, UNKNOWN, words } from "./format.js";
import { currentQuery, href, hrefWith } from "./route.js";
import {
  badge, card, codeBlock, facts, heading, inline, link, loaded, memberLink, muted, partitionLink, prose, searchBox,
  selector, table, time, topicLink,
} from "./widgets.js";

const RECENT = 5;
const LIMIT_MAX = 1000;
const FILTERED_POLL_MS = 30000; // A filter may search all the decisions that the leader keeps.

/** @param {Api.Intent} intent */
const subject = (intent) => (intent.topic ? partitionLink(intent) : memberLink(intent.member));

/** @param {Api.Intent} intent */
function action({ owner, from = owner, to, leader, replicas, abort, dead, remove, measure }) {
  if (measure) return words(measure).replace(/^blame /, "blame the ");
  if (abort) return "abort the move";
  if (replicas) return inline("place on", replicas.map(memberLink));
  if (leader) return inline("elect", memberLink(leader));
  if (to) return inline(from && ["from", memberLink(from)], "to", memberLink(to));
  if (from) return inline("remove from", memberLink(from));
  return dead ? "mark dead" : remove ? "remove" : UNKNOWN;
}

/** @param {Api.Intent} intent */
const outcomeBadge = ({ outcome = "planned", code }) =>
  badge(code ? "bad" : outcome === "applied" ? "good" : "plain", words(code ?? outcome));

/** @param {Api.Intent[]} intents @param {number} omitted */
export const intentTable = (intents, omitted = 0) => [
  table(intents, [
    { title: "Subject", style: "name", cell: subject },
    { title: "Action", style: "name", cell: action },
    { title: "Outcome", cell: outcomeBadge },
    { title: "Reason", style: "text wide", cell: (intent) => intent.reason },
  ], "No changes"),
  omitted > 0 && h("p", { class: "pager" }, muted(`and ${count(omitted)} more`)),
];

/** @param {Api.Decision} d */
const decisionSubject = ({ topic, intents: [first], left_out: more }) =>
  (topic ? topicLink(topic) : first ? [subject(first), more && muted(" and others")] : muted("cluster"));

/**
 * @param {Query} filter @param {number} limit
 * @returns {import("./api.js").Resource<{decisions: Api.Decision[]}>}
 */
const useDecisions = (filter, limit) => use(["decisions"], { ...filter, limit, max_intents: 1 },
  { leader: "required", pollMs: filter.topic || filter.member ? FILTERED_POLL_MS : undefined });

/** @param {{decisions: Api.Decision[]}} response */
const decisionTable = ({ decisions }) => table([...decisions].reverse(), [
  { title: "Decision", cell: (d) => link(href(["decisions", d.id]), d.id) },
  { title: "When", style: "wide", cell: (d) => time(d.at) },
  { title: "Policy", cell: (d) => d.kind },
  { title: "Subject", style: "name wide", cell: decisionSubject },
  { title: "Intents", style: "number wide", cell: (d) => count(d.intents.length + (d.left_out ?? 0)) },
  { title: "Reason", style: "text", cell: (d) => prose(d.summary || d.reason || d.intents[0]?.reason || UNKNOWN) },
], "None recorded by the current leader");

/** @param {Query} filter */
export const recentDecisions = (filter) => mayObserve() &&
  card("Recent decisions", loaded(useDecisions(filter, RECENT), "decisions", decisionTable),
    link(href(["decisions"], { ...filter, partition: null }), "All decisions"));

export function decisionsView() {
  const { kind = "", topic, member, limit: wanted } = currentQuery();
  const limit = Number(wanted) || PAGE_SIZE;
  const list = useDecisions({ kind, topic: topic?.trim(), member: member?.trim() }, limit);
  const kinds = usePolicies().data?.kinds.filter((name) => name !== "layout") ?? [];
  return [
    heading("Decisions", selector("kind", "Policy", kind, [["", "all"], ...kinds.map((name) => [name])]),
      searchBox("topic", "Exact topic name"), searchBox("member", "Exact member id")),
    card(null, [
      loaded(list, "decisions", decisionTable),
      list.data?.decisions.length === limit && limit < LIMIT_MAX &&
        h("p", { class: "pager" }, link(hrefWith({ limit: Math.min(4 * limit, LIMIT_MAX) }), "Show more")),
    ]),
  ];
}

/** @param {Api.Decision} d */
const decisionDetails = (d) => [
  card(prose(d.summary || d.reason || "No reason given"), facts({
    Policy: link(href(["policies", d.kind]), d.kind), Source: origin({ source: d.source, version: d.policy_version }),
    When: time(d.at), Trigger: words(d.trigger), Duration: `${d.duration_ms} ms`, "Log index": count(d.index),
    Repeated: d.repeated && plural(d.repeated, "time"),
  })),
  card("Intents", intentTable(d.intents, d.left_out)),
  Boolean(d.logs?.length) && card("Policy log", codeBlock(d.logs?.join("\n"))),
];

/** @param {string} id */
export const decisionView = (id) => [
  heading([muted("Decision "), id]),
  loaded(use(["decisions", id], {}, { leader: "required" }), "this decision", decisionDetails),
];
