// Drafts of policy changes, and the requests that preview and apply them.

import { ApiError, refreshAll, request, useNode, usePolicies } from "./api.js";
import { h, redraw } from "./dom.js";
import { effectLines, simulationResult, trialResult } from "./preview.js";
import { buildPath } from "./route.js";
import { button, card, empty, muted, notice } from "./widgets.js";

const SIMULATED = ["layout", "placement", "rebalance", "liveness", "failover"];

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

/** @param {{warnings?: string[]}} response */
const warningsOf = ({ warnings = [] }) => warnings.map((text) => notice("warn", text));

/** Changes with any policy, since a preview also runs those of other kinds. */
const usePolicyStamp = () => usePolicies().data?.policies.map((p) => `${p.kind} ${p.version} ${p.sha256}`).join();

/** The unsaved state of one tab of one policy. It survives navigation within the dashboard. */
export class Draft {
  /** @type {Map<string, string>} The edited source, or the edited parameters by name. */
  edits = new Map();
  inputs = { note: "", subject: "", add: "", drain: "", fail: "" };
  /** The version that the first edit was based on. The server rejects the change if another came in between. */
  baseVersion = 0;
  /** Counts edits, so that a preview is never shown beside input that it did not use. */
  revision = 0;
  busy = false;
  /** @type {(() => Child) | undefined} */
  result;

  /** @param {string} kind */
  constructor(kind) {
    this.kind = kind;
  }

  clearResult() {
    this.revision++;
    this.result = undefined;
    redraw();
  }

  /** @param {string} name @param {string} text @param {string} original @param {number} version */
  edit(name, text, original, version) {
    if (!this.edits.size) this.baseVersion = version;
    if (text === original) this.edits.delete(name);
    else this.edits.set(name, text);
    this.clearResult();
  }

  discard() {
    this.edits.clear();
    this.inputs.note = "";
    this.clearResult();
  }

  /** @param {() => Promise<(() => Child) | undefined>} action returns a function that renders its result */
  async run(action) {
    if (this.busy) return;
    this.busy = true;
    redraw();
    this.result = await action().catch((error) => () => notice("bad", error.message));
    this.busy = false;
    redraw();
  }

  /** Like run, for a result that depends on the active policies. @param {() => Promise<() => Child>} action */
  preview(action) {
    let stamp = usePolicyStamp();
    return this.run(async () => {
      const render = await action();
      return () => {
        stamp ??= usePolicyStamp();
        return stamp === usePolicyStamp() ? render() : notice("warn", "A policy has changed. Run the preview again.");
      };
    });
  }

  /**
   * Returns the question with the simulated effect of the change. A failed review must not prevent a repair.
   * @param {string} question @param {() => Promise<object>} readChange returns the fields of a trial run
   */
  async withEffect(question, readChange) {
    if (!SIMULATED.includes(this.kind)) return question;
    const lines = await readChange()
      .then((change) => this.trial({ ...change, simulate: { add: 0 } }))
      .then(effectLines, (error) => [`Warning: the review failed: ${error.message}`]);
    return `${lines.join("\n")}\n\n${question}`;
  }

  /**
   * @param {string} question @param {number} version the server rejects the change unless this is still the newest
   * @param {string} method @param {string[]} path below the policy @param {object} [body]
   */
  async write(question, version, method, path, body) {
    if (!confirm(`${question} This takes effect at once in cluster ${useNode().data?.cluster}.`)) return this.result;
    try {
      const { data } = await request(method, buildPath(["policies", this.kind, ...path]), body,
        { "If-Match": `"${version.toString(16).padStart(16, "0")}"` });
      this.discard();
      return () => [notice("good", `Version ${data.version} is active.`), warningsOf(data)];
    } catch (error) {
      if (error instanceof ApiError && (error.status === 0 || error.status >= 500)) {
        error.message += ". Check the history before you retry: the change may have been applied.";
      }
      throw error;
    } finally {
      refreshAll();
    }
  }

  /** @param {object} body @returns {Promise<Api.Trial>} */
  async trial(body) {
    const { revision } = this;
    const { data } = await request("POST", buildPath(["policies", this.kind, "try"]), body);
    if (revision !== this.revision) throw new Error("The input changed during the preview. Run it again.");
    return data;
  }

  status() {
    return h("div", { class: "result", role: "status" }, this.busy ? empty("Working…") : this.result?.());
  }
}

/** @type {Map<string, Draft>} */
const drafts = new Map();

/** @param {string} kind @param {string} tab */
export function draftOf(kind, tab) {
  const draft = drafts.get(`${kind} ${tab}`) ?? new Draft(kind);
  drafts.set(`${kind} ${tab}`, draft);
  return draft;
}

addEventListener("beforeunload", (event) => {
  if ([...drafts.values()].some((draft) => draft.edits.size)) event.preventDefault();
});

/** @param {Draft} draft @param {object} change */
async function simulate(draft, change) {
  const { inputs } = draft;
  const [drain, fail] = [inputs.drain, inputs.fail].map((text) => text.split(/[\s,]+/).filter(Boolean));
  const trial = await draft.trial({ ...change, simulate: { add: Number(inputs.add), drain, fail } });
  return () => [warningsOf(trial), trial.simulation && simulationResult(trial.simulation)];
}

/** @param {Draft} draft @param {object} change @param {string} subject */
async function runOnce(draft, change, subject) {
  const text = draft.inputs.subject.trim();
  const input = text ? { [subject]: subject === "new" || text[0] === "{" ? parseJson("The input", text) : text } : {};
  const trial = await draft.trial({ ...change, ...input });
  // A broken active policy must not block the preview of its fix.
  const active = subject === "topic" ? await draft.trial(input).catch(() => undefined) : undefined;
  return () => [warningsOf(trial), trialResult(trial, active)];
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

/**
 * @param {Draft} draft
 * @param {{method: string, subject: string, version: number, change: () => object}} options `change` builds the
 *   request's fields from the draft, and `version` is the active one
 */
export function changePanel(draft, { method, subject, version, change }) {
  const disabled = !draft.edits.size;
  const simulated = SIMULATED.includes(draft.kind);
  const [label, example] = SUBJECTS[subject] ?? [];
  const apply = async () => {
    const fields = change();
    const question = await draft.withEffect(`Change the ${draft.kind} policy?`, async () => fields);
    return draft.write(question, draft.baseVersion, method, [], { ...fields, note: draft.inputs.note });
  };
  const rebase = () => {
    draft.baseVersion = version;
    draft.clearResult();
  };
  const once = button("Run once", () => draft.preview(async () => runOnce(draft, change(), subject)));
  return card("Preview and apply", [
    simulated && h("div", { class: "form" },
      field(draft, "add", "Add brokers", "0"), field(draft, "drain", "Drain", "member ids or TAG=VALUE"),
      field(draft, "fail", "Fail", "member ids or TAG=VALUE"),
      button("Simulate", () => draft.preview(async () => simulate(draft, change()))), !label && once),
    label && h("div", { class: "form" }, field(draft, "subject", label, example), once),
    draft.status(),
    !disabled && draft.baseVersion !== version && h("p", { class: "notice warn" },
      `Version ${version} became active while you were editing. Review it in the history. `,
      button("Keep my changes", rebase)),
    h("div", { class: "form apply" }, field(draft, "note", "Note for the history"),
      button("Discard", () => draft.discard(), { disabled }),
      button("Apply", () => draft.run(apply), { disabled, class: "primary" })),
  ], simulated && reportPicker(draft));
}
