// The panel below a policy's editor, which runs the draft once, simulates it, discards it or applies it.

import { usePolicies } from "./api.js";
import { h } from "./dom.js";
import { warningsOf } from "./draft.js";
import { faultLines, simulationResult, trialResult } from "./preview.js";
import { confirmChange, SIMULATED } from "./review.js";
import { button, card, empty, muted, notice } from "./widgets.js";

/** @typedef {import("./draft.js").Draft} Draft */

/** @type {Record<string, string[] | undefined>} The label and an example of a trial run's input, by request field. */
const SUBJECTS = {
  topic: ["New topic, as a name or JSON", '{"name": "orders", "partitions": 12, "replicas": 3}'],
  member: ["Member", "broker-1"],
  assignment: ["Partition", "orders/0"],
  new: ["Schema", '{"type": "object"}'],
  request: ["Request", '{"op": "topic.delete", "topic": "orders"}'],
};

/** @param {string} name @param {string} text */
export function parseJson(name, text) {
  try {
    return JSON.parse(text);
  } catch {
    throw new Error(`${name} is not a valid number, boolean or JSON value`);
  }
}

/** @param {Api.Trial} trial */
const warningNotices = (trial) => warningsOf(trial).map((text) => notice("warn", text));

/** @param {string} word */
function parseTag(word) {
  const [, name, value] = /^([^=]+)=(.*)$/.exec(word) ?? [];
  if (!name) throw new Error(`${word} is not a valid tag; expected TAG=VALUE`);
  return [name, value];
}

/** @param {Draft} draft @param {object} change */
async function simulate(draft, change) {
  const { inputs } = draft;
  const [tags, drain, fail] = [inputs.tags, inputs.drain, inputs.fail].map((text) => text.split(/[\s,]+/).filter(Boolean));
  const scenario = { add: Number(inputs.add), tags: Object.fromEntries(tags.map(parseTag)), drain, fail };
  const trial = await draft.trial({ ...change, simulate: scenario });
  const verdicts = trial.fault_trial ? faultLines(trial.fault_trial) : [];
  return () => [warningNotices(trial), verdicts.map((text) => notice("plain", text)),
    trial.simulation && simulationResult(trial.simulation)];
}

/** @param {Draft} draft @param {object} change @param {string} subject */
async function runOnce(draft, change, subject) {
  const text = draft.inputs.subject.trim();
  const [label, example] = SUBJECTS[subject] ?? [];
  if (!text && ["member", "assignment", "new"].includes(subject)) throw new Error(`Fill in “${label}”, such as ${example}`);
  const input = text ? { [subject]: subject === "new" || text[0] === "{" ? parseJson("The input", text) : text } : {};
  const trial = await draft.trial({ ...change, ...input });
  // A broken active policy must not block the preview of its fix.
  const active = subject === "topic" ? await draft.trial(input).catch(() => undefined) : undefined;
  return () => [warningNotices(trial), trialResult(subject, trial, active)];
}

/** @param {File} file */
async function openReport(file) {
  try {
    const report = JSON.parse(await file.text());
    simulationResult(report); // Fails here, and not in a later render, if the file has another shape.
    return () => [notice("plain", `From ${file.name}`), simulationResult(report)];
  } catch {
    throw new Error(`${file.name} is not a report from \`veena --json simulate\``);
  }
}

/** @param {Draft} draft @param {keyof Draft["inputs"]} name @param {string} label @param {string} [placeholder] */
const field = (draft, name, label, placeholder) => h("label", {}, muted(label), h("input", {
  name, placeholder, value: draft.inputs[name], autocomplete: "off", spellcheck: "false",
  oninput: ({ target }) => {
    draft.inputs[name] = target.value;
    if (name !== "note") draft.clearResult();
  },
}));

/** @param {Draft} draft */
const reportPicker = (draft) => h("label", { class: "file" }, "Open a simulation report", h("input", {
  type: "file",
  onchange: ({ target }) => {
    const file = target.files?.[0];
    if (file) draft.run(() => openReport(file));
    target.value = "";
  },
}));

/** @param {Draft} draft @param {string} method @param {() => object} change builds the request's fields from the draft */
export function changePanel(draft, method, change) {
  const subject = usePolicies().data?.subjects?.[draft.kind] ?? "";
  const simulated = SIMULATED.includes(draft.kind);
  const [label, example] = SUBJECTS[subject] ?? [];
  const apply = () => draft.run(async () => {
    const fields = change();
    confirmChange(draft, { title: `Change the ${draft.kind} policy`, method, path: [],
      body: { ...fields, note: draft.inputs.note }, readFields: async () => fields });
    return draft.result;
  });
  const once = button("Run once", () => draft.preview(async () => runOnce(draft, change(), subject)));
  return card("Preview and apply", [
    simulated && h("div", { class: "form" },
      field(draft, "add", "Add brokers", "0"), field(draft, "tags", "Their tags", "TAG=VALUE"),
      field(draft, "drain", "Drain", "member ids or TAG=VALUE"), field(draft, "fail", "Fail", "member ids or TAG=VALUE"),
      button("Simulate", () => draft.preview(async () => simulate(draft, change()))), !label && once),
    label && h("div", { class: "form" }, field(draft, "subject", label, example), once),
    h("div", { class: "result", role: "status" }, draft.busy ? empty("Working…") : draft.result?.()),
    draft.conflicts.length > 0 &&
      notice("warn", `Version ${draft.active.version} has changed what you are editing. Apply shows the difference.`),
    h("div", { class: "form apply" }, field(draft, "note", "Note for the history"),
      button(draft.discarded ? "Undo discard" : "Discard", () => draft.toggleDiscard(),
        { disabled: !draft.hasChanges && !draft.discarded }),
      button("Apply", apply, { disabled: !draft.hasChanges, class: "primary" })),
  ], simulated && reportPicker(draft));
}
