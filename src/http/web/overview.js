// What to know at a glance, and what is wrong.

import { age, count, h, LAG_SAID, plural } from "./dom.js";

const fact = (name, value, note, bad) =>
  h("div", { class: bad ? "bad" : null }, h("dt", {}, name), h("dd", {}, value, note ? h("small", {}, note) : null));

export function overview(status, totals) {
  const { alive, dead, draining } = status.members;
  const without = totals.without ? `${count(totals.without)} not served` : "all served";
  return h("dl", {},
    fact("Leader", status.leader || "none", `term ${status.term}`, !status.leader),
    fact("Members", `${count(alive)} alive`,
      [dead && `${dead} dead`, draining && `${draining} draining`].filter(Boolean).join(", ") || "none dead", dead > 0),
    fact("Topics", count(totals.topics)),
    fact("Partitions", count(totals.partitions),
      [without, totals.pinned && `${count(totals.pinned)} pinned`].filter(Boolean).join(", "), totals.without > 0),
    fact("Moves", count(totals.moving), totals.moving ? "in flight" : "none in flight"),
    fact("Log", count(status.applied_index), status.commit_index - status.applied_index > LAG_SAID
      ? `${count(status.commit_index - status.applied_index)} entries to apply` : "all applied"));
}

// Alarms of this node and of the leader, who alone runs policies; and what is as bad and no alarm of its own: a node that
// stopped, one that hears no leader, entry types that an older server holds back.
export function troubles(status, leader) {
  const list = [];
  if (status.stopped) list.push({ code: "stopped", message: `${status.id} stopped applying: ${status.stopped}`, bad: true });
  if (!status.leader) {
    list.push({ code: "no_leader", message: "No leader is known: writes fail, and this page may be incomplete or stale.", bad: true });
  } else if (status.contact_ms > 5000) {
    list.push({ code: "stale", message: `${status.id} last heard from the leader ${age(status.contact_ms / 1000)} ago: this page may be stale.`, bad: true });
  }
  for (const { code, message, since } of leader.id === status.id ? status.alarms : [...status.alarms, ...leader.alarms]) {
    if (!list.some((known) => known.code === code && known.message === message)) list.push({ code, message, since });
  }
  const held = status.held_back;
  if (held.length) {
    const by = [...new Set(held.map((one) => `${one.by} (${one.build})`))].join(", ");
    list.push({ code: "held_back", message: `${plural(held.length, "entry type")} held back until ${by} runs a newer release.` });
  }
  return list;
}

export function alarms(status, leader) {
  const now = Date.now() / 1000;
  const list = troubles(status, leader);
  if (!list.length) return h("p", { class: "fine" }, "No alarms");
  return h("ul", {}, list.map(({ code, message, since, bad }) =>
    h("li", { class: bad ? "bad" : null }, h("code", {}, code), h("span", {}, message),
      since ? h("small", {}, `for ${age(Math.max(0, now - since))}`) : null)));
}
