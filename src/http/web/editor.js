// Drafts of policy changes, and the requests that preview and apply them.

import { ApiError, request, usePolicies } from "./api.js";
import { openDialog } from "./dialog.js";
import { h, redraw } from "./dom.js";
import { effectLines, faultLines, simulationResult, trialResult } from "./preview.js";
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

/**
 * Advisory warnings are only in `warning_details`, which a leader before 0.7.0 does not send.
 * @param {Api.HasWarnings} [response]
 */
const messagesOf = (response) => response?.warning_details?.map(({ message }) => message) ?? response?.warnings ?? [];

/** @param {Api.HasWarnings} response */
const warningsOf = (response) => messagesOf(response).map((text) => notice("warn", text));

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
  /** @type {import("./code.js").Mark[]} The lines that the last preview found fault with. */
  marks = [];

  /** @param {string} kind */
  constructor(kind) {
    this.kind = kind;
  }

  clearResult() {
    this.revision++;
    this.result = undefined;
    this.marks = [];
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

  /** Marks the first line of this policy that the text names. @param {Tone} tone @param {string} text */
  mark(tone, text, traceback = "") {
    const place = new RegExp(`(?:^|[^\\w.])${this.kind}\\.lua:(\\d+): ?(.*)`);
    const [, line, message] = place.exec(text) ?? [undefined, place.exec(traceback)?.[1], text];
    if (line && !this.marks.some((mark) => mark.line === Number(line))) {
      this.marks.push({ line: Number(line), tone, message });
    }
  }

  /**
   * Sends a request that changes nothing, and marks the lines in its error or warnings.
   * @param {string} method @param {string} path @param {object} [body] @param {Record<string, string>} [headers]
   */
  async probe(method, path, body, headers) {
    const { revision } = this;
    const { data } = await request(method, path, body, headers).catch((error) => {
      if (revision === this.revision && error instanceof ApiError) this.mark("bad", error.message, error.traceback);
      throw error;
    });
    if (revision !== this.revision) throw new Error("The input changed during the preview. Run it again.");
    for (const text of messagesOf(data.warnings ? data : data.intents?.[0])) this.mark("warn", text);
    return data;
  }

  /** @param {object} body @returns {Promise<Api.Trial>} */
  trial(body) {
    return this.probe("POST", buildPath(["policies", this.kind, "try"]), body);
  }

  /**
   * Returns the simulated effect of a change, and its warnings. A failed simulation must not prevent a repair.
   * @param {() => Promise<object>} readChange returns the fields of a trial run
   * @returns {Promise<{lines: string[], warnings: string[]}>}
   */
  async effect(readChange) {
    if (!SIMULATED.includes(this.kind)) return { lines: [], warnings: [] };
    return readChange()
      .then((change) => this.trial({ ...change, simulate: { add: 0 } }))
      .then(({ simulation, fault_trial: faults, ...trial }) => ({
        lines: [...simulation ? effectLines(simulation) : [], ...faults ? faultLines(faults) : []],
        warnings: messagesOf(trial),
      }), (error) => ({ lines: [], warnings: [`The review failed: ${error.message}`] }));
  }

  /**
   * Opens the dialog that reviews a change, and sends it once that is confirmed.
   * @param {{title: string, version: number, method: string, path: string[], body?: object,
   *   readChange: () => Promise<object>}} change the server rejects it unless `version` is still the newest
   */
  confirm({ title, version, method, path, body, readChange }) {
    const parts = ["policies", this.kind, ...path];
    const headers = { "If-Match": `"${version.toString(16).padStart(16, "0")}"` };
    /** @returns {Promise<import("./dialog.js").Preview>} */
    const preview = async () => {
      /** @type {Api.DryRun} */
      const dry = await this.probe(method, buildPath(parts, { dry_run: true }), body, headers);
      if (!dry.would) return { allowed: false, notes: dry.reasons.map(({ message }) => ["bad", message]) };
      const { lines, warnings } = await this.effect(readChange);
      /** @type {import("./dialog.js").Preview["notes"]} */
      const notes = [["info", "The change takes effect at once, on all servers."]];
      for (const text of lines) notes.push(["plain", text]);
      for (const text of new Set([...messagesOf(dry.intents[0]), ...warnings])) notes.push(["warn", text]);
      return { allowed: true, notes };
    };
    const run = async () => {
      const { data } = await request(method, buildPath(parts), body, headers);
      this.discard();
      return `Version ${data.version} is active. To undo the change, run \`veena policy undo ${data.version}\`.`;
    };
    openDialog({ label: title, title, preview, run });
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
  const verdicts = trial.fault_trial ? faultLines(trial.fault_trial) : [];
  return () => [warningsOf(trial), verdicts.map((text) => notice("plain", text)),
    trial.simulation && simulationResult(trial.simulation)];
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
  const apply = () => draft.run(async () => {
    const fields = change();
    draft.confirm({ title: `Change the ${draft.kind} policy`, version: draft.baseVersion, method, path: [],
      body: { ...fields, note: draft.inputs.note }, readChange: async () => fields });
    return draft.result;
  });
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
      button("Apply", apply, { disabled, class: "primary" })),
  ], simulated && reportPicker(draft));
}
