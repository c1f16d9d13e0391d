// What an admin can do to topics, members, moves and policies. Every preview is the server's dry run of the request.

import { request } from "./api.js";
import { bytes, duration, plural, sentence } from "./format.js";
import { buildPath } from "./route.js";
import { facts, notice } from "./widgets.js";

/** @typedef {import("./dialog.js").Action} Action @typedef {import("./dialog.js").Inputs} Inputs */

const DURATIONS = [["900", "15 minutes"], ["3600", "1 hour"], ["14400", "4 hours"], ["86400", "24 hours"]];

/**
 * Simulates the moves that a change would cause. A simulation that fails does not prevent the change.
 * @param {object} change @returns {Promise<string[]>}
 */
const findSideEffects = (change) => request("POST", "policies/rebalance/try", { side_effects: change }).then(
  (/** @type {{data: Api.Trial}} */ { data }) =>
    [...data.side_effects?.effects.map(({ message }) => message) ?? [], ...data.warnings ?? []],
  (error) => [`could not check what would move: ${error.message}`]);

/**
 * @typedef {object} Request
 * @property {string} [method] by default POST
 * @property {(string | number)[]} path
 * @property {Query} [query]
 * @property {(inputs: Inputs) => object} [body]
 * @property {object} [change] for the simulation of its side effects
 * @property {(response: any, inputs: Inputs) => string} done
 */

/** @param {Request} options @returns {Pick<Action, "preview" | "run">} */
const sends = ({ method = "POST", path, query, body, change, done }) => ({
  async preview(inputs) {
    /** @type {Api.DryRun} */
    const dry = (await request(method, buildPath(path, { ...query, dry_run: true }), body?.(inputs))).data;
    const warnings = [...dry.warnings ?? [], ...dry.would && change ? await findSideEffects(change) : []];
    const notes = () => [
      dry.reasons.map(({ message }) =>
        (dry.would ? notice("warn", `It would wait: ${message}`) : notice("bad", `It would be refused: ${message}`))),
      dry.predictions?.map(({ message }) => notice("info", sentence(message))),
      warnings.map((text) => notice("warn", sentence(text))),
      Boolean(dry.bytes) && facts({ "Data to copy": bytes(dry.bytes) }),
    ];
    return { allowed: dry.would, notes };
  },
  run: async (inputs) => done((await request(method, buildPath(path, query), body?.(inputs))).data, inputs),
});

// ---- stateless topics ----

/** @param {Api.Topic} topic @returns {Action} */
export function stopOrStart({ name, owner, stopped }) {
  const label = stopped ? "Start" : "Stop";
  return {
    label, title: `${label} ${name}`, owner,
    ...sends({ method: "PATCH", path: ["topics", name], body: () => ({ stopped: !stopped }),
      done: () => `${name} is ${stopped ? "started" : "stopped"}.` }),
  };
}

/** @param {Api.Topic} topic @param {number} [partition] by default, all @returns {Action} */
export function restart({ name, owner }, partition) {
  const subject = partition === undefined ? name : `${name}/${partition}`;
  return {
    label: "Restart", title: `Restart ${subject}`, owner,
    ...sends({ path: ["topics", name, "restart"], body: () => ({ partition }),
      done: () => `${subject} is restarting. The topic's page shows the result.` }),
  };
}

// ---- members ----

/** @param {Api.Member} m @returns {Action} */
export function cordon({ id, cordoned }) {
  const label = cordoned ? "Uncordon" : "Cordon";
  return {
    label, title: `${label} ${id}`,
    ...sends({ method: "PATCH", path: ["cluster", "members", id], body: () => ({ placeable: Boolean(cordoned) }),
      change: { cordoned: { [id]: !cordoned } }, done: () => `${id} is ${label.toLowerCase()}ed.` }),
  };
}

/**
 * The newest knowledge of the shown member's drain, so that the page can report its removal as the drain's end.
 * @type {Map<string, {isDraining: boolean, at: number}>}
 */
export const drains = new Map();
addEventListener("hashchange", () => drains.clear());

