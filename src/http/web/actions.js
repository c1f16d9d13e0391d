// What an admin can do to members, moves and policies. Where the API has a dry run, that is the preview.

import { request } from "./api.js";
import { bytes, duration, plural } from "./format.js";
import { buildPath } from "./route.js";
import { isDown } from "./widgets.js";

/** @typedef {import("./dialog.js").Action} Action @typedef {import("./dialog.js").Preview} Preview */

const MOVES_SHOWN = 5;
const DURATIONS = [["900", "15 minutes"], ["3600", "1 hour"], ["14400", "4 hours"], ["86400", "24 hours"]];

/** @param {string} text @param {string | false} [warning] @returns {Promise<Preview>} */
const explain = async (text, warning) =>
  ({ allowed: true, notes: warning ? [["info", text], ["warn", warning]] : [["info", text]] });

/**
 * @param {(string | number)[]} parts @param {Query} query @param {object | undefined} body
 * @param {(result: Api.DryRun) => string} describe
 * @returns {Promise<Preview>}
 */
async function dryRun(parts, query, body, describe) {
  /** @type {Api.DryRun} */
  const result = (await request("POST", buildPath(parts, { ...query, dry_run: true }), body)).data;
  /** @type {Preview["notes"]} */
  const notes = result.would ? [["info", describe(result)]] : [];
  for (const { message } of result.reasons) {
    notes.push(result.would ? ["warn", `It would wait: ${message}`] : ["bad", `It would be refused: ${message}`]);
  }
  for (const text of result.warnings ?? []) notes.push(["warn", text]);
  return { allowed: result.would, notes };
}

/**
 * Adds the moves that a change would cause. A review that fails says so, and does not prevent the change.
 * @param {string} text @param {{cordoned?: Record<string, boolean>, resume?: string}} change
 * @returns {Promise<Preview>}
 */
async function explainMoves(text, change) {
  const preview = await explain(text);
  try {
    const { data } = await request("POST", "policies/rebalance/try", { side_effects: change });
    /** @type {Api.SideEffects} */
    const { moves, move_count: total, complete } = data.side_effects;
    const listed = moves.slice(0, MOVES_SHOWN)
      .map(({ topic, partition, from, to }) => `${topic}/${partition}${from ? ` from ${from}` : ""} to ${to}`);
    if (total > listed.length) listed.push("…");
    if (total > 0) {
      preview.notes.push(["warn",
        `This causes ${complete ? "" : "at least "}${plural(total, "move")}: ${listed.join(", ")}`]);
    } else if (!complete) {
      throw new Error("the simulation did not come to rest in time");
    }
    for (const warning of data.warnings ?? []) preview.notes.push(["warn", warning]);
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    preview.notes.push(["warn", `Could not check which replicas would move: ${reason}`]);
  }
  return preview;
}

/** @param {string} done @param {string} method @param {(string | number)[]} parts @param {object} [body] @param {Query} [query] */
async function send(done, method, parts, body, query) {
  await request(method, buildPath(parts, query), body);
  return done;
}

// ---- members ----

/** @param {Api.Member} m @returns {Action} */
export function cordon({ id, cordoned, replicas, owned_partitions: leaders }) {
  const label = cordoned ? "Uncordon" : "Cordon";
  return {
    label, title: `${label} ${id}`,
    preview: () => explainMoves(cordoned ? `${id} can get new partitions and leaderships again.`
      : `${id} gets no new partitions, and keeps its ${plural(replicas, "replica")}. Of its `
        + `${plural(leaders, "leadership")}, the rebalance moves those that another replica can take.`,
    { cordoned: { [id]: !cordoned } }),
    run: () => send(`${id} is ${label.toLowerCase()}ed.`, "PATCH", ["cluster", "members", id],
      { placeable: Boolean(cordoned) }),
  };
}

/** @param {Api.Member} m @returns {Action} */
export function drain({ id, draining, replicas }) {
  const path = ["cluster", "members", id, "decommission"];
  return draining ? {
    label: "Cancel drain", title: `Keep ${id}`,
    preview: () => explain(`${id} stays in the cluster with its ${plural(replicas, "replica")}. `
      + "Completed moves are not undone."),
    run: () => send(`${id} is no longer draining.`, "DELETE", path),
  } : {
    label: "Drain", title: `Drain and remove ${id}`,
    preview: () => dryRun(path, {}, undefined, (result) => `${plural(result.replicas ?? replicas, "replica")}`
      + `${result.bytes ? ` with ${bytes(result.bytes)}` : ""} would move off ${id}, which is then removed.`),
    run: () => send(`${id} is draining.`, "POST", path),
  };
}

