// The members grouped by rack, and one member with its replicas.

import { cordon, drain, drains, maintenance, noteDrain } from "./actions.js";
import { use, useSiteTag } from "./api.js";
import { recentDecisions } from "./decisions.js";
import { actionButton } from "./dialog.js";
import { h, keyed } from "./dom.js";
import { ago, bytes, cores, count, figure, natural, percent, plural, UNKNOWN } from "./format.js";
import { drainProgress } from "./moves.js";
import { partitionList } from "./partitions.js";
import { currentQuery, href, hrefWith } from "./route.js";
import {
  badge, bar, card, conditionBadge, empty, facts, failure, heading, inline, isDown, link, loaded, memberLink, muted,
  notice, pairs, reported, searchBox, selector, sortRows, table,
} from "./widgets.js";

const ROWS_SHOWN = 120; // Shared by the groups, each of which links to its full list.
const GROUP_ROWS_MIN = 5;
const DISK_WARNING = 0.85;
const UNGROUPED = "(none)";

/** Problems sort first. @param {Api.Member} m */
const rank = (m) => ["error", "warning", "info", "ok"].indexOf(m.condition?.level ?? "warning");

/** @param {Api.Member} m */
function maintenanceBadge(m) {
  /** @type {import("./api.js").Resource<{members: {id: string, leads: number}[]}>} */
  const { data } = use(["cluster", "maintenance"]);
  const leads = isDown(m) ? undefined : data?.members.find(({ id }) => id === m.id)?.leads;
  return leads !== undefined && badge(leads ? "warn" : "good", leads ? "handing over" : "ready");
}

/** @param {Api.Member} m */
const drainBadge = ({ drain: d, decommission_blocked: blocked }) => (blocked?.length ? badge("bad", "drain blocked")
  : d && d.replicas_total > 0 && muted(`${percent(1 - d.replicas_left / d.replicas_total)} drained`));

/** @param {Api.Member} m */
const operatorStates = (m) => /** @type {const} */ (["draining", "maintenance", "cordoned"]).filter((state) => m[state]);

/** A more serious condition does not hide what an operator has set. @param {Api.Member} m */
const operatorBadges = (m) =>
  operatorStates(m).map((state) => state !== m.condition?.state && badge("plain", state));

/** @param {Api.Member} m */
const statusBadges = (m) => inline(conditionBadge(m.condition), operatorBadges(m),
  m.ready === false && badge("warn", "not ready"), m.draining && drainBadge(m), m.maintenance && maintenanceBadge(m),
  !m.placeable && m.condition?.level === "ok" && badge("plain", "not placeable"));

/** As in placement, a label stands in for a missing tag. @param {Api.Member} m @param {string} tag */
const groupOf = (m, tag) => [m.tags, m.labels].find((map) => Object.hasOwn(map, tag))?.[tag] ?? "";

function useLoad() {
  /** @type {import("./api.js").Resource<{members: {id: string, stats?: Api.Stats}[]}>} */
  const reports = use(["cluster", "stats"], {}, { leader: "required" });
  const byMember = new Map(reports.data?.members.map((m) => [m.id, m.stats]));
  return { byMember, warning: reports.error?.status !== 403 && failure(reports, "load reports") };
}

/** @param {Api.Stats} stats */
const diskUse = ({ bytes: used, capacity } = {}) => (used !== undefined && capacity ? used / capacity : undefined);

/** @param {Api.Stats} [stats] */
function diskBar(stats) {
  const used = diskUse(stats);
  return used === undefined ? UNKNOWN : bar(used, 1, percent(used), used > DISK_WARNING ? "bad" : "plain");
}

/**
 * @param {Api.Member[]} members @param {Map<string, Api.Stats | undefined>} load
 * @returns {import("./widgets.js").Column<Api.Member>[]}
 */
function storageColumns(members, load) {
  const most = Math.max(...members.map((m) => m.replicas));
  return [
    { title: "Leaders", style: "number wide", sort: (m) => m.owned_partitions, cell: (m) => count(m.owned_partitions) },
    { title: "Replicas", sort: (m) => m.replicas, cell: (m) => bar(m.replicas, most) },
    { title: "Data", style: "number wide", sort: (m) => load.get(m.id)?.bytes,
      cell: (m) => reported(load.get(m.id), bytes(load.get(m.id)?.bytes)) },
    { title: "Disk", style: "wide", sort: (m) => diskUse(load.get(m.id)), cell: (m) => diskBar(load.get(m.id)) },
  ];
}

