// Compare two texts line by line.

import { h } from "./dom.js";
import { empty } from "./widgets.js";

const CONTEXT = 3;
const CELLS_MAX = 4e6; // A larger change is shown as one replaced block.

/** @typedef {{sign: " " | "-" | "+", text: string}} Line */

/** @param {Line["sign"]} sign @param {string[]} lines @returns {Line[]} */
const mark = (sign, lines) => lines.map((text) => ({ sign, text }));

/** Align by the longest common subsequence. @param {string[]} a @param {string[]} b @returns {Line[]} */
function align(a, b) {
  if (a.length * b.length > CELLS_MAX) return [...mark("-", a), ...mark("+", b)];
  const common = Array.from({ length: a.length + 1 }, () => new Uint16Array(b.length + 1));
  for (let i = a.length - 1; i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) {
      common[i][j] = a[i] === b[j] ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
    }
  }
  /** @type {Line[]} */
  const lines = [];
  let [i, j] = [0, 0];
  while (i < a.length && j < b.length) {
    const sign = a[i] === b[j] ? " " : common[i + 1][j] >= common[i][j + 1] ? "-" : "+";
    lines.push({ sign, text: sign === "+" ? b[j] : a[i] });
    if (sign !== "+") i++;
    if (sign !== "-") j++;
  }
  return [...lines, ...mark("-", a.slice(i)), ...mark("+", b.slice(j))];
}

/** @param {string} before @param {string} after */
export function diffLines(before, after) {
  const [a, b] = [before, after].map((text) => (text ? text.replace(/\r?\n$/, "").split(/\r?\n/) : []));
  const shorter = Math.min(a.length, b.length);
  let [head, tail] = [0, 0];
  while (head < shorter && a[head] === b[head]) head++;
  while (head + tail < shorter && a.at(-1 - tail) === b.at(-1 - tail)) tail++;
  return [
    ...mark(" ", a.slice(0, head)),
    ...align(a.slice(head, a.length - tail), b.slice(head, b.length - tail)),
    ...mark(" ", a.slice(a.length - tail)),
  ];
}

/** The changed lines in context, numbered as in `after`. @param {string} before @param {string} after */
export function diff(before, after) {
  const lines = diffLines(before, after);
  const shown = lines.map((_, i) => lines.slice(Math.max(0, i - CONTEXT), i + CONTEXT + 1).some((l) => l.sign !== " "));
  if (!shown.includes(true)) return empty("No differences");
  let number = 0;
  return h("pre", { class: "diff", tabindex: 0 }, lines.map(({ sign, text }, i) => {
    if (sign !== "-") number++;
    if (!shown[i]) return shown[i - 1] && h("span", { class: "muted" }, "⋯");
    return h({ " ": "span", "-": "del", "+": "ins" }[sign], { "data-line": sign !== "-" && number }, `${sign} ${text}`);
  }));
}
