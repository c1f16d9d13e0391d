// The unsaved state of a policy's tab, and the requests that try it without applying it.

import { ApiError, request, usePolicies } from "./api.js";
import { redraw } from "./dom.js";
import { buildPath } from "./route.js";
import { notice } from "./widgets.js";

/** Advisory warnings are only in `warning_details`. @param {Api.HasWarnings} [response] */
export const warningsOf = (response) =>
  response?.warning_details?.map(({ message }) => message) ?? response?.warnings ?? [];

/** Changes with any policy, since a preview also runs those of other kinds. */
export const usePolicyStamp = () => usePolicies().data?.policies.map((p) => `${p.kind} ${p.version} ${p.sha256}`).join();

/** @typedef {{text: string, base: string}} Edit `base` was the active value when the edit began */

/** A draft survives every refresh, and navigation within the dashboard. */
export class Draft {
  /** @type {Map<string, Edit>} The edited source, or the edited parameters by name. */
  edits = new Map();
  /** @type {Map<string, Edit> | undefined} What "Undo discard" restores. */
  discarded;
  inputs = { note: "", subject: "", add: "", tags: "", drain: "", fail: "" };
  /** The version that the page shows, and its values. The server rejects the change if there is a newer one. */
  active = { version: 0, values: /** @type {Record<string, string | undefined>} */ ({}) };
  /** The version that these edits have become, until the page shows it. */
  appliedAs = 0;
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

  get hasChanges() {
    return this.edits.size > 0 && !this.appliedAs;
  }

  /** The edits of values that someone else has changed meanwhile. */
  get conflicts() {
    return [...this.edits].map(([name, { base }]) => ({ name, base, now: this.active.values[name] ?? "" }))
      .filter(({ base, now }) => this.hasChanges && base !== now);
  }

  /** Call this in every render. @param {number} version @param {Record<string, string>} values */
  follow(version, values) {
    this.active = { version, values };
    if (this.appliedAs && version >= this.appliedAs) {
      this.edits.clear();
      this.appliedAs = 0;
    }
    // A request whose outcome was unknown may have applied an edit.
    for (const { name, now } of this.conflicts) {
      if (this.edits.get(name)?.text === now) this.edits.delete(name);
    }
  }

  clearResult() {
    this.revision++;
    this.result = undefined;
    this.marks = [];
    redraw();
  }

  /** @param {string} name @param {string} text @param {string} unedited what the field shows without an edit */
  edit(name, text, unedited, isUndo = false) {
    const undone = this.discarded?.get(name); // The editor's own undo can bring a discarded text back.
    const earlier = this.edits.get(name) ?? (isUndo || undone?.text === text ? undone : undefined);
    const base = earlier?.base ?? this.active.values[name] ?? "";
    if (text === unedited && !this.appliedAs) this.edits.delete(name);
    else this.edits.set(name, { text, base });
    this.appliedAs = 0;
    this.discarded = undefined;
    this.clearResult();
  }

  /** Discards the edits, or restores those that were discarded. */
  toggleDiscard() {
    const restored = this.discarded;
    this.discarded = restored ? undefined : this.edits;
    this.edits = restored ?? new Map();
    this.clearResult();
  }

  /** The fields keep the edits until the new version has loaded. @param {number} version */
  markApplied(version) {
    for (const edit of this.edits.values()) edit.base = edit.text;
    this.appliedAs = version;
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

  /** @param {Tone} tone @param {string} text @param {string} [traceback] */
  mark(tone, text, traceback) {
    const mark = findMark(this.kind, tone, text, traceback);
    if (mark && !this.marks.some(({ line }) => line === mark.line)) this.marks.push(mark);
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
    if (data.check?.failure) this.mark("bad", data.check.failure);
    for (const text of warningsOf(data.warnings ? data : data.intents?.[0])) this.mark("warn", text);
    return data;
  }

  /** @param {object} body @returns {Promise<Api.Trial>} */
  trial(body) {
    return this.probe("POST", buildPath(["policies", this.kind, "try"]), body);
  }
}

/**
 * Returns the first line of this policy that the text names.
 * @param {string} kind @param {Tone} tone @param {string} text @returns {import("./code.js").Mark | undefined}
 */
export function findMark(kind, tone, text, traceback = "") {
  const place = new RegExp(`(?:^|[^\\w.])${kind}\\.lua:(\\d+): ?(.*)`);
  const [, line, message] = place.exec(text) ?? [undefined, place.exec(traceback)?.[1], text];
  return line ? { line: Number(line), tone, message } : undefined;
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
  if ([...drafts.values()].some((draft) => draft.hasChanges)) event.preventDefault();
});
