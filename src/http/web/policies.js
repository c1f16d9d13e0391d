// The policy list, and one policy with its parameters, source and history.

import { pause as pauseAction } from "./actions.js";
import { request, use, useHistory, useLoader, usePolicies } from "./api.js";
import { codeEditor } from "./code.js";
import { actionButton } from "./dialog.js";
import { diff } from "./diff.js";
import { h } from "./dom.js";
import { changePanel, draftOf, parseJson } from "./editor.js";
import { UNKNOWN } from "./format.js";
import { buildPath, currentQuery, href, hrefWith } from "./route.js";
import { TEMPLATES } from "./templates.js";
import {
  badge, button, card, codeBlock, empty, facts, failure, heading, inline, link, loaded, muted, notice, pairs, selector,
  table, tabs, time,
} from "./widgets.js";

/** @type {Api.Version} The state before the first push. */
const ORIGINAL = { version: 0, source: "file" };
const SOURCE_POLL_MS = 30000;
/** What the server stores when only parameters of a built-in policy are set. */
const BUILT_IN_REFERENCE = /^--!veena 2\nreturn \(require "shipped\.\w+"\)\n$/;

/** @returns {Api.Pause[]} */
const usePauses = () => use(["control"]).data?.control ?? [];

/** @param {string} kind */
const usePolicy = (kind) => usePolicies().data?.policies.find((policy) => policy.kind === kind);

/**
 * The server loads the policy for this, so it is requested once per version. It needs the admin grant.
 * @param {string} kind @param {Api.Version} active
 * @returns {import("./api.js").Resource<{params: Api.Params, defaults: Api.Params}>}
 */
function useParams(kind, active) {
  if (!usePolicies().data) return { error: usePolicies().error };
  return useLoader(`params ${kind} ${active.version} ${usePolicy(kind)?.sha256}`, async () =>
    ({ ...await request("POST", buildPath(["policies", kind, "try"]), { show_params: true }), pollMs: Infinity }));
}

/** @param {string} kind @param {Api.Version} active */
const isReadOnly = (kind, active) => useParams(kind, active).error?.status === 403;

/** @param {string} kind @param {Api.Version} v @param {string} [lib] @returns {import("./api.js").Resource<string>} */
function useSource(kind, v, lib) {
  if (lib && !v.lib?.includes(lib)) return { data: "" };
  const version = v.source === "pushed" ? v.version : 0;
  const source = use(["policies", kind], { version, lib }, { leader: "required", pollMs: SOURCE_POLL_MS });
  return version === 0 && source.error?.status === 404 ? { data: "" } : source;
}

/** @param {string} kind */
function stateBadges(kind) {
  const policy = usePolicy(kind);
  const paused = usePauses().some((pause) => pause.kind === kind && pause.paused) && badge("warn", "paused");
  if (policy?.fault) return inline(badge("bad", policy.state === "active" ? "failing" : policy.state), paused);
  return paused || (policy ? badge("good", policy.state) : badge("plain", usePolicies().data ? "not set" : "unknown"));
}

/** @param {Api.Policy} [policy] */
function origin(policy) {
  if (!policy) return UNKNOWN;
  return { pushed: `version ${policy.version}`, shipped: "built-in" }[policy.source] ?? policy.source;
}

export function policiesView() {
  const list = usePolicies();
  const pausable = usePauses().map((pause) => pause.kind); // Known without a leader.
  const rows = (list.data?.kinds ?? (list.error ? pausable : [])).map((kind) => ({ kind, policy: usePolicy(kind) }));
  return [
    heading("Policies"),
    card(null, [loaded(list, "the active policies", () => null), rows.length > 0 && table(rows, [
      { title: "Policy", cell: ({ kind }) => link(href(["policies", kind]), kind) },
      { title: "State", cell: ({ kind }) => stateBadges(kind) },
      { title: "Source", cell: ({ policy }) => origin(policy) },
      { title: "Overrides", style: "wide", cell: ({ policy }) => (policy ? pairs(policy.params) : UNKNOWN) },
      { title: "Changed", style: "wide", cell: ({ policy: p }) => [time(p?.at), p?.author && ` by ${p.author}`] },
      { title: "Note", style: "text wide", cell: ({ policy }) => policy?.fault?.message ?? policy?.note },
    ])]),
  ];
}

/**
 * @param {import("./editor.js").Draft} draft @param {Api.Version} active
 * @param {string} method @param {() => object} change
 */
