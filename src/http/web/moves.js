// Partitions on their way to another member.

import { bytes, h, plural } from "./dom.js";

const SHOWN = 20;

// Targets report to the leader; no other node knows.
function progressOf(move, isKnown) {
  const p = move.progress;
  const none = isKnown ? "no progress reported" : "progress not known";
  if (!p) return [h("progress", { max: 1, value: 0, "aria-label": none }), h("small", {}, none)];
  const text = p.total_bytes ? `${p.phase} ${Math.floor((100 * p.copied_bytes) / p.total_bytes)}% of ${bytes(p.total_bytes)}` : p.phase;
  return [h("progress", { max: p.total_bytes || 1, value: p.copied_bytes, "aria-label": text }), h("small", {}, text)];
}

export function moves(list, isKnown) {
  if (!list.length) return h("p", { class: "fine" }, "No moves in flight");
  const rest = list.length - SHOWN;
  return [
    h("ul", {}, list.slice(0, SHOWN).map((move) =>
      h("li", { class: move.blocked ? "blocked" : null },
        h("span", { class: "id" }, `${move.topic}/${move.partition}`),
        h("span", { class: "way" }, move.from || "nobody", h("i", { "aria-label": "to" }, "→"), move.to),
        h("span", { class: "progress" }, progressOf(move, isKnown)),
        move.blocked ? h("span", { class: "notes" }, move.way_out ?? move.blocked) : null))),
    rest > 0 ? h("p", { class: "more" }, `and ${plural(rest, "more move")}`) : null,
  ];
}
