// The first view: health and problems, then totals, racks, servers and recent decisions.

import { use, useHealth, useSiteTag, useStatus, useSummary } from "./api.js";
import { recentDecisions } from "./decisions.js";
import { h } from "./dom.js";
import { count, natural, plural, UNKNOWN, words } from "./format.js";
import { FILTERS } from "./partitions.js";
import { href } from "./route.js";
import { FIRST_TOPIC_HINT, topicsView } from "./topics.js";
import {
  badge, bar, card, empty, HEALTH_TONES, inline, link, loaded, memberLink, muted, prose, table,
} from "./widgets.js";

const GROUPS_SHOWN = 8;

/** @param {Api.Health["reasons"][0]} reason */
function detailsUrl({ code, server }) {
  if (code in FILTERS) return href(["partitions"], { show: code });
  if (code === "leaderless") return href(["partitions"], { show: "offline" });
  if (["members_down", "broker_fault", "flapping", "recently_unreachable", "maintenance"].includes(code)) {
    return href(["members"]);
  }
  if (["move_stalled", "move_losing", "moves_held", "endless_moves"].includes(code)) return href(["moves"]);
  if (code === "protection_lost") return href(["map"]);
  if (code === "paused" || code.startsWith("policy_")) return href(["policies"]);
  // Any other reason's `server` only reports it.
  return ["server_down", "server_behind"].includes(code) && server && href(["members", server]);
}

/** Conditions that are worth knowing and do not affect health. @returns {Api.Health["reasons"]} */
function notices() {
  const { paused = [], held_back: held = [] } = useStatus().data ?? {};
  const list = paused.map((p) => ({ code: "paused", message: `${p.author} paused the ${p.kind} policy: ${p.reason}` }));
  if (held.length) list.push({ code: "upgrade", message: `new features are disabled until ${held[0].by} is upgraded` });
  return list.map((item) => ({ ...item, severity: "notice" }));
}

/** @param {Api.Health} health */
function verdict({ status, quorum, reasons }) {
  return h("section", { class: `card verdict ${HEALTH_TONES[status]}` },
    h("div", { class: "card-head" }, h("h1", {}, `Cluster is ${status}`), muted(quorum.available
      ? `${quorum.healthy_voters} of ${plural(quorum.voters, "voter")} healthy, `
        + `tolerates ${plural(quorum.fault_tolerance, "server failure")}`
      : "No quorum")),
    h("ul", {}, [...reasons, ...notices()].map((reason) => {
      const url = detailsUrl(reason);
      return h("li", { "data-key": reason.code },
        badge(HEALTH_TONES[reason.severity], words(reason.code)), h("span", {}, prose(reason.message)),
        url && h("a", { href: url, "aria-label": `Details: ${words(reason.code)}` }, "Details"));
    })));
}

/**
 * @param {string} url @param {string} name @param {number | null} [value] @param {Child} [note]
 * @param {Tone} [tone] of a value above zero
 */
const tile = (url, name, value, note, tone) => h("a", { class: "tile", href: url },
  muted(name), inline(h("strong", { class: value ? tone : null }, count(value)), note));

/** @param {Tone} tone @param {number | null | undefined} n @param {string} text */
const flag = (tone, n, text) => Boolean(n) && badge(tone, `${count(n)} ${text}`);

/** @param {Api.Summary} summary */
function tiles(summary) {
  const unhealthy = useHealth().data?.partitions;
  return h("div", { class: "tiles" },
    tile(href(["members"]), "Members", summary.members, flag("bad", summary.down.length, "down")),
    tile(href(["topics"]), "Topics", summary.topics),
    tile(href(["partitions"]), "Partitions", summary.partitions, flag("warn", summary.unplaced, "unplaced")),
    tile(href(["partitions"], { show: "offline" }), "Offline", unhealthy?.offline, null, "bad"),
    tile(href(["partitions"], { show: "under_replicated" }), "Under-replicated", unhealthy?.under_replicated,
      flag("bad", unhealthy?.below_min_in_sync, "below minimum"), "warn"),
    tile(href(["moves"]), "Moves", summary.moving + summary.copying));
}

/** @param {Api.Group[]} groups @param {string} tag */
function groupTable(groups, tag) {
  const most = Math.max(...groups.map((group) => group.replicas));
  const rows = [...groups].sort((a, b) => b.down - a.down || +!a.name - +!b.name || natural(a.name, b.name));
  return [
    table(rows.slice(0, GROUPS_SHOWN), [
      { title: "Name", cell: (g) => link(href(["members"], { only: `${tag}=${g.name}` }), g.name || `No ${tag}`) },
      { title: "Members",
        cell: (g) => inline(count(g.members), flag("bad", g.down, "down"), flag("warn", g.draining, "draining")) },
      { title: "Leaders", style: "number wide", cell: (g) => count(g.leaders) },
      { title: "Replicas", cell: (g) => bar(g.replicas, most) },
    ]),
    rows.length > GROUPS_SHOWN && h("p", { class: "pager" }, muted(`and ${count(rows.length - GROUPS_SHOWN)} more`)),
  ];
}

/** @param {Api.Health} health */
function serverTable({ servers, leader }) {
  /** @type {import("./api.js").Resource<Api.Server[]>} */
  const { data = [] } = use(["cluster", "servers"], {}, { leader: "preferred" });
  const details = new Map(data.map((server) => [server.id, server]));
  return table([...servers].sort((a, b) => natural(a.id, b.id)), [
    { title: "Server", cell: (s) => memberLink(s.id) },
    { title: "Role", cell: (s) => (s.id === leader ? h("b", {}, "leader") : s.voter ? "voter" : "learner") },
    { title: "State", cell: (s) => badge(HEALTH_TONES[s.state], s.state) },
    { title: "Lag in entries", style: "number", cell: (s) => count(leader ? details.get(s.id)?.lag : null) },
    { title: "Version", style: "wide", cell: (s) => details.get(s.id)?.build || UNKNOWN },
  ]);
}

export function overviewView() {
  const health = useHealth();
  if (health.error?.status === 403) return topicsView();
  if (!health.data && !health.error) return loaded(health, "the cluster's health", verdict);
  const tag = useSiteTag();
  const summary = useSummary(tag);
  const term = useStatus().data?.term;
  return [
    loaded(health, "the cluster's health", verdict),
    loaded(summary, "the totals", tiles),
    summary.data?.topics === 0 && health.data?.stale === false && card(null, empty(FIRST_TOPIC_HINT)),
    h("div", { class: "columns" },
      card(`Members by ${tag}`, loaded(summary, "the members", ({ groups = [] }) => groupTable(groups, tag)),
        link(href(["members"]), "All members")),
      card("Raft servers", loaded(health, "the servers", serverTable), muted(`Term ${count(term)}`))),
    recentDecisions({}),
  ];
}