function panel(draft, active, method, change) {
  if (isReadOnly(draft.kind, active)) return notice("plain", "You need the `admin` grant to preview or apply changes.");
  const subject = usePolicies().data?.subjects?.[draft.kind] ?? "";
  return changePanel(draft, { method, subject, version: active.version, change });
}

// ---- parameters ----

/** @param {unknown} value */
const paramText = (value) => (typeof value === "string" ? value : JSON.stringify(value));

/**
 * A description is a comment in Lua, so its example of a list has braces. Such a list is accepted beside JSON.
 * @param {string} name @param {string} text
 */
function parseParam(name, text) {
  /** @type {string[]} */
  const tokens = text.match(/"(?:[^"\\]|\\.)*"|[^]/g) ?? [];
  const isLuaList = tokens.includes("{") && !tokens.includes(":") && !/^\s*\{\s*\}\s*$/.test(text);
  return parseJson(name, isLuaList ? tokens.map((token) => ({ "{": "[", "}": "]" })[token] ?? token).join("") : text);
}

/** A value that equals its default is reset. @param {Map<string, string>} edits @param {Api.Params} defaults */
const changedParams = (edits, defaults) => Object.fromEntries([...edits].map(([name, text]) => {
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
function paramsTab(kind, [active]) {
  if (usePolicies().data && !usePolicy(kind)) return card(null, empty("No policy is set. Write one under Source."));
  const resource = useParams(kind, active);
  const draft = draftOf(kind, "params");
  const { params = {}, defaults = {} } = resource.data ?? {};
  // A wrapper inherits the parameters of the built-in policy.
  const sources = [active, ORIGINAL].map((version) => useSource(kind, version).data ?? "");
  /** @param {string} name */
  const description = (name) => sources.map((source) => describeParam(source, name)).find(Boolean)
    ?.replace(/^or /, () => `${JSON.stringify(defaults[name])}, or `);
  /** @param {string} name */
  const input = (name) => h("input", {
    "aria-label": name, spellcheck: "false", value: draft.edits.get(name) ?? paramText(params[name]),
    oninput: ({ target }) => draft.edit(name, target.value, paramText(params[name]), active.version),
  });
  /** @param {string} name */
  const state = (name) => (draft.edits.has(name) ? badge("warn", "edited")
    : Object.hasOwn(active.params ?? {}, name) ? badge("info", "override") : badge("plain", "default"));
  return [
    card(null, [
      resource.error && facts({ Overrides: pairs(active.params) }),
      loaded(resource, "the other parameters' values", () => table(Object.keys(params).sort(), [
        { title: "Parameter", style: "text", cell: (name) => [name, h("p", { class: "muted" }, description(name))] },
        { title: "Value", style: "text", cell: input },
        { title: "State", style: "wide", cell: state },
        { title: "Default", style: "name wide", cell: (name) => muted(paramText(defaults[name])) },
      ], "This policy declares no parameters"), "the `admin` grant"),
    ]),
    panel(draft, active, "PATCH", () => ({ params: changedParams(draft.edits, defaults) })),
  ];
}

// ---- source and history ----

/** @param {string} kind @param {boolean} isBuiltIn otherwise a file in --policy-dir may take its place */
const originalCard = (kind, isBuiltIn) => card(isBuiltIn ? "Built-in policy" : "File or built-in policy",
  loaded(useSource(kind, ORIGINAL), "the source", (value) =>
    codeEditor({ label: "Built-in source", value, readOnly: true })));

/** @param {string} kind @param {Api.Version[]} versions */
function sourceTab(kind, [active]) {
  const draft = draftOf(kind, "source");
  const source = useSource(kind, active);
  const edited = draft.edits.get("source");
  const readOnly = isReadOnly(kind, active);
  const isReference = BUILT_IN_REFERENCE.test(source.data ?? "");
  const isBuiltIn = isReference || usePolicy(kind)?.source === "shipped";
  const template = isBuiltIn && !readOnly ? TEMPLATES[kind] : undefined;
  const extendsBuiltIn = active.source === "pushed" && source.data?.includes(`shipped.${kind}`);
  // The list of policies tells a built-in one from a file, and so decides what the editor opens.
  const resource = usePolicies().data || usePolicies().error ? source : {};
  const editor = card(`${kind}.lua`, loaded(resource, "the source", (text) => codeEditor({
    label: "Source", value: edited ?? template ?? text, readOnly, marks: draft.marks,
    onChange: (value) => draft.edit("source", value, template ?? text, active.version),
  })), template && muted("A template; the built-in policy is active"));
  return [
    h("div", { class: (template || extendsBuiltIn) && "columns" }, editor,
      (template || extendsBuiltIn) && originalCard(kind, isBuiltIn)),
    edited !== undefined && source.data !== undefined && !template && card("Your changes", diff(source.data, edited)),
    panel(draft, active, "PUT", () => ({ source: draft.edits.get("source") ?? template })),
  ];
}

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

/** @param {string} kind @param {Api.Version[]} versions */
function comparison(kind, versions) {
  const query = currentQuery();
  const to = versions.find((v) => String(v.version) === query.to) ?? versions[0];
  const from = versions.find((v) => String(v.version) === query.from) ?? versions[versions.indexOf(to) + 1] ?? to;
  const options = versions.map((v) => [String(v.version), versionName(v)]);
  return card("Diff", [
    h("h3", {}, "Overrides"),
    diff(paramLines(from), paramLines(to)),
    [undefined, ...new Set([...from.lib ?? [], ...to.lib ?? []])].map((lib) => sourceDiff(kind, from, to, lib)),
  ], inline(selector("from", "From", String(from.version), options),
    selector("to", "to", String(to.version), options)));
}

/** Returns the modules in --policy-dir. @param {string} kind @returns {Promise<Record<string, string>>} */
async function readFileModules(kind) {
  const { data } = await request("POST", buildPath(["policies", kind, "try"]), { page_token: "" });
  return data.file_modules ?? {};
}

/**
 * Returns the fields with which a trial run uses a stored version in place of the active one.
 * @param {string} kind @param {Api.Version} v @param {Api.Version} active
 */
async function readVersion(kind, v, active) {
  const version = v.source === "pushed" ? v.version : 0;
  /** @param {string} [lib] */
  const read = async (lib) => (await request("GET", buildPath(["policies", kind], { version, lib }))).data;
  const modules = await Promise.all((v.lib ?? []).map(async (name) => [name, await read(name)]));
  const resets = Object.fromEntries(Object.keys(active.params ?? {}).map((name) => [name, null]));
  const lib = version ? Object.fromEntries(modules) : await readFileModules(kind);
  return { source: await read(), lib, params: { ...resets, ...v.params } };
}

/** @param {string} kind @param {Api.Version[]} versions */
function historyTab(kind, versions) {
  if (versions.length === 1) return card(null, empty("This policy has never been changed"));
  const draft = draftOf(kind, "history");
  const current = versions[0].version;
  /** @param {Api.Version} v */
  const rollBack = (v) => draft.confirm({
    title: `Roll ${kind} back to ${v.source === "pushed" ? `version ${v.version}` : "the file or built-in policy"}`,
    version: current, readChange: () => readVersion(kind, v, versions[0]),
    ...(v.source === "pushed" ? { method: "POST", path: ["rollback"], body: { version: v.version } }
      : { method: "DELETE", path: [] }),
  });
  return [
    card(null, table(versions, [
      { title: "Version", cell: (v) => link(hrefWith({ to: v.version, from: null }), versionName(v)) },
      { title: "When", style: "wide", cell: (v) => time(v.at) },
      { title: "Author", style: "wide", cell: (v) => v.author ?? UNKNOWN },
      { title: "Note", style: "text", cell: (v) => v.note },
      { title: "State", style: "number", cell: (v) => (v === versions[0] ? badge("good", "current")
        : !isReadOnly(kind, versions[0]) && button("Roll back", () => rollBack(v))) },
    ])),
    comparison(kind, versions),
  ];
}

/** @param {string} kind */
export function policyView(kind) {
  const { tab = "" } = currentQuery();
  const render = tab === "source" ? sourceTab : tab === "history" ? historyTab : paramsTab;
  const policy = usePolicy(kind);
  const pause = usePauses().find((item) => item.kind === kind && item.paused);
  return [
    heading([muted("Policy "), kind], stateBadges(kind), muted(origin(policy)),
      link(href(["decisions"], { kind }), "Decisions"),
      actionButton(usePauses().some((item) => item.kind === kind) && pauseAction(kind, Boolean(pause)))),
    usePolicies().data && failure(usePolicies(), "the policy's state"),
    pause && notice("info", `Paused by ${pause.author}: ${pause.reason}`),
    policy?.engine === "0.3.0" && notice("warn", "This policy runs on the engine of 0.3.0, which ignores the layout."),
    policy?.fault && card("Fault", [notice("bad", policy.fault.message), codeBlock(policy.fault.traceback)]),
    tabs("tab", tab, { "": "Parameters", source: "Source", history: "History" }),
    loaded(useHistory(kind), "this policy", ({ versions }) => render(kind, [...versions, ORIGINAL])),
  ];
}