/** @param {string} name @param {Api.Member[]} members @returns {Action} */
function startMaintenance(name, members) {
  const path = ["cluster", "maintenance"];
  const leaders = members.reduce((sum, m) => sum + m.owned_partitions, 0);
  /** @param {import("./dialog.js").Inputs} inputs */
  const body = ({ reason, seconds, offline }) =>
    ({ members: members.map((m) => m.id), reason, for_s: Number(seconds), ignore: offline ? ["only_replica"] : [] });
  return {
    label: "Start maintenance", title: `Start maintenance of ${name}`,
    fields: [
      { name: "reason", label: "Reason" },
      { name: "seconds", label: "Expires after", value: "3600", options: DURATIONS },
      { name: "offline", label: "Let unreplicated partitions go offline", checkbox: true },
    ],
    preview: (inputs) => dryRun(path, {}, body(inputs), () => `The cluster can spare ${name}, which leads `
      + `${plural(leaders, "partition")}. Those with replicas get new leaders, and no replica moves.`),
    run: (inputs) => send(`${name} is in maintenance for ${duration(Number(inputs.seconds) * 1000)}. `
      + "Stop a member once it shows as ready.", "POST", path, body(inputs)),
  };
}

/** @param {string} name of the member or group @param {Api.Member[]} members @returns {Action} */
export function maintenance(name, members) {
  if (!members.every((m) => m.maintenance)) return startMaintenance(name, members.filter((m) => !m.maintenance));
  const down = members.filter(isDown).length;
  return {
    label: "Stop maintenance", title: `Stop maintenance of ${name}`,
    preview: () => explain(`${name} returns to service, and must not be stopped any more.`,
      down > 0 && `Still down: ${plural(down, "member")}.`),
    run: () => send(`The maintenance of ${name} has ended.`, "POST", ["cluster", "maintenance", "stop"],
      { members: members.map((m) => m.id) }),
  };
}

// ---- moves and policies ----

/** @param {Api.Move} move @returns {Action} */
export function abortMove({ topic, partition, to }) {
  const path = ["cluster", "moves", topic, partition, "abort"];
  return {
    label: "Abort", title: `Abort the move of ${topic}/${partition}`,
    preview: () => dryRun(path, { target: to }, undefined, () =>
      `${to} discards what it has copied. Unless the rebalance is paused, it may start another move.`),
    run: () => send("The move is aborted.", "POST", path, undefined, { target: to }),
  };
}

/** @type {Action} */
export const abortAllMoves = {
  label: "Abort all", title: "Abort all moves",
  preview: () => dryRun(["cluster", "moves", "abort"], {}, undefined, ({ intents }) =>
    `${plural(intents.length, "move")} would be aborted. Unless the rebalance is paused, it may start others.`),
  run: async () => {
    const { data } = await request("POST", "cluster/moves/abort");
    return `Aborted ${plural(data.moves.length, "move")}.${data.more ? " More remain." : ""}`;
  },
};

/** @type {Record<string, string | undefined>} */
const PAUSE_EFFECTS = {
  placement: "New partitions get no owner.",
  rebalance: "No move starts, not even to repair a replica or drain a member. Moves in flight continue.",
  failover: "A partition whose leader fails stays offline.",
  liveness: "No member is marked dead.",
  drain: "A drained member is not removed.",
  admission: "Every authorised request is admitted.",
};

/** @param {string} kind @param {boolean} paused @returns {Action} */
export function pause(kind, paused) {
  return paused ? {
    label: `Resume ${kind}`, title: `Resume the ${kind} policy`,
    preview: () => explainMoves(`The ${kind} policy runs again at once.`, { resume: kind }),
    run: () => send(`The ${kind} policy is running.`, "POST", ["control", kind, "resume"]),
  } : {
    label: `Pause ${kind}`, title: `Pause the ${kind} policy`,
    fields: [
      { name: "reason", label: "Reason" },
      { name: "seconds", label: "Resume after", value: "3600", options: [...DURATIONS, ["", "Never"]] },
    ],
    preview: async ({ reason }) => ({
      allowed: reason.trim() !== "",
      notes: [["warn", PAUSE_EFFECTS[kind] ?? "The policy makes no decisions."],
        ["plain", reason.trim() ? "Others see your name and this reason." : "Enter a reason to continue."]],
    }),
    run: ({ reason, seconds }) => send(`The ${kind} policy is paused.`, "POST", ["control", kind, "pause"],
      { reason, for_s: Number(seconds) || undefined }),
  };
}
