// Read the stored versions of a policy, and their sources.

import { request, use, useLoader, usePolicies } from "./api.js";
import { buildPath } from "./route.js";

/** @type {Api.Version} The state before the first push. */
export const ORIGINAL = { version: 0, source: "file" };
/** What the server stores when only parameters of a built-in policy are set. */
export const BUILT_IN_REFERENCE = /^--!veena 2\nreturn \(require "shipped\.\w+"\)\n$/;
const POLL_MS = 10000;

/** @param {string} kind */
export const usePolicy = (kind) => usePolicies().data?.policies.find((policy) => policy.kind === kind);

/** @param {string} kind */
const useStamp = (kind) => `${usePolicy(kind)?.version} ${usePolicy(kind)?.sha256}`;

/** Newest first. @param {string} kind @returns {import("./api.js").Resource<{versions: Api.Version[]}>} */
export const useHistory = (kind) =>
  use(["policies", kind, "history"], {}, { leader: "preferred", pollMs: POLL_MS, stamp: useStamp(kind) });

/** @param {string} kind @param {Api.Version} v @param {string} [lib] @returns {Promise<string>} empty if there is none */
export async function readSource(kind, v, lib) {
  if (lib && !v.lib?.includes(lib)) return "";
  const version = v.source === "pushed" ? v.version : 0;
  return request("GET", buildPath(["policies", kind], { version, lib })).then(({ data }) => data, (error) => {
    if (version === 0 && error.status === 404) return "";
    throw error;
  });
}

/** @param {string} kind @param {Api.Version} v @param {string} [lib] @returns {import("./api.js").Resource<string>} */
export const useSource = (kind, v, lib) => useLoader(`source ${kind} ${v.version} ${lib}`,
  async () => ({ data: await readSource(kind, v, lib), pollMs: Infinity }), useStamp(kind));

/**
 * The text comes with its version, so that the two always match, and stays until the next version has loaded.
 * @param {string} kind @param {Api.Version} active
 * @returns {import("./api.js").Resource<{version: Api.Version, text: string, isBuiltIn: boolean}>}
 */
export const useActiveSource = (kind, active) => useLoader(`active source ${kind}`, async () => {
  /** @type {[string, {data: Api.Policies}]} */
  const [text, { data }] = await Promise.all([readSource(kind, active), request("GET", "policies")]);
  const hasNoFile = data.policies.some((p) => p.kind === kind && p.source === "shipped");
  const isBuiltIn = active.source === "pushed" ? BUILT_IN_REFERENCE.test(text) : hasNoFile;
  return { data: { version: active, text, isBuiltIn }, pollMs: Infinity };
}, `${active.version} ${useStamp(kind)}`);