/** @param {string} id @param {boolean} isDraining */
export function noteDrain(id, isDraining, at = performance.now()) {
  if (at >= (drains.get(id)?.at ?? 0)) drains.set(id, { isDraining, at });
}

/** @param {Api.Member} m @returns {Action} */
export function drain(m) {
  const { id } = m;
  const path = ["cluster", "members", id, "decommission"];
  const done = () => {
    noteDrain(id, !m.draining);
    return `${id} is ${m.draining ? "no longer " : ""}draining.`;
  };
  if (m.draining) return { label: "Cancel drain", title: `Keep ${id}`, ...sends({ method: "DELETE", path, done }) };
  return { label: "Drain", title: m.kind === "worker" ? `Drain ${id}` : `Drain and remove ${id}`, ...sends({ path, done }) };
}

/** @param {string} name @param {string[]} members @param {boolean} hasBrokers @returns {Action} */
const startMaintenance = (name, members, hasBrokers) => ({
  label: "Start maintenance", title: `Start maintenance of ${name}`,
  fields: [
    { name: "reason", label: "Reason" },
    { name: "seconds", label: "Expires after", value: "3600", options: DURATIONS },
    ...hasBrokers ? [{ name: "offline", label: "Let unreplicated partitions go offline", checkbox: true }] : [],
  ],
  ...sends({
    path: ["cluster", "maintenance"],
    body: ({ reason, seconds, offline }) =>
      ({ members, reason, for_s: Number(seconds), ignore: offline ? ["only_replica"] : [] }),
    done: (_, { seconds }) =>
      `${name} is in maintenance for ${duration(Number(seconds) * 1000)}. Stop a member once it shows as ready.`,
  }),
});

/** @param {string} name @param {string[]} members @param {boolean} hasDown @returns {Action} */
const stopMaintenance = (name, members, hasDown) => ({
  label: "Stop maintenance", title: `Stop maintenance of ${name}`,
  ...sends({ path: ["cluster", "maintenance", "stop"], body: () => ({ members }),
    change: hasDown ? { ends_maintenance: members } : undefined, done: () => `The maintenance of ${name} has ended.` }),
});

/** A group that is partly in maintenance has both actions. @param {string} name @param {Api.Member[]} members */
export function maintenance(name, members) {
  const [inside, outside] = [true, false].map((wanted) => members.filter((m) => Boolean(m.maintenance) === wanted));
  return [
    outside.length > 0 && startMaintenance(name, outside.map((m) => m.id), outside.some((m) => m.kind !== "worker")),
    inside.length > 0 && stopMaintenance(name, inside.map((m) => m.id), inside.some((m) => m.condition?.state === "down")),
  ];
}

// ---- moves and policies ----

/** @param {Api.Move} move @returns {Action} */
export const abortMove = ({ topic, partition, to }) => ({
  label: "Abort", title: `Abort the move of ${topic}/${partition}`,
  ...sends({ path: ["cluster", "moves", topic, partition, "abort"], query: { target: to },
    done: () => "The move is aborted." }),
});

/** @type {Action} */
export const abortAllMoves = {
  label: "Abort all", title: "Abort all moves",
  ...sends({ path: ["cluster", "moves", "abort"],
    done: ({ moves, more }) => `Aborted ${plural(moves.length, "move")}.${more ? " More remain." : ""}` }),
};

/** @param {string} kind @param {boolean} paused @returns {Action} */
export const pause = (kind, paused) => (paused ? {
  label: `Resume ${kind}`, title: `Resume the ${kind} policy`,
  ...sends({ path: ["control", kind, "resume"], change: { resume: kind }, done: () => `The ${kind} policy is running.` }),
} : {
  label: `Pause ${kind}`, title: `Pause the ${kind} policy`,
  fields: [
    { name: "reason", label: "Reason, which others see", required: true },
    { name: "seconds", label: "Resume after", value: "3600", options: [...DURATIONS, ["", "Never"]] },
  ],
  ...sends({
    path: ["control", kind, "pause"], done: () => `The ${kind} policy is paused.`,
    // Only the preview is sent without a reason.
    body: ({ reason, seconds }) => ({ reason: reason.trim() || "preview", for_s: Number(seconds) || undefined }),
  }),
});
