// Policies: whose is in force, what it decided last; and the editor, where one is tried and pushed.

import { age, count, h, plural } from "./dom.js";
import { ask, exchange } from "./feed.js";

const since = (at) => `${age(Math.max(0, Date.now() / 1000 - at))} ago`;

function origin(policy) {
  if (!policy) return "none";
  if (policy.source !== "pushed") return policy.source;
  return `version ${policy.version} by ${policy.author || "anonymous"}, ${since(policy.at)}${policy.note ? `: ${policy.note}` : ""}`;
}

function decided(decision) {
  if (!decision) return "no recent decisions";
  const did = decision.intents.length ? plural(decision.intents.length, "intent") : "nothing to do";
  return `${since(decision.at)}: ${did}${decision.reason ? `, ${decision.reason}` : ""}`;
}

// known: { kinds, policies, control, decisions }, decisions the newest last; null: nobody leads, and nobody decides.
export function policies(known) {
  if (!known) return h("p", { class: "fine" }, "Unavailable without a leader");
  return h("ul", {}, known.kinds.map((kind) => {
    const policy = known.policies.find((one) => one.kind === kind);
    const paused = known.control.find((one) => one.kind === kind && one.paused);
    const fault = policy?.fault && `${policy.state === "fallback" ? "failed, using the fallback" : "failed"}: ${policy.fault.message}`;
    return h("li", { class: fault ? "dead" : paused ? "draining" : null },
      h("span", { class: "id" }, kind),
      h("span", { class: "role" }, origin(policy)),
      h("span", { class: "notes" }, fault ?? (paused ? `paused: ${paused.reason}` : decided(known.decisions.findLast((one) => one.kind === kind)))),
      h("button", { type: "button", "data-edit": kind, "aria-label": `Edit the ${kind} policy` }, "Edit"));
  }));
}

// ---- the editor ----

// Prompts for the subject of a trial run, by the field of the request.
const PROMPTS = { topic: "a topic (optional)", member: "a member", assignment: "TOPIC/PARTITION", new: "the new schema, JSON" };
const EMPTY = "-- No policy of this kind is active.\n";

const element = (name) => document.getElementById(`editor-${name}`);
const pathOf = (kind) => `/v1/policies/${kind}`;
let edited = null; // { kind, etag }: what was in force when it was opened

function say(text, isBad) {
  element("result").className = isBad ? "bad" : "";
  element("result").textContent = text;
}

export async function edit(kind) {
  let source = EMPTY;
  edited = { kind, etag: null };
  try {
    edited.field = (await ask("GET", "/v1/policies")).subjects?.[kind];
    const answer = await exchange("GET", pathOf(kind));
    source = answer.value;
    edited.etag = answer.headers.get("ETag");
    say("");
  } catch (e) {
    say(e.message, e.status !== 404);
  }
  element("title").textContent = `The ${kind} policy`;
  element("source").value = source;
  element("note").value = "";
  element("subject").value = "";
  element("subject").hidden = !PROMPTS[edited.field];
  element("subject").placeholder = `Try for ${PROMPTS[edited.field]}`;
  document.getElementById("editor").showModal();
  element("source").setSelectionRange(0, 0);
}

const intent = ({ topic, partition, member, to, leader, reason }) =>
  [topic ? `${topic}/${partition}` : member, to && `to ${to}`, leader && `led by ${leader}`, reason && `(${reason})`].filter(Boolean).join(" ");

const warnings = (result) => (result.warnings ?? []).map((text) => `warning: ${text}`);

async function tryIt() {
  const body = { source: element("source").value };
  const { field } = edited;
  const subject = element("subject").value.trim();
  if (subject) body[field] = field === "new" ? JSON.parse(subject) : subject;
  const result = await ask("POST", `${pathOf(edited.kind)}/try`, JSON.stringify(body), { "Content-Type": "application/json" });
  say([
    `${result.reason || "No reason given"}. Nothing was changed; ${count(result.instructions)} instructions, ${result.ms} ms.`,
    ...result.intents.map((one) => `would: ${intent(one)}`),
    ...result.refused.map((one) => `refused, ${one.code}: ${intent(one.intent)}`),
    ...warnings(result),
    ...result.logs.map((line) => `log: ${line}`),
  ].join("\n"));
}

async function push() {
  const headers = { "Content-Type": "text/x-lua", ...(edited.etag && { "If-Match": edited.etag }) };
  const note = encodeURIComponent(element("note").value);
  const answer = await exchange("PUT", `${pathOf(edited.kind)}?note=${note}`, element("source").value, headers);
  edited.etag = (await exchange("GET", pathOf(edited.kind))).headers.get("ETag");
  say([`Active on all servers as version ${answer.value.policies[0].version}.`, ...warnings(answer.value)].join("\n"));
}

const actions = { try: tryIt, push, close: () => document.getElementById("editor").close() };

export async function act(name) {
  try {
    await actions[name]();
  } catch (e) {
    say(e.message, true);
  }
}
