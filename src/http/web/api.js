// Send requests and keep their results fresh. A view calls use() while it renders, and gets the latest result at once.
// Only what the last render used is polled.

import { redraw } from "./dom.js";
import { buildPath } from "./route.js";

export const PAGE_SIZE = 50;
const POLL_MS = 2000;
export const LIVE_MS = 5000; // Older data is not shown as current.
const SLOW_POLL_MS = 60000;
const BYTES_PER_MS = 30; // Large responses are polled less often.
const READ_TIMEOUT_MS = 8000;
const WRITE_TIMEOUT_MS = 30000;
const SCAN_REQUESTS_MAX = 40;

export class ApiError extends Error {
  /**
   * @param {number} status 0 if no response arrived @param {string} message
   * @param {{traceback?: string, outcome?: "none" | "unknown", removed?: boolean}} [details] from the response
   */
  constructor(status, message, { traceback, outcome, removed } = {}) {
    super(message);
    this.status = status;
    this.traceback = traceback;
    this.removed = removed;
    // An error without an outcome comes from a proxy or the network, unless the request was refused.
    this.outcome = outcome ?? (status === 0 || status >= 500 ? "unknown" : "none");
  }
}

/**
 * @param {string} method
 * @param {string} path below v1/
 * @param {unknown} [body]
 * @param {Record<string, string>} [headers]
 * @returns {Promise<{data: any, headers: Headers, pollMs: number}>}
 */
export async function request(method, path, body, headers) {
  // Resolve against the page's URL without its credentials, which fetch would reject.
  const url = new URL(`v1/${path}`, location.origin + location.pathname);
  let response, text, data;
  try {
    response = await fetch(url, {
      method,
      body: JSON.stringify(body),
      cache: "no-store",
      headers: {
        "X-Veena-Client": "dashboard",
        ...(body ? { "Content-Type": "application/json" } : {}),
        ...headers,
      },
      signal: AbortSignal.timeout(method === "GET" ? READ_TIMEOUT_MS : WRITE_TIMEOUT_MS),
    });
    text = await response.text();
    data = response.headers.get("Content-Type")?.startsWith("application/json") ? JSON.parse(text) : text;
  } catch {
    throw new ApiError(0, "the server did not respond");
  }
  if (!response.ok) {
    throw new ApiError(response.status, data?.error ?? `HTTP status ${response.status}`, data ?? {});
  }
  if (!response.headers.has("X-Veena-Node")) throw new ApiError(0, "the response did not come from veena");
  return { data, headers: response.headers, pollMs: POLL_MS + text.length / BYTES_PER_MS };
}

// ---- polling ----

/**
 * After a temporary error, `data` is the last good result and `at` its time. `isOld` is set after LIVE_MS.
 * @template T
 * @typedef {{data?: T, error?: ApiError, at?: number, askedAt?: number, isOld?: boolean}} Resource
 */
/** @typedef {() => Promise<{data: unknown, pollMs: number}>} Loader */
/** @typedef {Resource<any> & {load: Loader, due: number, used: boolean, busy?: boolean, stamp?: string}} Entry */

/** @type {Map<string, Entry>} */
const entries = new Map();
let signedOut = false;

/** After a 401 polling stops, because repeated failures would get the user throttled. */
export const isSignedOut = () => signedOut;

/** @param {Entry} entry */
async function refresh(entry) {
  let pollMs = POLL_MS;
  entry.busy = true;
  entry.due = Infinity;
  const askedAt = performance.now();
  try {
    const result = await entry.load();
    Object.assign(entry, { data: result.data, error: undefined, at: Date.now(), askedAt, isOld: false });
    pollMs = result.pollMs;
  } catch (e) {
    const error = e instanceof ApiError ? e : new ApiError(0, String(e));
    const { status } = error;
    const isOutage = status === 0 || status >= 500;
    if (!isOutage || entry.error?.status !== 403) entry.error = error; // An outage grants nothing.
    if ([403, 404].includes(status)) entry.data = undefined;
    if ([400, 403, 422].includes(status)) pollMs = SLOW_POLL_MS;
    signedOut ||= status === 401;
  }
  entry.busy = false;
  entry.due = Math.min(entry.due, performance.now() + pollMs); // It may have become due meanwhile.
  redraw();
}

export function poll() {
  if (document.hidden || signedOut) return;
  for (const entry of entries.values()) {
    if (!entry.busy && entry.due <= performance.now()) refresh(entry);
    if (entry.stamp === undefined && !entry.isOld && Date.now() - (entry.at ?? Infinity) > LIVE_MS) {
      entry.isOld = true;
      redraw();
    }
  }
}