/** @type {typeof storageColumns} */
function shardColumns(workers, load) {
  const most = Math.max(...workers.map((m) => m.owned_partitions));
  return [
    { title: "Shards", sort: (m) => m.owned_partitions, cell: (m) => bar(m.owned_partitions, most) },
    { title: "CPU", style: "number wide", sort: (m) => load.get(m.id)?.cpu,
      cell: (m) => reported(load.get(m.id), cores(load.get(m.id)?.cpu)) },
    { title: "Memory", style: "number wide", sort: (m) => load.get(m.id)?.memory,
      cell: (m) => reported(load.get(m.id), bytes(load.get(m.id)?.memory)) },
  ];
}

/** @param {Api.Member} m */
const isWorker = (m) => m.kind === "worker";

/** The members are either all workers, or none. @type {typeof storageColumns} */
function memberColumns(members, load) {
  return [
    { title: "Member", style: "name", sort: (m) => m.id,
      cell: (m) => inline(memberLink(m.id), m.kind !== "broker" && muted(m.kind)) },
    { title: "Status", sort: rank, cell: statusBadges },
    ...members.some(isWorker) ? shardColumns(members, load) : storageColumns(members, load),
    { title: "Heartbeat", style: "number wide", sort: (m) => m.heartbeat_age_seconds,
      cell: (m) => ago(m.heartbeat_age_seconds * 1000) },
  ];
}

/** Filter and group the members, with problems first. @param {Api.Member[]} members @param {string} tag */
function groupMembers(members, tag) {
  const { q = "", only } = currentQuery();
  /** @type {Map<string, Api.Member[]>} */
  const groups = new Map();
  for (const m of [...members].sort((a, b) => rank(a) - rank(b) || natural(a.id, b.id))) {
    const name = groupOf(m, tag);
    const text = [m.id, m.addr, m.status, m.condition?.state, ...operatorStates(m),
      ...Object.entries(m.tags).map((pair) => pair.join("="))].join(" ");
    if (!text.toLowerCase().includes(q.trim().toLowerCase()) || (only && only !== `${tag}=${name}`)) continue;
    if (!groups.has(name)) groups.set(name, []);
    groups.get(name)?.push(m);
  }
  return [...groups].sort(([a, [x]], [b, [y]]) => rank(x) - rank(y) || +!a - +!b || natural(a, b));
}

/** @param {Api.Member[]} members @param {string} tag */
function groupCards(members, tag) {
  const groups = groupMembers(members, tag);
  const load = useLoad().byMember;
  /** @param {Api.Member[]} rows @param {boolean} ofWorkers @param {number} most */
  function kindTable(rows, ofWorkers, most) {
    const columns = memberColumns(members.filter((m) => isWorker(m) === ofWorkers), load);
    const shown = rows.filter((m) => isWorker(m) === ofWorkers);
    return shown.length > 0 && table(sortRows(columns, shown).slice(0, most), columns);
  }
  const total = groups.reduce((sum, [, rows]) => sum + rows.length, 0);
  const showAll = currentQuery().only || total <= ROWS_SHOWN;
  const limit = showAll ? total : Math.max(GROUP_ROWS_MIN, Math.floor(ROWS_SHOWN / groups.length));
  if (!total) return card(null, empty("No matching members"));
  return h("div", { class: "members" }, groups.map(([name, rows]) => {
    const down = rows.filter(isDown).length;
    return keyed(name, card(name ? `${tag} ${name}` : tag === UNGROUPED ? "All members" : `No ${tag}`, [
      kindTable(rows, false, limit),
      kindTable(rows, true, limit),
      rows.length > limit &&
        h("p", { class: "pager" }, link(hrefWith({ only: `${tag}=${name}` }), `Show all ${count(rows.length)}`)),
    ], inline(down > 0 && badge("bad", `${count(down)} down`), muted(plural(rows.length, "member")),
      // The action covers the whole group, also the members that a search hides.
      name !== "" && maintenance(`${tag} ${name}`, members.filter((m) => groupOf(m, tag) === name)).map(actionButton))));
  }));
}

