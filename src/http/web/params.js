// A policy's parameters, with where each value comes from.

import { request, use, useLoader } from "./api.js";
import { h } from "./dom.js";
import { draftOf, usePolicyStamp } from "./draft.js";
import { changePanel, parseJson } from "./panel.js";
import { buildPath, href } from "./route.js";
import { ORIGINAL, useActiveSource, useSource } from "./versions.js";
import { badge, card, facts, link, loaded, muted, pairs, table } from "./widgets.js";

/** Where the value of a parameter comes from, by the API's `origins`. @type {Record<string, string>} */
const ORIGINS = {
  setting: "cluster setting", layout: "from the layout", placement_override: "override of placement",
  placement_source: "source of placement",
};

/**
 * The server loads the policy for this, so it is requested only when a policy or a setting has changed. It needs the
 * admin grant.
 * @param {string} kind @param {Api.Version} active
 * @returns {import("./api.js").Resource<Api.Parameters & {version: number}>}
 */
export const useParams = (kind, active) => useLoader(`params ${kind}`, async () => {
  const { data } = await request("POST", buildPath(["policies", kind, "try"]), { show_params: true });
  return { data: { ...data, version: active.version }, pollMs: Infinity };
}, JSON.stringify([active.version, usePolicyStamp(), use(["settings"]).data]));

/** @param {unknown} value */
export const paramText = (value) => (typeof value === "string" ? value : JSON.stringify(value));

/** @param {string} token a string or a character of Lua */
function jsonToken(token) {
  if (token.length > 1 && token[0] === "'") return `"${token.slice(1, -1).replace(/\\'/g, "'").replace(/"/g, '\\"')}"`;
  return { "{": "[", "}": "]" }[token] ?? token;
}

/**
 * A description is a comment in Lua, so its example of a list has braces. Such a list is accepted beside JSON.
 * @param {string} name @param {string} text
 */
function parseParam(name, text) {
  /** @type {string[]} */
  const tokens = text.match(/"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|\S/g) ?? [];
  const isLuaList = tokens.includes("{") && !tokens.includes(":") && tokens.length > 2;
  if (!isLuaList) return parseJson(name, text);
  return parseJson(name, tokens.filter((token, i) => token !== "," || tokens[i + 1] !== "}").map(jsonToken).join(""));
}

/** A value that equals its default is reset. @param {import("./draft.js").Draft} draft @param {Api.Params} defaults */
const changedParams = ({ edits }, defaults) => Object.fromEntries([...edits].map(([name, { text }]) => {
  if (text === paramText(defaults[name])) return [name, null];
  return [name, typeof defaults[name] === "string" ? text : parseParam(name, text)];
}));

/**
 * A parameter's description is the comment after its declaration, or else the comment lines above it.
 * @param {string} source @param {string} name
 */
function describeParam(source, name) {
  const lines = source.slice(Math.max(source.search(/\bparams\s*=\s*\{/), 0)).split(/\r?\n/);
  const declares = lines.map((line) => /^\s*(?:params\s*=\s*\{\s*)?(\w+)\s*=/.exec(line)?.[1]);
  const at = declares.indexOf(name);
  if (at < 0) return "";
  const trailing = /^(?:[^"'-]|"[^"]*"|'[^']*'|-(?!-))*--+\s*(.*)/.exec(lines[at])?.[1];
  let first = at;
  while (!trailing && first > 0 && /^\s*--/.test(lines[first - 1])) first--;
  return trailing ?? lines.slice(first, at).map((line) => line.replace(/^\s*--+\s*/, "")).join(" ");
}

/** @param {string} kind @param {Api.Version[]} versions */
export function paramsTab(kind, [active]) {
  const resource = useParams(kind, active);
  const draft = draftOf(kind, "params");
  const { params = {}, defaults = {}, origins = {}, belongs_to: owners = {} } = resource.data ?? {};
  const texts = Object.fromEntries(Object.entries(params).map(([name, value]) => [name, paramText(value)]));
  if (resource.data) draft.follow(resource.data.version, texts);
  // A wrapper inherits the parameters of the built-in policy.
  const sources = [useActiveSource(kind, active).data?.text ?? "", useSource(kind, ORIGINAL).data ?? ""];
  /** @param {string} name */
  const description = (name) => sources.map((source) => describeParam(source, name)).find(Boolean)
    ?.replace(/^or /, () => `${JSON.stringify(defaults[name])}, or `);
  /** @param {string} name */
  const input = (name) => h("input", {
    "aria-label": name, spellcheck: "false", value: draft.edits.get(name)?.text ?? texts[name],
    oninput: ({ target }) => draft.edit(name, target.value, texts[name]),
  });
  /** @param {string} name */
  const value = (name) => {
    if (!Object.hasOwn(owners, name)) return input(name);
    const where = owners[name] === "layout" ? link(href(["policies", "layout"]), "Set it in the layout")
      : `Set it with veena settings set ${name}=VALUE`;
    return [h("code", {}, JSON.stringify(params[name])), h("p", { class: "muted" }, where)];
  };
  /** @param {string} name */
  const state = (name) => {
    if (draft.hasChanges && draft.edits.has(name)) return badge("warn", "edited");
    const from = origins[name] ?? "default";
    return badge(from === "override" || from.startsWith("placement_") ? "info" : "plain", ORIGINS[from] ?? from);
  };
  const names = [...new Set([...Object.keys(params), ...draft.edits.keys()])].sort();
  const ownFirst = [...names.filter((name) => !owners[name]), ...names.filter((name) => owners[name])];
  return [
    card(null, [
      resource.error && facts({ Overrides: pairs(active.params) }),
      loaded(resource, "the parameters", () => table(ownFirst, [
        { title: "Parameter", style: "text", cell: (name) => [name, h("p", { class: "muted" }, description(name))] },
        { title: "Value", style: "text", cell: value },
        { title: "State", style: "wide", cell: state },
        { title: "Default", style: "name wide", cell: (name) => muted(paramText(defaults[name])) },
      ], "This policy declares no parameters", (name) => name)),
    ]),
    changePanel(draft, "PATCH", () => ({ params: changedParams(draft, defaults) })),
  ];
}
