// Describe log entries in an operator's words. The API names commands after their entry types.

import { duration } from "./format.js";

/** @typedef {Record<string, any>} Args */

/** @type {[RegExp, string | ((args: Args) => string)][]} The first pattern that matches a command's name counts. */
const NAMES = [
  [/^create topic/, "Create topic"],
  [/topic update|^update topic/, "Change topic"],
  [/topic delete|^delete topic/, "Delete topic"],
  [/^stateless topic/, "Make topic stateless"],
  [/^topic labels/, "Label topic"],
  [/^set replication|^topic durability|min_in_sync/, "Set replication"],
  [/schema/, "Add schema version"],
  [/attach/, "Attach child"],
  [/detach/, "Detach child"],
  [/partition placement|^assign partition|^place replicas/, "Place partitions"],
  [/prune/, "Remove assignments of deleted partitions"],
  [/move completion|^complete move/, "Complete move"],
  [/move abort|^abort move/, "Abort move"],
  [/^compare-and-set move|^set move target/, (a) => `Move to ${a.target}`],
  [/^replica set change/, (a) => (!a.add ? `Remove replica from ${a.remove}`
    : a.remove ? `Move replica from ${a.remove} to ${a.add}` : `Add replica on ${a.add}`)],
  [/^partition pin/, (a) => (a.pinned ? "Pin partition" : "Unpin partition")],
  [/^leader |^early handover/, (a) => (a.leader ? "Change leader" : "Take partition offline")],
  [/dead/, "Mark member dead"],
  [/^set draining/, (a) => (a.draining ? "Drain member" : "Cancel drain")],
  [/^drained member removal|^remove member/, "Remove member"],
  [/^member lost/, "Declare member lost"],
  [/^member admit/, "Admit another disk"],
  [/^member cordon/, (a) => (a.cordoned ? "Cordon member" : "Uncordon member")],
  [/^member labels/, "Label member"],
  [/^member extra/, "Update server's tags"],
  [/^maintenance start/, (a) => `Start maintenance for ${duration(a.for_s * 1000)}${a.reason ? `: ${a.reason}` : ""}`],
  [/^maintenance end/, (a) => (a.expired_at ? "Maintenance expired" : "Stop maintenance")],
  [/^control pause/, (a) => (a.paused ? `Pause policy: ${a.reason}` : "Resume policy")],
  [/^policy push/, "Change policy"],
  [/^policy return/, "Roll back policy"],
  [/^setting/, (a) => `Set ${a.name} to ${a.value}`],
  [/^fleet settings/, (a) => Object.entries(a.values).map(([name, value]) => `Set ${name} to "${value}"`).join(", ")],
  [/^user delete/, "Delete user"],
  [/^seed root user/, "Create the first admin"],
  [/^(member|broker) regist/, "Register broker"],
  [/^broker stop/, "Stop broker"],
  [/^broker timeout/, "Broker timed out"],
  [/^broker marks/, "Update broker's state"],
  [/^broker faults/, "Report faults"],
  [/^replica report|^in-sync change/, "Report replicas"],
  [/^replicas evict/, "Shrink in-sync sets"],
  [/^replica resign/, "Give up replica"],
  [/^inventory/, "Report stored logs"],
  [/^member step/, "Update member's partitions"],
  [/^recovery begin/, "Start recovery hold"],
  [/^recovery finish/, "Lift recovery hold"],
];

/** These only guard another command or store its response. */
const AUXILIARY = /^member session|^broker login|^recovery hold|^index seen|^cause|idempotent response/;
/** A server's heartbeat is stored as a repeated join. */
const HEARTBEAT = /^(member|broker) (join|heartbeat)$/;
const BROKER_TRAFFIC = /^(replicas? (report|evict|resign)|in-sync|inventory|broker (faults|marks)|member step|drain status)/;

/** @param {Api.LogEntry} entry */
const mainCommands = ({ commands = [] }) => commands.filter(({ name }) => !AUXILIARY.test(name));

/** @param {Api.LogEntry} entry */
export const isHeartbeat = (entry) =>
  Boolean(entry.commands) && mainCommands(entry).every(({ name }) => HEARTBEAT.test(name));

/** @param {Api.LogEntry} entry */
export const isBrokerTraffic = (entry) =>
  Boolean(entry.commands) && mainCommands(entry).every(({ name }) => BROKER_TRAFFIC.test(name));

/** @param {{name: string, args?: Args}} command */
function plainName({ name, args = {} }) {
  const text = NAMES.find(([pattern]) => pattern.test(name))?.[1] ?? name[0].toUpperCase() + name.slice(1);
  return typeof text === "string" ? text : text(args);
}

/** The distinct changes of an entry. @param {Api.LogEntry} entry */
export function changesOf(entry) {
  if (!entry.commands) return [entry.kind === "config" ? "Change Raft servers" : "New Raft leader"];
  return [...new Set(mainCommands(entry).map(plainName))];
}

/** The first name in a command's arguments. @param {unknown} value @returns {string | undefined} */
function nameIn(value) {
  if (typeof value !== "object" || !value) return undefined;
  const { members, kinds, topic, name, username, kind, id, partition } = /** @type {Args} */ (value);
  if (Array.isArray(members)) return members.join(", ");
  if (kinds && Object.keys(kinds).length) return Object.keys(kinds).join(", ");
  if (typeof topic === "string" && partition !== undefined) return `${topic}/${partition}`;
  return [topic, name, username, id, kind].find((text) => typeof text === "string")
    ?? Object.values(value).map(nameIn).find(Boolean);
}

/** @param {Api.LogEntry} entry */
export function subjectOf(entry) {
  const [first, ...others] = new Set(mainCommands(entry).map(({ args }) => nameIn(args)).filter(Boolean));
  const more = others.filter((name) => !name?.startsWith(`${first}/`)).length;
  return more ? `${first} and ${more} more` : first;
}