export function membersView() {
  /** @type {import("./api.js").Resource<{members: Api.Member[]}>} */
  const list = use(["cluster", "members"]);
  const { only, group: tag = useSiteTag() } = currentQuery();
  const tags = new Set([tag, UNGROUPED, ...list.data?.members.flatMap((m) => Object.keys(m.tags)) ?? []]);
  return [
    heading("Members",
      only ? link(hrefWith({ only: null }), "All groups")
        : selector("group", "Group by", tag, [...tags].sort(natural).map((name) => [name])),
      searchBox("q", "Search members")),
    useLoad().warning,
    loaded(list, "the members", ({ members }) => groupCards(members, tag)),
  ];
}

/** @param {NonNullable<Api.Member["maintenance"]>} grant */
const describeGrant = ({ author, reason, until }) =>
  `${author} started maintenance until ${new Date(until * 1000).toLocaleString()}${reason && `: ${reason}`}`;

/** @param {Api.Member} m */
function memberDetails(m) {
  const load = useLoad();
  const { topic } = currentQuery();
  const stats = load.byMember.get(m.id);
  const shown = isWorker(m) ? ["cpu", "memory", "age_s"] : ["bytes", "capacity", "age_s"];
  const custom = Object.entries(stats ?? {}).filter(([name]) => !shown.includes(name))
    .map(([name, value]) => [name, figure(name, value)]);
  const shardFacts = {
    Shards: count(m.owned_partitions), CPU: reported(stats, cores(stats?.cpu)),
    Memory: reported(stats, bytes(stats?.memory)),
  };
  const storageFacts = {
    Leaders: count(m.owned_partitions), Replicas: count(m.replicas),
    Data: reported(stats, bytes(stats?.bytes)), Disk: reported(stats, diskBar(stats)),
  };
  return [
    h("div", {}, load.warning, m.maintenance && notice("info", describeGrant(m.maintenance))),
    m.draining && card("Drain", [h("div", { class: "form drain" }, drainProgress(m)),
      m.decommission_blocked?.map((b) => notice("warn", `Blocked: ${b.message}`))], link(href(["moves"]), "Moves")),
    card(null, facts({
      Status: statusBadges(m), Kind: m.kind, Address: m.addr || undefined, Topics: m.topics?.join(", "),
      Heartbeat: ago(m.heartbeat_age_seconds * 1000), "Not ready": m.unready_reason,
      Cause: m.condition?.cause, "Recent failures": m.failures ? count(m.failures) : undefined,
      "Last failure": m.last_failure,
      ...isWorker(m) ? shardFacts : storageFacts,
      Tags: pairs(m.tags), Labels: pairs(m.labels),
      Load: custom.length > 0 && reported(stats, pairs(Object.fromEntries(custom))),
    })),
    card(isWorker(m) ? "Shards" : "Replicas",
      partitionList({ member: m.id, prefix: topic }, isWorker(m) ? "shards" : "partitions"),
      topic && link(hrefWith({ topic: null, after: null }), `Only topics that start with ${topic}; show all`)),
    recentDecisions({ member: m.id }),
  ];
}

/** @param {string} id @param {boolean} [isRemoved] */
function absence(id, isRemoved) {
  if (drains.get(id)?.isDraining) return notice("good", `${id} is drained and removed.`);
  const text = isRemoved ? "has been removed from the cluster" : "is not a member. A worker is forgotten once it stops";
  return [notice("plain", `${id} ${text}.`), recentDecisions({ member: id })];
}

/** @param {string} id */
export function memberView(id) {
  /** @type {import("./api.js").Resource<Api.Member>} */
  const member = use(["cluster", "members", id], {}, { leader: "preferred" });
  const m = member.data;
  // A member that leaves while it is down, or during a blocked drain, has been given up.
  const isStuck = m && (isDown(m) && m.replicas > 0 || Boolean(m.decommission_blocked?.length));
  // A worker that stops drains itself, which is not the end of an operator's drain.
  const mayBeStopping = m && isWorker(m) && drains.get(id)?.isDraining === false;
  if (m) noteDrain(id, m.draining && !isStuck && !mayBeStopping, member.askedAt);
  return [
    heading([muted("Member "), id], m && [...maintenance(id, [m]), cordon(m), drain(m)].map(actionButton)),
    member.error?.status === 404 ? absence(id, member.error.removed) : loaded(member, "this member", memberDetails),
  ];
}
