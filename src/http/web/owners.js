// The heat map: which member owns how much of each topic.

import { count, h, plural } from "./dom.js";

export const PAGE = 40; // topics at a time: thousands of rows help nobody
const SHADES = 5;
const LINE = 130; // characters of member names that fit side by side; more of them stand upright

export function owners(cluster, members, filter, shown) {
  const wanted = filter.toLowerCase();
  const list = cluster.list().filter((topic) => topic.name.toLowerCase().includes(wanted));
  if (!list.length) return h("p", { class: "fine" }, filter ? "No matching topics" : "No topics yet");
  const rest = list.length - shown;
  const hasTrouble = list.some((topic) => cluster.sumOf(topic).without > 0);
  const length = members.reduce((sum, member) => sum + member.id.length + 3, hasTrouble ? "not served".length + 3 : 0);
  return [
    h("p", { class: "legend" }, "Partitions owned by each member. Darker cells show a larger share of the topic."),
    h("div", { class: "scroll", tabindex: "0", role: "region", "aria-label": "Partitions by topic and member" },
      h("table", { class: length > LINE ? "upright" : null },
        h("thead", {}, h("tr", {}, h("th", { scope: "col" }, "Topic"),
          hasTrouble && h("th", { scope: "col", class: "dead" }, h("span", {}, "not served")),
          members.map((member) => h("th", { scope: "col", class: cluster.dead.has(member.id) ? "dead" : null, title: member.id },
            h("span", {}, member.id))))),
        h("tbody", {}, list.slice(0, shown).map((topic) => row(topic, cluster, members, hasTrouble))))),
    rest > 0
      ? h("p", { class: "more" }, h("button", { type: "button", "data-action": "more-topics" }, `Show ${Math.min(rest, PAGE)} more`),
        ` of ${plural(rest, "topic")} not shown`)
      : null,
  ];
}

function row(topic, cluster, members, hasTrouble) {
  const sum = cluster.sumOf(topic);
  return h("tr", {}, h("th", { scope: "row", title: topic.name }, topic.name,
      sum.pinned ? h("small", {}, `${count(sum.pinned)} pinned`) : null),
    hasTrouble && h("td", { class: sum.without ? "bad" : null }, sum.without ? count(sum.without) : ""),
    members.map((member) => {
      const n = sum.owners.get(member.id) ?? 0;
      const shade = Math.ceil((SHADES * n) / topic.rows.size);
      return h("td", { class: n ? `s${shade}${cluster.dead.has(member.id) ? " dead" : ""}` : null }, n ? count(n) : "");
    }));
}
