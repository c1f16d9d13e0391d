// Format numbers, sizes and times. A missing value is a dash, never zero.

export const UNKNOWN = "–";

const numbers = new Intl.NumberFormat("en");

/** Natural order: broker-2 comes before broker-10. */
export const natural = new Intl.Collator("en", { numeric: true }).compare;

/** @param {number | null} [n] */
export const count = (n) => (typeof n === "number" ? numbers.format(n) : UNKNOWN);

/** @param {number} n @param {string} noun */
export const plural = (n, noun) => `${count(n)} ${noun}${n === 1 ? "" : "s"}`;

/** @param {number} fraction */
export const percent = (fraction) => `${Math.floor(100 * fraction)}%`;

/** @param {string} code */
export const words = (code) => code.replaceAll("_", " ");

/** Capitalises a server's message, unless it may begin with a name. @param {string} text */
export const sentence = (text) =>
  `${text.replace(/^(the|this|while|other|unless|no|could) /, (word) => word[0].toUpperCase() + word.slice(1))}.`;

/** The API calls a built-in policy "shipped". @param {{source: string, version: number}} policy */
export const origin = ({ source, version }) => ({ pushed: `version ${version}`, shipped: "built-in" })[source] ?? source;

/** @param {number} [n] */
export function bytes(n) {
  if (n === undefined) return UNKNOWN;
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  let unit = 0;
  for (; n >= 1024 && unit < units.length - 1; unit++) n /= 1024;
  return `${n.toFixed(unit ? 1 : 0)} ${units[unit]}`;
}

/** @param {number} [n] */
export const cores = (n) => (n === undefined ? UNKNOWN : `${n.toFixed(2)} cores`);

/** A figure of a load report, whose name gives its unit. @param {string} name @param {number} [n] */
export function figure(name, n) {
  const rate = /_(per_s|rate)$/.test(name) ? "/s" : "";
  if (name === "cpu") return cores(n);
  return (/bytes|^memory$|^capacity$/.test(name) ? bytes(n) : count(n)) + rate;
}

const TIME_UNITS = Object.entries({ d: 86400000, h: 3600000, m: 60000, s: 1000 });

/** An exact duration, such as 36h. @param {number} ms */
export function duration(ms) {
  const [unit, size] = TIME_UNITS.find(([, size]) => ms % size === 0) ?? ["ms", 1];
  return `${ms / size}${unit}`;
}

/** @param {number} ms */
export function ago(ms) {
  const [unit, size] = TIME_UNITS.find(([, size]) => ms >= size) ?? ["s", 1000];
  return `${Math.max(0, Math.floor(ms / size))}${unit} ago`;
}
