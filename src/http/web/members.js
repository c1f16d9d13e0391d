// Members: who is alive and how fresh, what each owns.

import { age, count, h, LAG_SAID } from "./dom.js";

function roleOf(member, server) {
  if (server?.leader) return "leader";
  if (server) return server.voter ? "voter" : "learner";
  return member.kind;
}

// Servers are heard by the leader all the time, brokers by their heartbeats.
function heard(member, server) {
  if (server?.leader) return "now";
  if (server && server.contact_ms >= 0) {
    return server.contact_ms < 1000 ? `${server.contact_ms} ms ago` : `${age(server.contact_ms / 1000)} ago`;
  }
  return member.heartbeat_age_seconds === undefined ? "no heartbeat" : `${age(member.heartbeat_age_seconds)} ago`;
}

function notes(member, server) {
  return [
    member.status !== "alive" && member.status,
    member.draining && "draining",
    !member.placeable && "not placeable",
    server?.lag > LAG_SAID && `${count(server.lag)} entries behind`,
    server?.reason,
  ].filter(Boolean).join(", ");
}

// Without a leader nobody judges who is alive: what is shown is what was known last.
export function members(list, servers, isJudged) {
  const most = Math.max(1, ...list.map((member) => member.owned_partitions));
  return h("ul", {}, list.map((member) => {
    const server = servers.find((one) => one.id === member.id);
    const state = member.status !== "alive" ? "dead" : member.draining ? "draining" : "alive";
    return h("li", { class: isJudged ? state : `${state} unsure` },
      h("span", { class: "id", title: `${member.id} at ${member.addr}` }, h("i", { "aria-hidden": "true" }), member.id),
      h("span", { class: "role" }, roleOf(member, server)),
      h("span", { class: "heard" }, heard(member, server)),
      h("span", { class: "owned" },
        h("progress", { role: "meter", max: most, value: member.owned_partitions, "aria-label": `partitions of ${member.id}` }),
        h("b", {}, count(member.owned_partitions))),
      h("span", { class: "notes" }, notes(member, server)));
  }));
}
