// A policy's versions, the differences between them, and the rollback.

import { isAdmin } from "./access.js";
import { diff } from "./diff.js";
import { byId, h } from "./dom.js";
import { Draft } from "./draft.js";
import { UNKNOWN } from "./format.js";
import { confirmChange } from "./review.js";
import { currentQuery, hrefWith } from "./route.js";
import { BUILT_IN_REFERENCE, readSource, useSource } from "./versions.js";
import { badge, button, card, empty, inline, loaded, muted, selector, table, time } from "./widgets.js";

/** @param {string} kind @param {Api.Version} from @param {Api.Version} to @param {string} [lib] */
function sourceDiff(kind, from, to, lib) {
  const [old, next] = [useSource(kind, from, lib), useSource(kind, to, lib)];
  return [
    h("h3", {}, lib ? `lib/${lib}.lua` : `${kind}.lua`),
    loaded(old, "the source", (before) => loaded(next, "the source", (after) =>
      (from.source !== "pushed" && BUILT_IN_REFERENCE.test(after)
        ? empty(`Version ${to.version} runs the built-in policy`) : diff(before, after)))),
  ];
}

/** @param {Api.Version} v */
const versionName = (v) => (v.version ? `version ${v.version}` : "file or built-in");

/** @param {Api.Version} v */
const paramLines = ({ params = {} }) =>
  Object.keys(params).sort().map((name) => `${name} = ${JSON.stringify(params[name])}`).join("\n");

/** @param {string} kind @param {Api.Version} from @param {Api.Version} to */
const differences = (kind, from, to) => [
  h("h3", {}, "Overrides"),
  diff(paramLines(from), paramLines(to)),
  [undefined, ...new Set([...from.lib ?? [], ...to.lib ?? []])].map((lib) => sourceDiff(kind, from, to, lib)),
];

/** @param {string} kind @param {Api.Version[]} versions */
function comparison(kind, versions) {
  const query = currentQuery();
  const to = versions.find((v) => String(v.version) === query.to) ?? versions[0];
  const from = versions.find((v) => String(v.version) === query.from) ?? versions[versions.indexOf(to) + 1] ?? to;
  const options = versions.map((v) => [String(v.version), versionName(v)]);
  return card("Diff", differences(kind, from, to), inline(selector("from", "From", String(from.version), options),
    selector("to", "to", String(to.version), options)));
}

/** Returns the fields with which a trial run uses a stored version. @param {string} kind @param {Api.Version} v */
async function readVersion(kind, v) {
  const modules = await Promise.all((v.lib ?? []).map(async (name) => [name, await readSource(kind, v, name)]));
  const lib = v.source === "pushed" ? Object.fromEntries(modules) : undefined;
  return { source: await readSource(kind, v), lib, params: v.params };
}

/** @param {Api.Version} v */
function howMade({ version, source, copy_of: original }) {
  if (original) return `rollback to version ${original}`;
  return version > 0 && source !== "pushed" && "reset to the file or built-in policy";
}

/** @param {Api.Version} v */
const versionCell = (v) => inline(
  h("a", { href: hrefWith({ to: v.version, from: null }), onclick: () => byId("diff").scrollIntoView() }, versionName(v)),
  muted(howMade(v)));

/** @param {string} kind @param {Api.Version[]} versions */
export function historyTab(kind, versions) {
  if (versions.length === 1) return card(null, empty("This policy has never been changed"));
  const [active] = versions;
  /** @param {Api.Version} v */
  const rollBack = (v) => {
    // The diff and the review are about this version, so "Check again" must not adopt a newer one.
    const draft = new Draft(kind);
    draft.follow(active.version, {});
    confirmChange(draft, {
      title: `Roll ${kind} back to ${v.source === "pushed" ? `version ${v.version}` : "the file or built-in policy"}`,
      readFields: async (settings) => ({ ...await readVersion(kind, v), rollback: { settings } }),
      details: () => differences(kind, active, v),
      ...(v.source === "pushed" ? { method: "POST", path: ["rollback"], body: { version: v.version } }
        : { method: "DELETE", path: [] }),
    });
  };
  return [
    card(null, table(versions, [
      { title: "Version", style: "text", cell: versionCell },
      { title: "When", style: "wide", cell: (v) => time(v.at) },
      { title: "Author", style: "wide", cell: (v) => v.author ?? UNKNOWN },
      { title: "Note", style: "text wide", cell: (v) => v.note },
      { title: "State", style: "number",
        cell: (v) => (v === active ? badge("good", "current") : isAdmin() && button("Roll back", () => rollBack(v))) },
    ], "", versionName)),
    h("div", { id: "diff" }, comparison(kind, versions)),
  ];
}