export function refreshAll() {
  for (const entry of entries.values()) entry.due = 0;
  poll();
}

/** Render, then drop the resources that are no longer used and load the new ones. @param {() => void} render */
export function track(render) {
  for (const entry of entries.values()) entry.used = false;
  render();
  for (const [key, entry] of entries) {
    if (!entry.used) entries.delete(key);
  }
  poll();
}

/**
 * @param {string} key @param {Loader} load
 * @param {string} [stamp] for data that does not age, but changes with this. The old data stays until the new has loaded.
 * @returns {Resource<any>}
 */
export function useLoader(key, load, stamp) {
  const entry = entries.get(key) ?? { load, due: 0, used: true };
  if (entry.stamp !== stamp) entry.due = 0;
  Object.assign(entry, { load, stamp, used: true });
  entries.set(key, entry);
  return entry;
}

// ---- reads ----

/**
 * The serving node's state, from the headers of a read that every user may send.
 * @returns {Resource<{node: string, cluster: string, leader: string, contactMs: number, index: number}>}
 */
export const useNode = () => useLoader("node", async () => {
  const { headers, pollMs } = await request("GET", "topics?prefix=-&limit=1");
  const [node, cluster, leader, contactMs, index] = ["Node", "Cluster", "Leader", "Contact-Ms", "Index"]
    .map((name) => headers.get(`X-Veena-${name}`) ?? "");
  return { data: { node, cluster, leader, contactMs: Number(contactMs), index: Number(index) }, pollMs };
});

/**
 * @typedef {object} ReadOptions
 * @property {"required" | "preferred"} [leader] "preferred" falls back to the local replica
 * @property {number} [pollMs]
 * @property {string} [stamp] as for useLoader
 */

/** @param {(string | number)[]} parts @param {Query} query @param {ReadOptions} options */
async function read(parts, query, { leader }) {
  const noLeader = useNode().data?.leader === "";
  const local = () => request("GET", buildPath(parts, query));
  if (leader === "required" && noLeader) throw new ApiError(503, "this needs a leader, and none is known");
  if (leader !== "preferred" || noLeader) return local();
  return request("GET", buildPath(parts, { ...query, consistency: "leader" })).catch(local);
}

/** @param {(string | number)[]} parts @param {Query} query @param {ReadOptions} options */
export function use(parts, query = {}, options = {}) {
  return useLoader(buildPath(parts, query), async () => {
    const { data, pollMs } = await read(parts, query, options);
    return { data, pollMs: options.pollMs ?? pollMs };
  }, options.stamp);
}

/**
 * @template T
 * @typedef {Resource<{rows: T[], next?: string, body: any}>} Page `body` is the last response.
 */

/**
 * One page of a list. The server limits its work per request, so filling a filtered page can take several requests.
 * @param {string[]} parts the last one also names the response's array
 * @param {Query} query
 * @param {ReadOptions} options
 * @returns {Page<any>}
 */
export function usePage(parts, query, options = {}) {
  return useLoader(`page ${buildPath(parts, query)}`, async () => {
    const rows = [];
    let next = query.page_token;
    let requests = 0;
    let body;
    do {
      const { data } = await read(parts, { ...query, page_token: next, limit: PAGE_SIZE - rows.length }, options);
      body = data;
      rows.push(...data[parts[parts.length - 1]]);
      next = data.next_page_token;
    } while (++requests < SCAN_REQUESTS_MAX && next && rows.length < PAGE_SIZE);
    return { data: { rows, next, body }, pollMs: requests * POLL_MS };
  });
}

/** @returns {Resource<{user?: string, admin: boolean}>} */
export const useWhoami = () => use(["whoami"], {}, { pollMs: 10000 });

/** @returns {Resource<Api.Health>} */
export const useHealth = () => use(["health"]);

/** @returns {Resource<Api.Status>} */
export const useStatus = () => use(["status"]);

/** @param {string} [tag] @returns {Resource<Api.Summary>} */
export const useSummary = (tag) => use(["summary"], { group_by: tag });

/** @returns {Resource<Api.Policies>} */
export const usePolicies = () => use(["policies"], {}, { leader: "required" });

/** The member tag that names the failure domain. */
export const useSiteTag = () => String(use(["settings"], {}, { pollMs: 10000 }).data?.site_tag || "rack");
