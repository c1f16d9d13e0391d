// The dialog that reviews a change of a policy and applies it. The leader runs the steps of the command's review.

import { request } from "./api.js";
import { openDialog } from "./dialog.js";
import { diff } from "./diff.js";
import { warningsOf } from "./draft.js";
import { plural } from "./format.js";
import { effectLines, faultLines } from "./preview.js";
import { buildPath } from "./route.js";
import { facts, notice, pairs } from "./widgets.js";

export const SIMULATED = ["layout", "placement", "rebalance", "liveness", "failover"];
const CHECK_RETRY_MS = 1000;
const CHECK_ATTEMPTS = 6; // The leader runs one test at a time, for at most 5 s.

/** @typedef {import("./draft.js").Draft} Draft @typedef {{lines: string[], warnings: string[]}} Findings */

/** @param {Draft} draft @param {object} fields @returns {Promise<Findings>} */
async function simulate(draft, fields) {
  const trial = await draft.trial({ ...fields, simulate: { add: 0 } });
  const { simulation, fault_trial: faults } = trial;
  return {
    lines: [...simulation ? effectLines(simulation) : [], ...faults ? faultLines(faults) : []],
    warnings: warningsOf(trial),
  };
}

/** @param {Draft} draft @param {object} fields @returns {Promise<Findings>} */
async function check(draft, fields, attempt = 1) {
  try {
    const trial = await draft.trial({ ...fields, check: true });
    const { clusters = 0, complete, failure } = trial.check ?? {};
    if (failure) return { lines: [], warnings: [failure, ...warningsOf(trial)] };
    const line = `Checked on ${plural(clusters, "random cluster")}${complete ? "" : ", until the time was up"}`;
    return { lines: [line], warnings: warningsOf(trial) };
  } catch (error) {
    if (/** @type {{status?: number}} */ (error).status !== 503 || attempt === CHECK_ATTEMPTS) throw error;
    await new Promise((resolve) => setTimeout(resolve, CHECK_RETRY_MS));
    return check(draft, fields, attempt + 1);
  }
}

/** @param {Draft} draft */
const conflictNotes = ({ conflicts, active }) => conflicts.map(({ name, base, now }) => [
  notice("warn", `Version ${active.version} has changed ${name === "source" ? "the source" : name} since you began to `
    + "edit. Applying yours reverts this:"),
  diff(base, now),
]);

/**
 * @typedef {object} Change
 * @property {string} title
 * @property {string} method
 * @property {string[]} path below that of the policy
 * @property {object} [body]
 * @property {(settings?: Api.Params) => Promise<object>} readFields returns those with which a trial run has the change
 * @property {() => Child} [details]
 */

/** @param {Draft} draft @param {Change} change */
export function confirmChange(draft, { title, method, path, body, readFields, details }) {
  const parts = ["policies", draft.kind, ...path];
  const steps = [
    ...SIMULATED.includes(draft.kind) ? [simulate] : [],
    ...method === "PUT" && draft.kind !== "schema" ? [check] : [], // As in the command, only a new source is checked.
  ];
  /** @type {Record<string, string>} The server applies the change only to the version that was reviewed. */
  let headers = {};
  const preview = async () => {
    const conflicts = conflictNotes(draft);
    headers = { "If-Match": `"${draft.active.version.toString(16).padStart(16, "0")}"` };
    /** @type {Api.DryRun} */
    const dry = await draft.probe(method, buildPath(parts, { dry_run: true }), body, headers);
    if (!dry.would) return { allowed: false, notes: () => dry.reasons.map(({ message }) => notice("bad", message)) };
    const settings = dry.intents[0]?.settings;
    // Each step has a time limit, so they run in turn. One that fails is a warning, and must not prevent a repair.
    /** @type {Findings[]} */
    const found = [];
    for (const step of steps) {
      found.push(await readFields(settings).then((fields) => step(draft, fields))
        .catch((error) => ({ lines: [], warnings: [error.message.includes("unknown field")
          ? "The Raft leader runs an older release, and cannot run a step of the review."
          : `The review failed: ${error.message}`] })));
    }
    const warnings = new Set([...warningsOf(dry.intents[0]), ...found.flatMap((step) => step.warnings)]);
    const lines = found.flatMap((step) => step.lines);
    const notes = () => [conflicts, [...warnings].map((text) => notice("warn", text)),
      (steps.length ? lines : ["The leader would accept this change."]).map((text) => notice("plain", text)),
      settings && facts({ "Cluster settings that change": pairs(settings) })];
    return { allowed: true, notes };
  };
  const run = async () => {
    const { data } = await request(method, buildPath(parts), body, headers);
    draft.markApplied(data.version);
    return `Version ${data.version} is active. To undo the change, run \`veena policy undo ${data.version}\`.`;
  };
  openDialog({ label: title, title, preview, run, details });
}
