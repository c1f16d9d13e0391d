// The live map of the cluster.

import { use, useHealth } from "./api.js";
import { h } from "./dom.js";
import { natural, plural, words } from "./format.js";
import { currentQuery, href, setFilter } from "./route.js";
import { legend, topology } from "./topology.js";
import {
  badge, card, conditionBadge, empty, heading, HEALTH_TONES, inline, link, loaded, memberLink, muted, notice, selector,
} from "./widgets.js";

const SUGGESTIONS = 30;
const MAP_POLL_MS = 2000;
const NOT_LOAD = new Set(["age_s", "capacity"]);
const TOPIC_NAME = /^[\w.-]+$/;

/** The numbers that can size the map. @param {Api.ClusterMap} [map] */
function metricsOf(map) {
  const reports = [...map?.members ?? [], ...map?.partitions ?? []].map((item) => item.stats ?? {});
  const names = new Set(reports.flatMap((stats) => Object.keys(stats).filter((name) => stats[name])));
  return ["replicas", ...[...names].filter((name) => !NOT_LOAD.has(name) && name !== "replicas").sort(natural)];
}

/** @param {Api.MapPartition} p @param {string} member @param {string} metric @returns {import("./topology.js").Cell} */
function cellOf({ topic, partition, leader, condition, replicas, stats, stateless }, member, metric) {
  const leads = leader === member;
  return {
    name: `${topic}/${partition}`,
    url: href(["topics", topic, partition]),
    state: condition.state === "offline" && (leads || !leader) ? "down" : replicas[member],
    leads,
    shardState: stateless && leads ? words(condition.state) : undefined,
    note: condition.cause && `${words(condition.state)}: ${condition.cause}`,
    load: metric === "replicas" ? 1 : stats?.[metric],
  };
}

/** @param {Api.ClusterMap} map @param {string} metric @param {string} [topic] */
function nodesOf(map, metric, topic) {
  /** @type {Map<string, import("./topology.js").Node>} */
  const nodes = new Map(map.members.map((m) => {
    const load = metric === "replicas" ? m.replicas : m.stats?.[metric];
    return [m.id, { ...m, url: href(["members", m.id], { topic }), load, cells: [] }];
  }));
  for (const p of map.partitions) {
    for (const id of Object.keys(p.replicas)) {
      nodes.get(id)?.cells?.push({ ...cellOf(p, id, metric), chosen: p.topic === topic });
    }
  }
  return [...nodes.values()];
}

/** @param {Api.MapMember} m */
const isIdleServer = (m) => m.kind === "server" && !m.replicas && !m.arriving;

/** A partition without a member has no place on the map, but must not go unnoticed. @param {Api.ClusterMap} map */
function unplacedNotice({ partitions }) {
  const unplaced = partitions.filter((p) => p.condition.state === "unplaced");
  if (unplaced.length === 0) return null;
  const { topic, partition } = unplaced[0];
  const shards = unplaced.filter((p) => p.stateless).length;
  const others = unplaced.length - shards;
  return h("p", { class: "notice warn" }, inline(others > 0 && `${plural(others, "partition")} without a broker. `,
    shards > 0 && `${plural(shards, "shard")} without a worker.`,
    link(href(["topics", topic, partition]), `Explain ${topic}/${partition}`)));
}

/** @param {Api.ClusterMap} map @param {string} metric @param {string} [topic] */
function drawMap(map, metric, topic) {
  const nodes = nodesOf(map, metric, topic).filter((node) => !isIdleServer(node));
  const servers = map.members.filter(isIdleServer).sort((a, b) => natural(a.id, b.id));
  return [
    unplacedNotice(map),
    nodes.length ? topology(nodes, { siteTag: map.site_tag || "site", metric, topic, fullSites: map.full_sites })
      : card(null, empty("Nothing to draw yet. Create a topic, or start a broker or a worker.")),
    h("div", { class: "map-foot" }, nodes.length > 0 && legend(nodes, metric),
      servers.length > 0 && inline(muted("Servers"), servers.map((m) =>
        [memberLink(m.id), m.condition.level !== "ok" && conditionBadge(m.condition)]))),
    !map.complete && !topic && h("p", { class: "map-foot muted" },
      "This cluster has too many partitions to draw each one. Choose a topic, or open a member."),
  ];
}

/** @param {string} text @param {{name: string}[]} suggestions */
const topicField = (text, suggestions) => [
  h("input", {
    type: "search", list: "topic-names", placeholder: "Highlight a topic", "aria-label": "Highlight a topic",
    autocomplete: "off", spellcheck: "false", maxlength: 255, value: text,
    oninput: ({ target }) => setFilter({ topic: target.value }),
  }),
  h("datalist", { id: "topic-names" }, suggestions.map(({ name }) => h("option", { value: name }))),
];

function healthLink() {
  const { data, error } = useHealth();
  return data && !error && link(href([]), badge(HEALTH_TONES[data.status], `Cluster is ${data.status}`));
}

export function mapView() {
  const { topic: text = "", size } = currentQuery();
  const name = TOPIC_NAME.test(text.trim()) ? text.trim() : undefined;
  /** @type {import("./api.js").Resource<{topics: Api.Topic[]}>} */
  const matches = use(["topics"], { prefix: name, limit: SUGGESTIONS }, { pollMs: 10000 });
  const suggestions = matches.data?.topics ?? [];
  const topic = suggestions.find((t) => t.name === name)?.name;
  const isUnknown = text.trim() !== "" && (!name || matches.data?.topics.length === 0);
  // Only the leader has the load reports.
  /** @type {import("./api.js").Resource<Api.ClusterMap>} */
  const map = use(["map"], { topic }, { leader: "preferred", pollMs: MAP_POLL_MS });
  const metrics = metricsOf(map.data);
  const metric = [size, "bytes"].find((wanted) => wanted && metrics.includes(wanted)) ?? "replicas";
  return [
    heading(inline("Map", healthLink()), selector("size", "Size by", metric, metrics.map((option) => [option])),
      topicField(text, suggestions)),
    isUnknown && notice("plain", "No topic has this name."),
    loaded(map, "the map", (data) => drawMap(data, metric, topic)),
  ];
}
