// The veena client for Node 26 and later. It runs a worker's shards, and finds the shard of a key.
//
// The file has four parts, each of which uses only those before it: connections, the client, routes and the worker.
// The first two follow "Connecting to the servers" in docs/reference/protocol.md. The rule numbers of the last part are
// those of docs/reference/workers.md.

import { X509Certificate } from "node:crypto";
import dns from "node:dns/promises";
import { once, setMaxListeners } from "node:events";
import fs from "node:fs";
import http from "node:http";
import https from "node:https";
import net from "node:net";
import os from "node:os";
import consumers from "node:stream/consumers";
import timers from "node:timers/promises";
import tls from "node:tls";
import { inspect, isDeepStrictEqual } from "node:util";
import threads from "node:worker_threads";
import { crc32 } from "node:zlib";

const DEFAULT_URL = "http://127.0.0.1:7942";
const TIMEOUT_MS = 3000;
const RETRY_MS = 100;
const REFUSED_RETRY_MS = 1000;

/** A failed request. docs/reference/errors.md lists the codes. */
export class VeenaError extends Error {
  /**
   * @param {string} message
   * @param {string} [code] With "bad_response", the request has succeeded, but its response is not JSON.
   * @param {number} [status] The HTTP status. It is undefined without a response from veena.
   */
  constructor(message, code = "unreachable", status = undefined) {
    super(`${message} (${code})`);
    this.name = "VeenaError";
    this.code = code;
    this.status = status;
  }

  /** Whether an operator has to act before the request can succeed. */
  get isRefusal() {
    return this.status !== undefined && this.status < 500 && this.status !== 412 && this.status !== 429;
  }
}

/**
 * Returns the error of a failed request, and throws any other, which is a bug.
 * @param {unknown} error
 */
function asVeenaError(error) {
  if (error instanceof VeenaError) return error;
  throw error;
}

/**
 * Node keeps the reason for a failed connection or fetch in nested errors.
 * @param {unknown} error
 */
function findInnermost(error) {
  const seen = new Set();
  let innermost = error;
  while (innermost instanceof Error && !seen.has(innermost)) { // Causes can form a cycle.
    seen.add(innermost);
    if (innermost instanceof SuppressedError) innermost = innermost.suppressed; // It came before that of the disposal.
    else innermost = (innermost instanceof AggregateError ? innermost.errors[0] : innermost.cause) ?? innermost;
  }
  return innermost;
}

/** @param {unknown} error */
function messageOf(error) {
  const reason = error instanceof Error && !error.message ? findInnermost(error) : error;
  if (reason instanceof Error) return reason.message || reason.name;
  return typeof reason === "string" ? reason : inspect(reason);
}

/**
 * Waits for that long, or until the signal aborts.
 * @param {number} ms
 * @param {AbortSignal} signal
 */
async function pause(ms, signal) {
  await timers.setTimeout(Math.max(ms, 0), undefined, { signal }).catch(() => {});
}

/**
 * Returns the promise's result, or undefined once the signal aborts.
 * @template T
 * @param {Promise<T>} promise
 * @param {AbortSignal} signal
 * @returns {Promise<T | undefined>}
 */
function unlessAborted(promise, signal) {
  return new Promise((resolve, reject) => {
    const abandon = () => resolve(undefined);
    signal.addEventListener("abort", abandon);
    promise.then(resolve, reject).finally(() => signal.removeEventListener("abort", abandon));
  });
}

/** Returns a controller whose signal may have many listeners without a warning of a leak. */
function createSharedController() {
  const controller = new AbortController();
  setMaxListeners(Infinity, controller.signal);
  return controller;
}

// ---- connections ----

const LOOKUP_INTERVAL_MS = 10_000;
const LOOKUP_WAIT_MS = 250; // After this, a client uses the last known addresses while the lookup goes on.
const IDLE_MS = 30_000; // This is less than the server's limit for an idle connection.
const SERVERS_MAX = 64;
const SEARCH_MS = 1000;
const PROBE_INTERVAL_MS = 250; // Behind a load balancer, another connection may reach another server.
const LEARNED_DELAY_MS = 100; // These two give the other configured addresses a head start in a search.
const FAILED_DELAY_MS = 200;

const LOOPBACK = new net.BlockList();
LOOPBACK.addSubnet("127.0.0.0", 8);
LOOPBACK.addAddress("0.0.0.0");
LOOPBACK.addSubnet("::", 127, "ipv6");

/** @param {string} host */
function isLoopbackHost(host) {
  if (!net.isIP(host)) return `.${host}`.endsWith(".localhost");
  return LOOPBACK.check(host, net.isIPv6(host) ? "ipv6" : "ipv4");
}

/** @param {URL} url */
function hostOf(url) {
  return url.hostname.replace(/^\[|\]$/g, "");
}

/** @param {URL} url */
function portOf(url) {
  if (url.port) return Number(url.port);
  return url.protocol === "https:" ? 443 : 80;
}

/**
 * Returns undefined unless the text is an HTTP or HTTPS URL. Its scheme is optional.
 * @param {string} text
 * @param {string} [defaultScheme]
 */
function parseUrl(text, defaultScheme = "http") {
  const url = URL.parse(text.includes("://") ? text : `${defaultScheme}://${text}`);
  return url && ["http:", "https:"].includes(url.protocol) ? url : undefined;
}

/**
 * Returns whether this item of no_proxy is the server's name, a domain above it, its address, or a network with that.
 * @param {URL} url
 * @param {string} item
 */
function isExempt(url, item) {
  const host = hostOf(url).replace(/\.$/, "");
  if (item === "*" || item === url.host) return true;
  if (!net.isIP(host)) return `.${host}`.endsWith(`.${item.replace(/^\.|\.$/g, "")}`);
  const family = net.isIPv6(host) ? "ipv6" : "ipv4";
  const maxBits = net.isIPv6(host) ? 128 : 32;
  const [, address = "", bits = maxBits] = item.match(/^([^/]+)(?:\/(\d+))?$/) ?? [];
  if (net.isIP(address) !== net.isIP(host) || Number(bits) > maxBits) return false;
  const network = new net.BlockList();
  network.addSubnet(address, Number(bits), family);
  return network.check(host, family);
}

/**
 * Returns the proxy that the environment names for this URL, if there is one. It reads the variables as the veena
 * command does, which ignores HTTP_PROXY in upper case.
 * @param {URL} url
 */
function findProxy(url) {
  /** @param {string} name */
  const read = (name) => process.env[name] || process.env[name.toUpperCase()] || "";
  const own = url.protocol === "https:" ? read("https_proxy") : process.env.http_proxy;
  const text = own || read("all_proxy");
  const exceptions = read("no_proxy").toLowerCase().match(/[^\s,]+/g) ?? [];
  if (!text || text.startsWith("socks") || isLoopbackHost(hostOf(url))) return undefined;
  if (exceptions.some((item) => isExempt(url, item))) return undefined;
  const proxy = parseUrl(text);
  if (proxy?.protocol !== "http:") {
    throw new TypeError(`${own ? url.protocol.slice(0, -1) : "all"}_proxy must be a URL such as http://proxy:3128`);
  }
  return proxy;
}

/**
 * @param {string} user
 * @param {string} password
 */
function formatLogin(user, password) {
  return `Basic ${Buffer.from(`${user}:${password}`).toString("base64")}`;
}

/** @param {URL} proxy */
function proxyHeaders(proxy) {
  if (!proxy.username) return {};
  return { "Proxy-Authorization": formatLogin(decodeURIComponent(proxy.username), decodeURIComponent(proxy.password)) };
}

/** One URL, with the IP addresses of its host in the order to try. The last good ones are kept for a DNS outage. */
class Server {
  /** @type {Promise<void> | undefined} */
  #lookup;
  #lookedUpAt = -Infinity;

  /**
   * @param {URL} url
   * @param {URL | undefined} proxy
   */
  constructor(url, proxy) {
    this.url = url;
    this.proxy = proxy;
    /** For errors. */
    this.name = proxy ? `${url.host} through the proxy ${proxy.host}` : url.host;
    this.host = hostOf(url);
    this.port = portOf(url);
    this.ips = net.isIP(this.host) ? [this.host] : [];
    this.lookupProblem = "the lookup has timed out";
  }

  /** Resolves the host name in the background, unless that was done within `maxAgeMs`. */
  refresh(maxAgeMs = LOOKUP_INTERVAL_MS) {
    if (net.isIP(this.host) || this.proxy || this.#lookup || performance.now() - this.#lookedUpAt < maxAgeMs) return;
    this.#lookedUpAt = performance.now();
    this.#lookup = this.#lookUp();
  }

  async #lookUp() {
    try {
      const found = (await dns.lookup(this.host, { all: true })).map((entry) => entry.address);
      // The known addresses keep their order, which records their failures.
      this.ips = [...new Set([...this.ips.filter((ip) => found.includes(ip)), ...found])];
    } catch (error) {
      this.lookupProblem = messageOf(error);
    }
    this.#lookup = undefined;
  }

  /**
   * Resolves the host name again, and waits for at most that long.
   * @param {number} timeoutMs
   */
  async resolve(timeoutMs) {
    this.refresh(0);
    if (this.#lookup) await Promise.race([this.#lookup, timers.setTimeout(timeoutMs, undefined, { ref: false })]);
  }

  /** @param {string | undefined} ip */
  tryFirst(ip) {
    this.ips.sort((a, b) => Number(b === ip) - Number(a === ip));
  }

  /** @param {string | undefined} ip */
  tryLast(ip) {
    this.ips.sort((a, b) => Number(a === ip) - Number(b === ip));
  }

  isLoopback() {
    return [this.host, ...this.ips].some(isLoopbackHost);
  }

  /**
   * Returns whether the other server's URL has this server's port, and its name or one of its addresses.
   * @param {Server} other
   */
  matches(other) {
    return other.port === this.port && [this.host, ...this.ips].includes(other.host);
  }
}

/**
 * Returns a pool of connections to one server.
 * @param {Server} server
 * @param {tls.SecureContext | undefined} secureContext
 * @returns {http.Agent}
 */
function createAgent(server, secureContext) {
  const options = { keepAlive: true, timeout: IDLE_MS };
  if (server.url.protocol === "http:") return new http.Agent(options);
  const agent = new https.Agent({ ...options, secureContext });
  const proxy = server.proxy;
  if (!proxy) return agent;

  /**
   * The tunnel of Node's option `proxyEnv` would wait for a silent proxy for IDLE_MS, and keep the process alive.
   * @param {tls.ConnectionOptions} tlsOptions
   * @param {(error: Error | null, socket?: tls.TLSSocket) => void} done
   */
  const createConnection = (tlsOptions, done) => {
    const path = `${server.url.hostname}:${server.port}`;
    const tunnel = http.request({ method: "CONNECT", host: hostOf(proxy), port: portOf(proxy), path, agent: false,
      headers: { Host: path, ...proxyHeaders(proxy) }, timeout: TIMEOUT_MS });
    tunnel.on("timeout", () => tunnel.destroy(new Error("the proxy does not respond")));
    tunnel.on("error", done);
    tunnel.on("connect", (response, socket) => {
      if (response.statusCode === 200) {
        done(null, tls.connect({ ...tlsOptions, socket }));
      } else {
        socket.destroy();
        done(new Error(`the proxy responded with HTTP status ${response.statusCode}`));
      }
    });
    tunnel.end();
  };
  return Object.assign(agent, { createConnection });
}

/**
 * Closes a pool's idle connections now, and the others once their requests have ended.
 * @param {http.Agent} agent
 */
function retireAgent(agent) {
  agent.maxFreeSockets = 0;
  for (const socket of Object.values(agent.freeSockets).flat()) socket?.destroy();
}

/**
 * @typedef {object} Target Where one request goes.
 * @property {Server} server
 * @property {string | undefined} ip It is undefined behind a proxy, and if the host name has never been resolved.
 * @property {http.Agent} agent
 */

/**
 * @typedef {object} Message An HTTP request.
 * @property {string} method
 * @property {string} path
 * @property {Record<string, string>} [headers]
 * @property {string} [body]
 */

/**
 * Sends a request once, and returns the response without reading its body. The signal closes the connection.
 * @param {Target} target
 * @param {Message} message
 * @param {AbortSignal} signal
 * @returns {Promise<http.IncomingMessage>}
 */
function send({ server, ip, agent }, message, signal) {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const { url, proxy } = server;
    if (!ip && !proxy) throw new Error(`cannot resolve ${server.host}: ${server.lookupProblem}`);
    const isTls = url.protocol === "https:";
    const options = {
      agent,
      method: message.method,
      host: ip ?? server.host,
      port: server.port,
      servername: net.isIP(server.host) ? "" : server.host, // The certificate must have this name, or else the IP.
      path: url.pathname.replace(/\/+$/, "") + message.path,
      headers: { Host: url.host, ...message.headers },
    };
    if (proxy && !isTls) {
      options.host = hostOf(proxy);
      options.port = portOf(proxy);
      options.path = url.origin + options.path;
      Object.assign(options.headers, proxyHeaders(proxy));
    }
    const request = (isTls ? https : http).request(options, resolve);
    const cancel = () => {
      reject(signal.reason);
      request.destroy();
    };
    signal.addEventListener("abort", cancel);
    request.on("close", () => signal.removeEventListener("abort", cancel));
    request.on("error", reject);
    request.end(message.body);
  });
}

/** @param {http.IncomingMessage} response */
function clusterOf(response) {
  return String(response.headers["x-veena-cluster"] ?? "");
}

/**
 * Sends no credentials, because the address may belong to another cluster by now.
 * @param {Target} target
 * @param {string} cluster
 * @param {AbortSignal} signal
 * @returns {Promise<"ready" | "unready" | "foreign" | "silent">}
 */
async function probe(target, cluster, signal) {
  try {
    const response = await send(target, { method: "GET", path: "/readyz" }, signal);
    await consumers.text(response);
    await timers.setImmediate(); // The connection returns to its pool, where the next heartbeat finds it.
    if (!response.headers["x-veena-node"] || clusterOf(response) !== cluster) return "foreign";
    return response.statusCode === 200 ? "ready" : "unready";
  } catch {
    return "silent";
  }
}

/**
 * @typedef {object} Candidate An address that a search probes.
 * @property {Server} server
 * @property {string | undefined} ip
 * @property {boolean} isLearned
 * @property {number} delayMs
 */

/**
 * Returns the first server that is ready, with its connection, or else the first of this cluster that has responded.
 * A lease leaves time for only one timeout, so a worker probes the addresses together, not one after the other.
 * @param {Candidate[]} candidates
 * @param {string} cluster
 * @param {tls.SecureContext | undefined} secureContext
 * @returns {Promise<{candidate: Candidate, agent?: http.Agent} | undefined>}
 */
async function search(candidates, cluster, secureContext) {
  const end = createSharedController();
  const timer = setTimeout(() => end.abort(), SEARCH_MS);
  const pending = new Set(candidates);
  const firstDelayMs = Math.min(...candidates.map((candidate) => candidate.delayMs));
  /** @type {{candidate: Candidate, agent?: http.Agent} | undefined} */
  let best;

  /** @param {Candidate} candidate */
  async function probeOnce(candidate) {
    const agent = createAgent(candidate.server, secureContext);
    const outcome = await probe({ ...candidate, agent }, cluster, end.signal);
    if (outcome === "ready" && !end.signal.aborted) {
      best = { candidate, agent };
      end.abort();
      return;
    }
    agent.destroy();
    if (outcome === "unready") best ??= { candidate };
    if (outcome !== "silent" || candidate.isLearned) pending.delete(candidate);
    if (pending.size === 0) end.abort();
  }

  await Promise.all(candidates.map(async (candidate) => {
    await pause(candidate.delayMs - firstDelayMs, end.signal);
    while (pending.has(candidate) && !end.signal.aborted) {
      void probeOnce(candidate);
      await pause(candidate.isLearned ? SEARCH_MS : PROBE_INTERVAL_MS, end.signal);
    }
  }));
  clearTimeout(timer);
  return best;
}

/** Chooses the server for each request, and keeps the connections. */
class Servers {
  /** Counts the servers that were given up. Requests that were in flight together count as one failure. */
  generation = 0;
  /** Whether every address of the last list of servers is usable. */
  learnsAll = false;
  /**
   * The open watches, which follow the other requests to the next server.
   * @type {Set<AbortController>}
   */
  streams = new Set();

  #configured;
  #mayLearn;
  #position = 0; // among the configured servers
  /** @type {Server[]} */
  #listed = []; // the last list, without the configured servers
  /** @type {Server | undefined} */
  #learnedInUse;
  #hasList = false;
  #wasListed = false; // A configured address has been in a list.
  /** @type {string | undefined} */
  #cluster; // Only a member knows it, from its registration or heartbeat.
  /** @type {Promise<void> | undefined} */
  #recovery;
  #nextSearchAt = 0;
  /** @type {Map<string, http.Agent>} */
  #agents = new Map();
  /** @type {tls.SecureContext | undefined} */
  #secureContext;

  /**
   * @param {URL[]} urls
   * @param {boolean} mayLearn
   */
  constructor(urls, mayLearn) {
    this.#configured = urls.map((url) => new Server(url, findProxy(url)));
    this.#mayLearn = mayLearn;
  }

  /** @param {tls.SecureContext} secureContext */
  trust(secureContext) {
    this.#secureContext = secureContext;
    this.#retireAgents();
  }

  /** Returns how many requests it takes to try every configured address. */
  count() {
    return this.#configured.length * Math.max(1, ...this.#configured.map((server) => server.ips.length));
  }

  /** Returns whether the address in use may be a load balancer's. */
  mayBeBalanced() {
    return this.#hasList && !this.#wasListed && !this.#learnedInUse;
  }

  /**
   * Returns where the next request goes, once a search has ended.
   * @param {boolean} keepsLease
   * @param {number} timeoutMs
   * @returns {Promise<Target & {generation: number}>}
   */
  async pick(keepsLease, timeoutMs) {
    for (const server of [...this.#configured, ...this.#listed]) server.refresh();
    while (this.#recovery) await this.#recovery;
    const server = this.#current();
    const generation = this.generation;
    if (server.ips.length === 0) await server.resolve(timeoutMs);
    const key = Servers.#agentKey(server, keepsLease);
    const agent = this.#agents.getOrInsertComputed(key, () => createAgent(server, this.#secureContext));
    return { server, ip: server.ips[0], agent, generation };
  }

  /**
   * Decides from a request's error where the next request goes.
   * @param {Target & {generation: number}} target
   * @param {VeenaError} error
   */
  noteFailure(target, error) {
    if (target.generation !== this.generation) return;
    const isUnusable = ["no_leader", "not_ready", "stale", "stopped", "other_cluster"].includes(error.code);
    if (error.status === undefined || isUnusable) {
      this.generation += 1;
      this.#retireAgents();
      for (const stream of this.streams) stream.abort(new Error("another request to this server has failed"));
      this.#advance();
      this.#recover(target);
    } else if ((error.status >= 500 || error.status === 401) && target.server === this.#current()) {
      // The connections stay open, to spare an overloaded server the handshakes.
      const wasLearned = this.#learnedInUse !== undefined;
      this.#advance();
      if (wasLearned) this.#recover(target); // The configured servers may be gone.
    }
  }

  /**
   * Takes the field `servers` of the response to a registration or heartbeat.
   * @param {string} cluster
   * @param {unknown} addresses
   */
  learn(cluster, addresses) {
    this.#cluster = cluster;
    if (!Array.isArray(addresses)) return;
    const parsed = addresses.slice(0, SERVERS_MAX).map((address) => this.#parseListed(String(address)));
    const valid = parsed.flatMap((server) => server ?? []);
    const others = valid.filter((server) => !this.#configured.some((own) => own.matches(server)));
    this.#hasList = true;
    this.#wasListed ||= others.length < valid.length;
    // Without certificates, nothing else shows that these addresses mean the same on this worker's network.
    const isTrusted = this.#mayLearn && (this.#usesTls() || this.#wasListed);
    this.#listed = isTrusted ? others : [];
    this.learnsAll = isTrusted && valid.length === parsed.length && others.every((server) => this.#mayUse(server));
  }

  /**
   * Heartbeats have their own connections, so that they stay on the one that a search has found.
   * @param {Server} server
   * @param {boolean} keepsLease
   */
  static #agentKey(server, keepsLease) {
    return `${server.url.href} ${keepsLease}`;
  }

  #current() {
    return this.#learnedInUse ?? this.#configured[this.#position];
  }

  #advance() {
    this.#position = (this.#position + 1) % this.#configured.length;
    this.#learnedInUse = undefined;
  }

  #retireAgents() {
    this.#agents.forEach(retireAgent);
    this.#agents.clear();
  }

  #usesTls() {
    return this.#configured.some((server) => server.url.protocol === "https:");
  }

  /** @param {Server} learned */
  #mayUse(learned) {
    return !learned.isLoopback() || this.#configured.some((server) => server.isLoopback());
  }

  /** @param {string} address */
  #parseListed(address) {
    if (!/^([\w.-]+|\[[0-9a-f:.]+\]):[1-9]\d*$/i.test(address)) return undefined;
    const url = parseUrl(`${this.#usesTls() ? "https" : "http"}://${address}`);
    if (!url) return undefined;
    // no_proxy can name only the addresses that the user knows, so learned ones follow those.
    const proxy = this.#configured.some((server) => server.proxy) ? findProxy(url) : undefined;
    return this.#listed.find((server) => server.url.href === url.href) ?? new Server(url, proxy);
  }

  /** @param {Target} failed */
  #recover(failed) {
    this.#recovery ??= this.#findServer(failed).finally(() => {
      this.#recovery = undefined;
    });
  }

  /** @param {Target} failed */
  async #findServer(failed) {
    await failed.server.resolve(LOOKUP_WAIT_MS);
    failed.server.tryLast(failed.ip);
    if (this.#cluster === undefined || performance.now() < this.#nextSearchAt) return;

    const found = await search(this.#listCandidates(failed), this.#cluster, this.#secureContext);
    if (!found?.agent) this.#nextSearchAt = performance.now() + SEARCH_MS;
    if (!found) return;
    const { server, ip, isLearned } = found.candidate;
    server.tryFirst(ip);
    if (isLearned) {
      this.#learnedInUse = server;
    } else {
      this.#position = this.#configured.indexOf(server);
    }
    if (found.agent) this.#agents.set(Servers.#agentKey(server, true), found.agent);
  }

  /** @param {Target} failed */
  #listCandidates(failed) {
    /** @type {Candidate[]} */
    const candidates = [];
    for (const server of [...this.#configured, ...this.#listed.filter((learned) => this.#mayUse(learned))]) {
      const isLearned = !this.#configured.includes(server);
      for (const ip of server.ips.length > 0 ? server.ips : [undefined]) {
        let delayMs = isLearned ? LEARNED_DELAY_MS : 0;
        if (server === failed.server && ip === failed.ip) delayMs = FAILED_DELAY_MS;
        candidates.push({ server, ip, isLearned, delayMs });
      }
    }
    return candidates;
  }
}

// ---- the client ----

const HEDGED_SENDS = 6; // within one timeout

/**
 * Trusts only these certificates. Like veena's servers, it accepts an intermediate CA without its root.
 * @param {string} path
 * @param {string} pem
 */
function createSecureContext(path, pem) {
  const blocks = pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g);
  if (!blocks) throw new TypeError(`${path} does not hold PEM certificates`);
  // Parse each certificate, because a secure context silently ignores an invalid one.
  const ca = blocks.map((block) => new X509Certificate(block).toString());
  return tls.createSecureContext({ ca, allowPartialTrustChain: true });
}

/** @param {string} path */
function readFirstLine(path) {
  const lines = fs.readFileSync(path, "utf8").replace(/^\uFEFF/, "").split(/\r?\n/);
  const line = lines.find((text) => text.trim() !== "");
  if (line === undefined) throw new TypeError(`${path} is empty`);
  return line;
}

/** @param {string} token */
function formatBearer(token) {
  if (!/^[\w.~+/=-]+$/.test(token.trim())) {
    throw new TypeError("the token is malformed; create one with `veena tokens create`");
  }
  return `Bearer ${token.trim()}`;
}

/**
 * @param {string | string[]} urls
 * @param {string} [cacert] With a CA, an address without a scheme means HTTPS.
 */
function parseServerUrls(urls, cacert) {
  const texts = typeof urls === "string" ? urls.match(/[^\s,]+/g) : urls;
  if (!texts?.length) throw new TypeError("no server URL is configured");
  return texts.map((text) => {
    if (text.includes("@")) {
      throw new TypeError("a server URL must not contain a login; use VEENA_USER and VEENA_PASSWORD");
    }
    const url = parseUrl(text, cacert ? "https" : "http");
    if (!url) throw new TypeError(`"${text}" is not a server URL such as https://n1:7942`);
    return url;
  });
}

/**
 * Throws a VeenaError if no other server would send a better body, and another error if the body was cut off.
 * @param {http.IncomingMessage} response
 * @returns {Promise<any>}
 */
async function readJson(response) {
  const text = await consumers.text(response);
  const status = response.statusCode ?? 0;
  const isUnframed = status === 200 && !response.headers["content-length"];
  if (text === "" && !isUnframed) return {};
  try {
    return JSON.parse(text);
  } catch {
    if (status >= 300 || /^([{[]|$)/.test(text)) throw new Error("the response was cut off");
    throw new VeenaError("the response is not JSON", "bad_response", status);
  }
}

/** @param {http.IncomingMessage} response */
async function throwUnlessSuccessful(response) {
  const status = response.statusCode ?? 0;
  // A proxy's 404 must not make a worker believe that veena has forgotten it.
  if (!response.headers["x-veena-node"]) throw new Error(`HTTP status ${status} is not a response of veena`);
  if (status < 300) return;
  const body = await readJson(response);
  throw new VeenaError(body.error ?? `HTTP status ${status}`, body.code ?? "", status);
}

/**
 * Repeats a request while it waits, because a load balancer may have sent it to a frozen server. Returns the first
 * success, or else throws the error of the original.
 * @template T
 * @param {() => Promise<T>} sendOnce
 * @param {number} timeoutMs
 * @returns {Promise<T>}
 */
async function hedge(sendOnce, timeoutMs) {
  /** @type {NodeJS.Timeout[]} */
  const copies = [];
  try {
    return await new Promise((resolve, reject) => {
      sendOnce().then(resolve, reject);
      for (let i = 1; i < HEDGED_SENDS; i++) {
        copies.push(setTimeout(() => sendOnce().then(resolve, () => {}), i * timeoutMs / HEDGED_SENDS));
      }
    });
  } finally {
    copies.forEach((copy) => clearTimeout(copy));
  }
}

/**
 * @typedef {object} ClientOptions
 * @property {string} [tokenFile] A file with a bearer token. It is read for each request, so that it can be rotated.
 * @property {string} [token] A bearer token, if there is no `tokenFile`.
 * @property {string} [user] The login, if there is no token.
 * @property {string} [password]
 * @property {string} [cacert] A file with the only CAs to trust. It is read for each request too.
 * @property {boolean} [learnServers] With false, a worker does not use the other servers that veena lists.
 */

/**
 * @typedef {object} RequestOptions
 * @property {Record<string, string>} [headers]
 * @property {number} [timeoutMs] The default is 3 seconds. For a watch, it limits each silence.
 * @property {AbortSignal} [signal] Cancels the request, which then throws a VeenaError with the code "cancelled".
 * @property {boolean} [keepsLease] Marks a worker's registration or heartbeat, or its probe before one.
 */

/** The servers of a cluster, and the credentials for it. Workers and routes may share one. */
export class Client {
  #servers;
  #tokenFile;
  #cacert;
  #authorization = "";
  /** @type {string | undefined} */
  #trustedPem;

  /**
   * @param {string | string[]} urls A list, or a text with commas.
   * @param {ClientOptions} [options]
   */
  constructor(urls, { tokenFile = "", token, user, password = "", cacert = "", learnServers = true } = {}) {
    this.#servers = new Servers(parseServerUrls(urls, cacert), learnServers);
    this.#tokenFile = tokenFile;
    this.#cacert = cacert;
    if (tokenFile) {
      this.#loadToken();
    } else if (token) {
      this.#authorization = formatBearer(token);
    } else if (user) {
      this.#authorization = formatLogin(user, password);
    }
    if (cacert) this.#loadTrust();
  }

  /** Reads the same VEENA_* variables as the veena command. */
  static fromEnv() {
    const env = process.env;
    const learning = env.VEENA_LEARN_SERVERS || "on";
    if (learning !== "on" && learning !== "off") throw new TypeError("VEENA_LEARN_SERVERS must be on or off");
    let password = env.VEENA_PASSWORD;
    if (env.VEENA_PASSWORD_FILE && !env.VEENA_TOKEN_FILE && !env.VEENA_TOKEN) {
      password = readFirstLine(env.VEENA_PASSWORD_FILE);
    }
    return new Client(env.VEENA_URL ?? DEFAULT_URL, { tokenFile: env.VEENA_TOKEN_FILE, token: env.VEENA_TOKEN,
      user: env.VEENA_USER, password, cacert: env.VEENA_CACERT, learnServers: learning === "on" });
  }

  /** Returns how many requests it takes to try every configured address. */
  countAddresses() {
    return this.#servers.count();
  }

  /**
   * Sends a request once, and returns its JSON response or throws a VeenaError. After a server has failed, the next
   * request goes to another.
   * @param {string} method
   * @param {string} path
   * @param {unknown} [body]
   * @param {RequestOptions} [options]
   * @returns {Promise<any>}
   */
  async request(method, path, body = undefined, options = {}) {
    const { keepsLease = false, timeoutMs = TIMEOUT_MS } = options;
    const headers = { ...options.headers };
    if (keepsLease && this.#servers.learnsAll) headers["X-Veena-Learns"] = "true";
    const message = { method, path, headers, body: JSON.stringify(body) };

    const sendOnce = () => this.#exchange(message, options, async (response) => {
      const result = await readJson(response);
      if (keepsLease && method === "POST") this.#servers.learn(clusterOf(response), result?.servers);
      return result;
    });
    if (keepsLease && "X-Veena-Session" in headers && this.#servers.mayBeBalanced()) return hedge(sendOnce, timeoutMs);
    return sendOnce();
  }

  /**
   * Opens a stream once, and calls `handle` with each event and the cluster's id. Throws a VeenaError when the stream
   * ends or is silent for too long, and when `handle` throws. The next request then goes to another server.
   * @param {string} path
   * @param {(event: any, cluster: string) => void} handle
   * @param {RequestOptions} [options]
   * @returns {Promise<never>}
   */
  watch(path, handle, options = {}) {
    return this.#exchange({ method: "GET", path, headers: options.headers }, options, async (response, refresh) => {
      let rest = "";
      for await (const chunk of response.setEncoding("utf8")) {
        refresh();
        const lines = (rest + chunk).split("\n");
        rest = lines.pop() ?? "";
        for (const line of lines) {
          const event = JSON.parse(line);
          if (event.op === "error") throw new VeenaError(event.error, event.code, 503);
          handle(event, clusterOf(response));
        }
      }
      throw new Error("the stream has ended");
    }, true);
  }

  /**
   * Sends the message to the current server, and passes a successful response to `read`.
   * @template T
   * @param {Message} message
   * @param {RequestOptions} options
   * @param {(response: http.IncomingMessage, refreshTimeout: () => void) => Promise<T>} read
   * @returns {Promise<T>}
   */
  async #exchange(message, { keepsLease = false, timeoutMs = TIMEOUT_MS, signal }, read, isStream = false) {
    this.#reloadFiles();
    const target = await this.#servers.pick(keepsLease, timeoutMs);
    /** @type {Record<string, string>} */
    const headers = { "Content-Type": "application/json" };
    if (this.#authorization) headers.Authorization = this.#authorization;

    const attempt = new AbortController();
    const cancel = () => attempt.abort();
    // Node runs due timers before it reads its sockets, so after a long turn the response may only be unread.
    /** @type {NodeJS.Immediate | undefined} */
    let expiry;
    const expire = () => attempt.abort(new Error(`no response for ${Math.round(timeoutMs)} ms`));
    const timeout = setTimeout(() => {
      expiry = setImmediate(expire);
    }, timeoutMs);
    const refresh = () => {
      clearImmediate(expiry);
      timeout.refresh();
    };
    signal?.addEventListener("abort", cancel);
    if (isStream) this.#servers.streams.add(attempt);
    try {
      signal?.throwIfAborted();
      const response = await send(target, { ...message, headers: { ...headers, ...message.headers } }, attempt.signal);
      await throwUnlessSuccessful(response);
      return await read(response, refresh);
    } catch (thrown) {
      if (signal?.aborted) throw new VeenaError("the request was cancelled", "cancelled");
      const problem = messageOf(attempt.signal.reason ?? thrown);
      const error = thrown instanceof VeenaError ? thrown : new VeenaError(`${target.server.name}: ${problem}`);
      if (error.status === undefined) attempt.abort(); // The response may be unread, so its connection is useless.
      this.#servers.noteFailure(target, error);
      throw error;
    } finally {
      clearTimeout(timeout);
      clearImmediate(expiry);
      signal?.removeEventListener("abort", cancel);
      this.#servers.streams.delete(attempt);
    }
  }

  #reloadFiles() {
    /** @type {(path: string, load: () => void) => void} */
    const reload = (path, load) => {
      try {
        if (path && fs.statSync(path).isFile()) load(); // A pipe can be read only once.
      } catch {
        // The last contents apply while a file is missing or incomplete, as it may be during its replacement.
      }
    };
    reload(this.#tokenFile, () => this.#loadToken());
    reload(this.#cacert, () => this.#loadTrust());
  }

  #loadToken() {
    this.#authorization = formatBearer(readFirstLine(this.#tokenFile));
  }

  #loadTrust() {
    const pem = fs.readFileSync(this.#cacert, "utf8");
    if (pem === this.#trustedPem) return;
    this.#servers.trust(createSecureContext(this.#cacert, pem));
    this.#trustedPem = pem;
  }
}

// ---- routes ----

const SILENCE_MS = 5000; // A stream of routes has a line every 2 to 3 seconds.

/**
 * Returns the CRC-32 of the key, in UTF-8 if it is a string, modulo the topic's number of shards.
 * @param {string | Uint8Array} key
 * @param {number} count
 */
export function shardOf(key, count) {
  if (!Number.isInteger(count) || count < 1) throw new RangeError("the shard count must be a positive integer");
  if (typeof key !== "string" && !(key instanceof Uint8Array)) {
    throw new TypeError("a key must be a string or a Uint8Array");
  }
  return crc32(key) % count;
}

/**
 * @typedef {object} Route Where a shard's requests go.
 * @property {number} shard
 * @property {string} owner It is empty while the shard has no worker, and so is `addr`.
 * @property {string} addr
 * @property {boolean} alive The owner reports that the shard runs.
 * @property {number} token
 */

/**
 * @param {{routes: {partition: number, leader: string, addr: string, alive: boolean, token?: number}[]}} record
 * @returns {Readonly<Route>[]}
 */
function parseRoutes(record) {
  return record.routes.map(({ partition, leader, addr, alive, token = 0 }) => {
    return Object.freeze({ shard: partition, owner: leader, addr, alive, token });
  });
}

/** A topic's routes, which are kept current in the background. Create one with `Routes.follow`. */
export class Routes {
  #client;
  #path;
  #closed = new AbortController();
  /** @type {Readonly<Route>[] | VeenaError} */
  #table = [];
  #cluster = "";
  #index = 0;

  /**
   * @private
   * @param {string} topic
   * @param {Client} client
   */
  constructor(topic, client) {
    this.#client = client;
    this.#path = `/v1/topics/${encodeURIComponent(topic)}/routes`;
  }

  /**
   * Throws a VeenaError if it cannot read the routes. Later, the last routes apply while no server is reachable.
   * The routes keep the process alive until `close` is called.
   * @param {string} topic
   * @param {{client?: Client}} [options]
   */
  static async follow(topic, { client = Client.fromEnv() } = {}) {
    const routes = new Routes(topic, client);
    routes.#table = await routes.#fetch(); // Unlike a stream, this works without a quorum.
    void routes.#keepCurrent();
    return routes;
  }

  /**
   * Returns the route of the key's shard. Throws a VeenaError if veena refuses, as it does for a deleted topic.
   * @param {string | Uint8Array} key
   */
  lookup(key) {
    if (this.#table instanceof VeenaError) throw this.#table;
    return this.#table[shardOf(key, this.#table.length)];
  }

  /** Stops following the routes. */
  close() {
    this.#closed.abort();
  }

  async #fetch() {
    let query = "";
    for (let failures = 1; ; failures++) {
      try {
        const options = { signal: this.#closed.signal };
        return parseRoutes(await this.#client.request("GET", this.#path + query, undefined, options));
      } catch (thrown) {
        const error = asVeenaError(thrown);
        if (error.code === "topic_not_found" && !query) {
          query = "?consistency=strong"; // This server may not have applied the topic's creation yet.
        } else if (error.isRefusal || failures >= this.#client.countAddresses()) {
          throw error;
        }
      }
    }
  }

  async #keepCurrent() {
    const signal = this.#closed.signal;
    while (!signal.aborted) {
      const error = await this.#client.watch(`${this.#path}/watch?changes=true`,
        (event, cluster) => this.#apply(event, cluster), { timeoutMs: SILENCE_MS, signal }).catch(asVeenaError);
      // A refused stream alone cannot tell a deleted topic from a server that lags.
      if (error.isRefusal) await this.#refresh();
      await pause(error.isRefusal ? REFUSED_RETRY_MS : 2 * RETRY_MS, signal);
    }
  }

  async #refresh() {
    const result = await this.#fetch().catch(asVeenaError);
    if (Array.isArray(result) || result.isRefusal) this.#table = result;
  }

  /**
   * @param {{op: string, index: number, record: any}} event
   * @param {string} cluster
   */
  #apply(event, cluster) {
    if (!["put", "patch", "delete"].includes(event.op)) return;
    if (cluster === this.#cluster && event.index < this.#index) throw new Error("the server lags behind the last one");
    this.#cluster = cluster;
    this.#index = event.index;
    if (event.op === "put") {
      this.#table = parseRoutes(event.record);
    } else if (event.op === "delete") {
      this.#table = new VeenaError("the topic was deleted", "topic_not_found", 404);
    } else {
      for (const route of parseRoutes(event.record)) {
        if (!Array.isArray(this.#table) || !this.#table[route.shard]) {
          throw new Error("the changed routes do not fit the table");
        }
        this.#table[route.shard] = route;
      }
    }
  }
}

// ---- the worker ----

const TICK_MS = 100; // how often leases and restarts are checked
const POLL_TIMEOUT_MS = 5000;
const REFUSALS_MAX = 3; // of the first registration, because one server may lag
const FIRST_DELAY_MS = 500; // before a restart; it doubles with each failure in a row
const DELAY_MAX_MS = 30_000;
const ATTEMPTS = 3; // A shard is released with an error after this many failures under one token.
const STABLE_MS = 60_000; // A failure begins a new row if the previous restart succeeded, and was this long ago.
const SLOW_STOP_MS = 30_000; // Work that takes longer to stop is logged.
const ITEMS_MAX = 4096; // in each list of a heartbeat
const REASON_MAX = 200; // bytes
const NAME_MAX = 50;
const WARM_TIMEOUT_MS = 600_000;
const WARM_LIMIT = 4;
const WARM_LIMIT_MAX = 1024;
const LAST_CLEANUP_MS = 10_000; // for the cancelled warm-ups of a worker that has left
const LOAD_INTERVAL_MS = 10_000;
const LOAD_ITEMS_MAX = 1000; // per request
const LOAD_NUMBERS_MAX = 16;
const LOAD_VALUE_MAX = 1e19;
const REPEATED_SIGNAL_MS = 1000; // A wrapper such as npm forwards a Ctrl-C that the process has also received itself.
const SIGNALS = ["SIGTERM", "SIGINT", "SIGHUP"];

const CLOCK_JUMP_MS = 100; // A smaller difference between two clocks is noise.

// How far the date and the uptime were ahead of performance.now() when they were last read.
let dateLeadMs = Date.now() - performance.now();
let uptimeLeadMs = os.uptime() * 1000 - performance.now();
let suspendedMs = 0;

/**
 * The clock of leases, in milliseconds. performance.now() stands still while the machine is suspended, so this adds
 * the time by which both the date and the uptime have jumped. Neither is enough: the date can be set, and the uptime
 * changes its source when the process has no free file descriptor.
 */
function now() {
  const lead = Date.now() - performance.now();
  const dateJumpMs = lead - dateLeadMs;
  dateLeadMs = lead;
  if (dateJumpMs > CLOCK_JUMP_MS) {
    const uptimeJumpMs = os.uptime() * 1000 - performance.now() - uptimeLeadMs;
    uptimeLeadMs += uptimeJumpMs;
    suspendedMs += Math.max(0, Math.min(dateJumpMs, uptimeJumpMs));
  }
  return performance.now() + suspendedMs;
}

/**
 * @typedef {object} Shard One ownership of a shard, for one call of the work function.
 * @property {string} topic
 * @property {number} number
 * @property {number} count The topic's number of shards. When it grows, every shard is started again.
 * @property {number} token Send this fencing token with every write. Each new owner has a higher one.
 * @property {Readonly<Record<string, string>>} labels Those that the topic had when this call began.
 * @property {(key: string | Uint8Array) => boolean} owns Whether the key belongs to this shard, under `count`.
 * @property {() => boolean} isActive Whether the work may go on. It reads the clock, so unlike `signal.aborted`, it
 *   is accurate even just after the event loop was blocked or the process was frozen.
 * @property {() => number} leaseLeftMs The time until the lease ends, unless it is renewed. The signal aborts when a
 *   quarter of the lease is left. The result is Infinity for a topic with `write_without_lease`.
 * @property {(port?: number) => void} running Reports that the shard has finished starting. Its route shows `port`,
 *   if given, in place of the worker's.
 */

/**
 * A shard that is warming up. It has neither a token nor a lease, because another worker may still run it.
 * @typedef {Pick<Shard, "topic" | "number" | "count" | "labels" | "owns">} WarmingShard
 */

/**
 * @template [State=any]
 * @typedef {(shard: Shard, signal: AbortSignal, warmed: State) => Promise<unknown>} Work
 */

/**
 * @template State
 * @typedef {(shard: WarmingShard, signal: AbortSignal) => State | Promise<State>} Warm
 */

/**
 * @template State
 * @typedef {(shard: WarmingShard, warmed: State) => unknown} Discard
 */

/** @typedef {(shard: Shard) => Record<string, number> | Promise<Record<string, number>>} Load */
/** @typedef {(message: string, error?: unknown) => void} Log */

/**
 * @typedef {object} Grant A shard, as the response to a heartbeat lists it.
 * @property {string} topic
 * @property {string} topic_id
 * @property {number} partition
 * @property {number} count
 * @property {number} token
 * @property {Record<string, string>} labels Those of its topic, from `topic_labels`.
 * @property {boolean} release
 * @property {boolean} write_without_lease
 * @property {string} [state]
 * @property {boolean} [warming]
 * @property {number} [port]
 */

/**
 * @typedef {object} Offer A shard that is to move here, as `warmups` lists it.
 * @property {string} topic
 * @property {string} topic_id
 * @property {number} partition
 * @property {number} count
 * @property {Record<string, string>} labels
 * @property {number} move_id
 * @property {boolean} warm
 */

/**
 * @typedef {object} Lease Three moments on the clock of `now`.
 * @property {number} stopAt The work must begin to stop.
 * @property {number} exitAt Work that has not returned ends the process.
 * @property {number} endsAt The work must have ended.
 */

/** @type {Lease} */
const NO_LEASE = { stopAt: -Infinity, exitAt: -Infinity, endsAt: -Infinity };
/** @type {Lease} */
const ENDLESS_LEASE = { stopAt: Infinity, exitAt: Infinity, endsAt: Infinity };

/**
 * Returns why work that was started for `started` must stop, or undefined if it may go on.
 * @param {Grant} started
 * @param {Grant | undefined} listed
 */
function whyStop(started, listed) {
  if (listed?.token !== started.token || listed.topic_id !== started.topic_id) {
    return "the worker no longer owns the shard"; // rule 6
  }
  if (listed.release) return "the shard is handed over"; // rule 4
  if (listed.count !== started.count) return "the topic's number of shards has changed";
  if (listed.write_without_lease !== started.write_without_lease) return "write_without_lease has changed";
  return undefined;
}

/**
 * Returns one line of at most that many bytes.
 * @param {string} text
 */
function shorten(text, size = REASON_MAX) {
  const bytes = Buffer.from(text.replace(/\s+/g, " ").trim()).subarray(0, size);
  return new TextDecoder().decode(bytes, { stream: true }); // This omits a character that was cut in two.
}

/** @param {unknown} error */
function describeError(error) {
  if (!(error instanceof Error)) return inspect(error);
  return error.message ? `${error.name}: ${error.message}` : error.name;
}

/**
 * Returns the error with its innermost reason, in one line that fits into a heartbeat.
 * @param {unknown} error
 */
function describeFailure(error) {
  const innermost = findInnermost(error);
  const outer = shorten(describeError(error));
  if (innermost === error || outer.includes(messageOf(innermost))) return outer;
  return shorten(`${shorten(outer, REASON_MAX / 3)}; caused by ${describeError(innermost)}`);
}

/**
 * The program of the thread that ends the process. It is text, so that a bundler leaves it alone.
 *
 * It calls _exit, because process.exit() would end only the thread, and a container's first process ignores its own
 * SIGKILL. As in `now`, the date and the uptime together reveal a suspension.
 */
const DEADLINE_THREAD = `
const { parentPort, receiveMessageOnPort } = require("node:worker_threads");
const { uptime } = require("node:os");
const { write } = require("node:fs");

let exit = () => process.kill(process.pid, "SIGKILL");
try {
  const { functions } = require("node:ffi").dlopen(null, { _exit: { arguments: ["i32"], return: "void" } });
  exit = () => functions._exit(1);
} catch (error) {
  if (process.pid === 1) parentPort.postMessage(error.message);
}

let deadline = null;
const timer = setInterval(() => {
  for (let item; (item = receiveMessageOnPort(parentPort)); ) deadline = item.message;
  if (!deadline) return;
  const hasPassed = Number(process.hrtime.bigint()) / 1e6 >= deadline.monotonicMs;
  if (!hasPassed && (Date.now() < deadline.dateMs || uptime() * 1000 < deadline.uptimeMs)) return;
  clearInterval(timer);
  write(2, "veena: " + deadline.name + ": the work has not returned, and its lease is ending; exiting\\n", exit);
  setTimeout(exit, 40); // Standard error may be what the work hangs on.
}, 50);
`;

/** Ends the process before a shard can start elsewhere while its work still runs here, even if that blocks the loop. */
class Deadline {
  /** The earliest moment at which a shard's work ends the process. */
  at = Infinity;
  /** That shard. */
  name = "";
  /** @type {threads.Worker | undefined} */
  #thread;

  /** @param {Log} log */
  async open(log) {
    // The program's options and preloaded modules do not apply to the thread.
    this.#thread = new threads.Worker(DEADLINE_THREAD, { eval: true, execArgv: ["--no-warnings"], env: {} });
    this.#thread.on("message", (problem) => log(`without an init process, work can outlive its lease: ${problem}`));
    await once(this.#thread, "online");
  }

  async close() {
    await this.#thread?.terminate();
  }

  /**
   * @param {number} at
   * @param {string} name
   */
  set(at, name) {
    if (at === this.at && name === this.name) return;
    this.at = at;
    this.name = name;
    const leftMs = at - now();
    this.#thread?.postMessage(at === Infinity ? null : {
      name,
      monotonicMs: Number(process.hrtime.bigint()) / 1e6 + leftMs,
      dateMs: Date.now() + leftMs,
      uptimeMs: os.uptime() * 1000 + leftMs,
    });
  }
}

/**
 * @typedef {object} Warmer
 * @property {Warm<any>} warm
 * @property {Discard<any>} [discard]
 * @property {number} timeoutMs
 */

/** One call of the warm-up function. */
class Warmup {
  #controller = createSharedController();
  signal = this.#controller.signal;
  /** @type {PromiseWithResolvers<boolean>} */
  #isTaken = Promise.withResolvers();
  isReady = false;
  /** That of a move's warm-up, which is kept for its report. */
  failure = "";
  /** @type {unknown} */
  result;
  /** Whether the functions of this and every earlier warm-up have returned. */
  hasEnded = false;
  /** Resolves at that moment. */
  ended = Promise.resolve();

  /**
   * @param {Grant | Offer} item As the last response listed it.
   * @param {number} dueAt
   */
  constructor(item, dueAt) {
    this.item = item;
    this.dueAt = dueAt;
  }

  /** The move that it is for. It is undefined once the worker owns the shard. */
  get offer() {
    return "token" in this.item ? undefined : this.item;
  }

  /**
   * Returns whether it serves this move, or the start of this owned shard.
   * @param {Grant | Offer} item
   */
  fits(item) {
    if (item.topic_id !== this.item.topic_id || item.count !== this.item.count) return false;
    if (!isDeepStrictEqual(item.labels, this.item.labels)) return false;
    return "token" in item ? !this.failure : item.move_id === this.offer?.move_id;
  }

  /**
   * Calls the function, and keeps its result until `take` or `cancel` decides who gets it. It rejects only if the
   * cleanup fails.
   * @param {Warmer} warmer
   * @param {Promise<void> | undefined} previous
   * @param {(outcome: PromiseSettledResult<unknown>) => void} onReturn It is not called after a cancellation.
   */
  async call({ warm, discard }, previous, onReturn) {
    const { topic, partition: number, count, labels } = this.item;
    /** @type {WarmingShard} */
    const shard = Object.freeze({ topic, number, count, labels: Object.freeze({ ...labels }),
      owns: (key) => shardOf(key, count) === number });
    try {
      await previous; // Its cleanup could otherwise remove what this one loads.
      if (this.signal.aborted) return;
      const [outcome] = await Promise.allSettled([Promise.try(warm, shard, this.signal)]);
      if (!this.signal.aborted) onReturn(outcome);
      if (outcome.status === "fulfilled" && !await this.#isTaken.promise) await discard?.(shard, outcome.value);
    } finally {
      this.result = undefined;
      this.hasEnded = true;
    }
  }

  /** Returns the result for a call of the work function. The signal never aborts after that. */
  take() {
    this.#isTaken.resolve(true);
    return this.result;
  }

  /**
   * Has the result discarded whenever it arrives.
   * @param {string} reason
   */
  cancel(reason) {
    this.#isTaken.resolve(false);
    this.#controller.abort(Object.assign(new Error(reason), { name: "AbortError" }));
  }
}

/** One call of the work function. */
class Run {
  #controller = createSharedController();
  signal = this.#controller.signal;
  warnAt = Infinity;
  /** @type {Shard | undefined} */
  shard;

  /**
   * @param {Grant} grant
   * @param {Lease} lease
   */
  constructor(grant, lease) {
    this.grant = grant;
    this.lease = lease;
  }

  /** @param {string} reason */
  stop(reason) {
    if (this.signal.aborted) return;
    this.warnAt = now() + SLOW_STOP_MS;
    this.#controller.abort(Object.assign(new Error(reason), { name: "AbortError" }));
  }

  /** Stops the work if its lease requires that (rule 2), and returns whether it may go on. */
  checkLease(time = now()) {
    if (time >= this.lease.stopAt) this.stop("the lease was not renewed");
    return !this.signal.aborted;
  }

  /**
   * Returns whether the error only passes the abort on. Node's functions wrap the reason in an error of their own.
   * @param {unknown} error
   */
  isOwnAbort(error) {
    if (!this.signal.aborted || !(error instanceof Error) || error.name !== "AbortError") return false;
    return error === this.signal.reason || error.cause === this.signal.reason;
  }
}

/** The state of one topic and partition, across its tokens. */
class Slot {
  /** @type {Grant | undefined} */
  grant; // as the last response listed it
  /** @type {Offer | undefined} */
  offer;
  /** @type {Warmup | undefined} */
  warmup; // for the offer, or for the next run
  /** @type {Warmup | undefined} */
  lastWarmup; // It may have been cancelled, and not have returned.
  /** @type {Run | undefined} */
  run;
  /** @type {number | undefined} */
  releasedToken;
  delayMs = 0;
  retryAt = -Infinity;
  // The fields below belong to the listed token.
  state = "starting"; // After a failure, it stays "failed" until a later attempt runs.
  failure = "";
  port = 0;
  attempts = 0;

  /** @param {string} name */
  constructor(name) {
    this.name = name;
  }

  /** @param {Grant | undefined} grant */
  relist(grant) {
    if (grant?.token !== this.grant?.token) {
      this.state = "starting";
      this.failure = "";
      this.port = 0;
      this.attempts = 0;
    }
    this.grant = grant;
  }

  isReleased() {
    return this.grant !== undefined && this.grant.token === this.releasedToken;
  }

  isUnused() {
    return !(this.grant || this.offer || this.run || this.warmup || this.lastWarmup?.hasEnded === false);
  }

  /** @param {boolean} acceptsWarming */
  stateToReport(acceptsWarming) {
    return this.state === "warming" && !acceptsWarming ? "starting" : this.state;
  }

  /**
   * It is never true with a server that lists no states, because that server would reject them.
   * @param {boolean} acceptsWarming
   */
  hasNews(acceptsWarming) {
    if (!this.grant || this.grant.release || this.isReleased()) return false;
    const known = this.grant.warming ? "warming" : this.grant.state;
    return known !== this.stateToReport(acceptsWarming) || (this.grant.port ?? 0) !== this.port;
  }
}

/** Starts and stops the work of a worker's shards. */
class Shards {
  #work;
  #reportsRunning;
  #log;
  #onNews;
  #warmer;
  #deadline;
  /** As the last response declared. */
  acceptsWarming = false;
  /** @type {Map<string, Slot>} */
  #slots = new Map();
  #lease = NO_LEASE;
  #isLeaving = false;

  /**
   * @param {Work} work
   * @param {boolean} reportsRunning
   * @param {Log} log
   * @param {() => void} onNews Asks for a heartbeat.
   * @param {Warmer | undefined} warmer
   * @param {Deadline | undefined} deadline
   */
  constructor(work, reportsRunning, log, onNews, warmer, deadline) {
    this.#warmer = warmer;
    this.#deadline = deadline;
    this.#work = work;
    this.#reportsRunning = reportsRunning;
    this.#log = log;
    this.#onNews = onNews;
  }

  /**
   * Applies the lists of a response.
   * @param {Grant[]} grants
   * @param {Offer[]} offers
   * @param {Lease} lease
   */
  update(grants, offers, lease) {
    const time = now();
    const listed = new Map(grants.map((grant) => [`${grant.topic}/${grant.partition}`, grant]));
    const offered = new Map(offers.map((offer) => [`${offer.topic}/${offer.partition}`, offer]));
    this.#lease = lease;
    for (const name of [...listed.keys(), ...offered.keys()]) {
      this.#slots.getOrInsertComputed(name, () => new Slot(name));
    }
    for (const [name, slot] of this.#slots) {
      const grant = listed.get(name);
      slot.relist(grant);
      slot.offer = offered.get(name);
      // Work keeps its lease while it stops, for as long as its token is listed.
      if (slot.run && grant?.token === slot.run.grant.token) slot.run.lease = this.#leaseOf(grant);
      if (slot.isUnused() && time > slot.retryAt + STABLE_MS) this.#slots.delete(name);
    }
    this.#findDeadline(); // This comes before any of the program's code, which may block.
    for (const { run, grant } of this.#slots.values()) {
      const reason = run && whyStop(run.grant, grant);
      if (reason) run.stop(reason);
    }
    this.advance();
  }

  /**
   * Lets the work under the current lease go on until that moment.
   * @param {number} time
   */
  postponeStop(time) {
    if (this.hasLease()) this.#lease.stopAt = Math.max(this.#lease.stopAt, time);
  }

  /** Stops the work whose lease runs out, and starts the work whose delay is over. Call it several times a second. */
  advance() {
    const time = now();
    for (const slot of this.#slots.values()) this.#advance(slot, time);
  }

  /** Returns `released` and `states` for the next heartbeat. */
  report() {
    const released = [];
    const states = [];
    for (const slot of this.#slots.values()) {
      if (!slot.grant) continue;
      const item = { topic: slot.grant.topic, partition: slot.grant.partition, token: slot.grant.token };
      if (slot.isReleased()) { // rule 5
        released.push(slot.attempts >= ATTEMPTS ? { ...item, error: slot.failure } : item);
      } else if (slot.hasNews(this.acceptsWarming)) {
        states.push({ ...item, state: slot.stateToReport(this.acceptsWarming), error: slot.failure, port: slot.port });
      }
    }
    return { released: released.slice(0, ITEMS_MAX), states: states.slice(0, ITEMS_MAX) };
  }

  /** Returns `warmed` for the next heartbeat. */
  reportWarmups() {
    const warmed = [];
    for (const { warmup } of this.#slots.values()) {
      if (!warmup?.offer || warmup.offer.warm || !(warmup.isReady || warmup.failure)) continue;
      const { topic, partition, move_id } = warmup.offer;
      warmed.push({ topic, partition, move_id, error: warmup.failure || undefined });
    }
    return warmed.slice(0, ITEMS_MAX);
  }

  /** Returns the runs that have yet to end. */
  listRuns() {
    return [...this.#slots.values()].flatMap((slot) => slot.run ?? []);
  }

  /** Starts no further work, and cancels the warm-ups. */
  leave() {
    this.#isLeaving = true;
    this.advance();
  }

  /** Gives the cancelled warm-ups of a worker that has left some time to clean up. */
  async awaitWarmups() {
    const slots = [...this.#slots.values()];
    const ended = new AbortController();
    void Promise.all(slots.map((slot) => slot.lastWarmup?.ended)).then(() => ended.abort());
    await pause(LAST_CLEANUP_MS, ended.signal);
    for (const { name, lastWarmup } of slots) {
      if (!lastWarmup || lastWarmup.hasEnded) continue;
      this.#log(`${name}: its cancelled warm-up has not returned; leaving without it`);
    }
  }

  hasLease() {
    return now() < this.#lease.stopAt;
  }

  /** @param {Grant} grant */
  #leaseOf(grant) {
    return grant.write_without_lease ? ENDLESS_LEASE : this.#lease;
  }

  #findDeadline() {
    let first = { at: Infinity, name: "" };
    for (const { run, name } of this.#slots.values()) {
      if (run && run.lease.exitAt < first.at) first = { at: run.lease.exitAt, name };
    }
    this.#deadline?.set(first.at, first.name);
  }

  /**
   * @param {Slot} slot
   * @param {number} time
   */
  #advance(slot, time) {
    if (this.#warmer) this.#advanceWarmup(slot, this.#warmer, time);
    const { grant, run } = slot;
    if (run) { // rule 3
      run.checkLease(time);
      if (time >= run.warnAt) {
        this.#log(`${slot.name}: the work has not returned although its signal has aborted; the shard waits for it, ` +
          "or until this process is killed");
        run.warnAt = Infinity;
      }
      return;
    }
    if (!grant || slot.isReleased()) return;
    if (grant.release || this.#isLeaving || slot.attempts >= ATTEMPTS) {
      slot.releasedToken = grant.token;
      this.#onNews();
      return;
    }
    const lease = this.#leaseOf(grant);
    const isWarm = !this.#warmer || slot.warmup?.isReady;
    if (isWarm && time >= slot.retryAt && now() < lease.stopAt) { // Earlier starts may have taken long.
      const warmed = slot.warmup?.take();
      slot.warmup = undefined;
      slot.run = new Run(grant, lease);
      if (this.#deadline && lease.exitAt < this.#deadline.at) this.#deadline.set(lease.exitAt, slot.name);
      void this.#call(slot, slot.run, warmed);
    }
  }

  /** @param {Slot} slot */
  #findItemToWarm(slot) {
    if (slot.run || this.#isLeaving) return undefined;
    if (slot.grant && !slot.grant.release && !slot.isReleased() && slot.attempts < ATTEMPTS) return slot.grant;
    return slot.offer;
  }

  /**
   * @param {Slot} slot
   * @param {Warmer} warmer
   * @param {number} time
   */
  #advanceWarmup(slot, warmer, time) {
    const item = this.#findItemToWarm(slot);
    if (slot.warmup && !(item && slot.warmup.fits(item))) {
      slot.warmup.cancel("the warm-up is no longer needed");
      slot.warmup = undefined;
    }
    if (item && !slot.warmup && (item === slot.offer || time >= slot.retryAt)) this.#startWarmup(slot, warmer, item);
    const warmup = slot.warmup;
    if (!item || !warmup) return;
    warmup.item = item;
    if (warmup.isReady || warmup.failure) return;
    if (time >= warmup.dueAt) {
      // The function may ignore its signal, and then another attempt here could not even begin.
      this.#failWarmup(slot, warmup, `the warm-up took longer than ${warmer.timeoutMs / 1000} s`, true);
    } else if (!warmup.offer && slot.state === "starting") {
      this.#setState(slot, "warming");
    }
  }

  /**
   * @param {Slot} slot
   * @param {Warmer} warmer
   * @param {Grant | Offer} item
   */
  #startWarmup(slot, warmer, item) {
    const warmup = new Warmup(item, now() + warmer.timeoutMs);
    warmup.ended = warmup.call(warmer, slot.lastWarmup?.ended, (outcome) => {
      if (outcome.status === "rejected") {
        this.#log(`${slot.name}: the warm-up failed`, outcome.reason);
        this.#failWarmup(slot, warmup, shorten(`the warm-up failed: ${describeFailure(outcome.reason)}`), false);
      } else {
        warmup.result = outcome.value;
        warmup.isReady = true;
        if (warmup.offer) this.#onNews();
      }
      this.#advance(slot, now());
    }).catch((error) => this.#log(`${slot.name}: cannot discard the result of its warm-up`, error));
    slot.warmup = warmup;
    slot.lastWarmup = warmup;
  }

  /**
   * @param {Slot} slot
   * @param {Warmup} warmup
   * @param {string} failure
   * @param {boolean} isFinal
   */
  #failWarmup(slot, warmup, failure, isFinal) {
    warmup.cancel(failure);
    if (warmup.offer) {
      warmup.failure = failure;
      this.#log(`${slot.name}: ${failure}; abandoning its move`);
      this.#onNews();
    } else {
      slot.warmup = undefined;
      this.#noteFailure(slot, failure, isFinal);
    }
  }

  /**
   * @param {Slot} slot
   * @param {Run} run
   * @returns {Shard}
   */
  #createShard(slot, run) {
    const { topic, partition: number, count, token } = run.grant;
    return Object.freeze({
      topic,
      number,
      count,
      token,
      labels: Object.freeze({ ...run.grant.labels }),
      owns: (key) => shardOf(key, count) === number,
      isActive: () => run.checkLease(),
      leaseLeftMs: () => Math.max(0, Math.floor(run.lease.endsAt - now())),
      running: (port = 0) => {
        if (!Number.isInteger(port) || port < 0 || port > 65535) throw new RangeError(`${port} is not a valid port`);
        if (!run.checkLease()) return;
        slot.port = port;
        this.#setState(slot, "running");
      },
    });
  }

  /**
   * @param {Slot} slot
   * @param {Run} run
   * @param {unknown} warmed
   */
  async #call(slot, run, warmed) {
    const shard = this.#createShard(slot, run);
    run.shard = shard;
    let failure = "the work returned while its shard was active";
    if (!this.#reportsRunning) shard.running();
    if (slot.state === "warming") this.#setState(slot, "starting");
    try {
      await this.#work(shard, run.signal, warmed);
    } catch (error) {
      failure = describeFailure(error);
      if (run.checkLease()) {
        this.#log(`${slot.name}: the work failed`, error);
      } else if (!run.isOwnAbort(error)) {
        this.#log(`${slot.name}: the work failed while it stopped, because ${run.signal.reason.message}`, error);
      }
    }
    if (run.checkLease()) {
      this.#noteFailure(slot, failure);
    } else if (slot.state === "running") {
      this.#setState(slot, "starting");
    }
    run.stop("the work has ended"); // This ends whatever the work has left behind with its signal.
    slot.run = undefined;
    if (this.#deadline?.name === slot.name) this.#findDeadline();
    this.#advance(slot, now());
  }

  /**
   * @param {Slot} slot
   * @param {string} failure
   */
  #noteFailure(slot, failure, isFinal = false) {
    const isRepeated = slot.state === "failed" || now() < slot.retryAt + STABLE_MS;
    slot.delayMs = isRepeated ? Math.min(2 * slot.delayMs, DELAY_MAX_MS) : FIRST_DELAY_MS;
    slot.attempts = isRepeated ? slot.attempts + 1 : 1;
    // It has used its attempts under an earlier token, and the long delays would keep it from running elsewhere.
    if (isFinal || slot.delayMs >= FIRST_DELAY_MS * 2 ** ATTEMPTS) slot.attempts = ATTEMPTS;
    slot.retryAt = now() + slot.delayMs;
    this.#setState(slot, "failed", failure);
    if (slot.attempts < ATTEMPTS) {
      this.#log(`${slot.name}: ${failure}; restarting it in ${slot.delayMs / 1000} s`);
    } else {
      this.#log(`${slot.name}: ${failure}; releasing the shard after ${slot.attempts} failures`);
    }
  }

  /**
   * @param {Slot} slot
   * @param {string} state
   */
  #setState(slot, state, failure = "") {
    slot.state = state;
    slot.failure = failure;
    if (slot.hasNews(this.acceptsWarming)) this.#onNews();
  }
}

/**
 * @typedef {object} Session One registration, and what its last response contained.
 * @property {string} id
 * @property {string} secret
 * @property {number} leaseMs
 * @property {number} version
 * @property {number} announcedVersion The highest version that a poll for changes has returned.
 * @property {Grant[]} grants
 * @property {Offer[]} offers
 * @property {boolean} acceptsWarming
 * @property {string} [digest]
 * @property {boolean} [isReady]
 * @property {string} [unreadyReason]
 * @property {boolean} isUnanswered The last heartbeat got no response.
 * @property {number} answeredAt When the registration or a heartbeat last got a response.
 * @property {number} [renewed] What the last probe since then has returned.
 * @property {number} unheardRenewals How many probes in a row have seen that number rise.
 */

/**
 * @template [State=any]
 * @typedef {object} WorkerOptions
 * @property {Client} [client] The default is `Client.fromEnv()`. Its user needs the grant `work` on the topics.
 * @property {string} [name] The start of the worker's id, by default the host name. veena remembers crashes by name.
 * @property {string} [addr] The HOST:PORT that the routes of the worker's shards show.
 * @property {Record<string, string>} [tags] Tags for policies.
 * @property {boolean} [reportsRunning] The work calls `shard.running()`. Without this option, a shard counts as
 *   running as soon as it is assigned, so a rollout cannot detect a bad release.
 * @property {Log} [log] The default writes to standard error.
 * @property {Load} [load] Called every 10 seconds for each shard. It returns numbers such as `{ jobs_per_s: 12 }`,
 *   which are reported for the shard, and their sums for the worker.
 * @property {Warm<State>} [warm] Loads a shard's state before each start, and the work gets its result. In a planned
 *   move, the old owner still runs the shard meanwhile, so the work must catch up. The signal aborts if no start will
 *   use the result. A failure abandons the move, or else is a failed start.
 * @property {Discard<State>} [discard] Cleans up a result of `warm` with which no shard starts.
 * @property {number} [warmTimeoutMs] Limits each warm-up, by default to 10 minutes.
 * @property {number} [warmLimit] How many moves may warm up here at once, from 1 to 1,024. The default is 4.
 * @property {number} [handoverWaitMs] How long a worker that leaves keeps its shards running while their successors
 *   are chosen and warm up. The default is one lease.
 * @property {boolean} [outliveLease] Keeps the process running although work has not returned by the end of its
 *   lease. The shard can then run in two processes, so set it only if the store checks the token of every write.
 */

/**
 * Returns a copy of a shard's numbers, or throws. veena would reject the whole report for one bad number.
 * @param {Record<string, number>} stats
 */
function validateLoad(stats) {
  const entries = Object.entries(stats);
  if (entries.length > LOAD_NUMBERS_MAX) throw new RangeError(`a shard can report at most ${LOAD_NUMBERS_MAX} numbers`);
  for (const [name, value] of entries) {
    const isInRange = typeof value === "number" && value >= 0 && value <= LOAD_VALUE_MAX;
    if (!isInRange || !/^(?!age_s$)[a-z][a-z0-9_]{0,31}$/.test(name)) {
      throw new RangeError(`cannot report ${name}: ${value}; use a name like jobs_per_s, and a number from 0`);
    }
  }
  return Object.fromEntries(entries);
}

/** @type {Log} */
function logToStderr(message, error) {
  console.error(error === undefined ? `veena: ${message}` : `veena: ${message}: ${inspect(error)}`);
}

/**
 * Calls `work(shard, signal)` for each shard that it owns. The work must go on until the signal aborts, and then
 * settle its promise once everything that it has started has ended. Only then is the shard handed over.
 *
 * Work that settles before the abort has failed. It is called again after a delay, and after three failures in a row
 * the shard is offered to another worker.
 *
 * Heartbeats run on the event loop, each turn of which may take up to a third of the lease. Work that has not returned
 * when a tenth of its lease is left ends the process with status 1, even if it blocks the loop. So run the program
 * under a supervisor.
 * @template [State=any]
 */
export class Worker {
  #client;
  #registration;
  #reportsRunning;
  #log;
  #shards;
  #load;
  #warmLimit;
  #handoverWaitMs;
  #deadline;
  /** @type {Session | undefined} */
  #session;
  #hasStarted = false;
  #leaving = new AbortController();
  #ended = createSharedController();
  #heartbeatDue = new AbortController();
  /** @type {string | undefined} */
  #lastErrorCode;

  /**
   * @param {string | string[]} topics Names, or patterns such as "tenant.*".
   * @param {Work<State>} work
   * @param {WorkerOptions<State>} [options]
   */
  constructor(topics, work, options = {}) {
    if (typeof work !== "function") throw new TypeError("a worker needs a function to call for each shard");
    const { warm, discard, warmTimeoutMs = WARM_TIMEOUT_MS, warmLimit = WARM_LIMIT, handoverWaitMs } = options;
    for (const [name, value] of Object.entries({ warm, discard, load: options.load })) {
      if (value !== undefined && typeof value !== "function") throw new TypeError(`${name} must be a function`);
    }
    if (!(typeof warmTimeoutMs === "number" && warmTimeoutMs > 0)) {
      throw new RangeError("warmTimeoutMs must be a positive number");
    }
    if (!Number.isInteger(warmLimit) || warmLimit < 1 || warmLimit > WARM_LIMIT_MAX) {
      throw new RangeError(`warmLimit must be an integer from 1 to ${WARM_LIMIT_MAX}`);
    }
    if (handoverWaitMs !== undefined && !(typeof handoverWaitMs === "number" && handoverWaitMs >= 0)) {
      throw new RangeError("handoverWaitMs must be a number from 0");
    }
    this.#client = options.client ?? Client.fromEnv();
    this.#registration = {
      topics: [topics].flat(),
      knows_patterns: String(topics).includes("*") || undefined, // Servers of 0.8.0 reject the field.
      name: options.name || os.hostname().replace(/[^\w.-]/g, "-").slice(0, NAME_MAX),
      addr: options.addr || undefined,
      tags: options.tags,
    };
    this.#reportsRunning = options.reportsRunning ?? false;
    this.#log = options.log ?? logToStderr;
    this.#load = options.load;
    this.#warmLimit = warm ? warmLimit : 0;
    this.#handoverWaitMs = handoverWaitMs;
    this.#deadline = options.outliveLease ? undefined : new Deadline();
    const warmer = warm && { warm, discard, timeoutMs: warmTimeoutMs };
    const onNews = () => this.#heartbeatDue.abort();
    this.#shards = new Shards(work, this.#reportsRunning, this.#log, onNews, warmer, this.#deadline);
  }

  /**
   * Serves shards until `stop` is called, and then hands them over. Throws a VeenaError if veena refuses the first
   * registration. Every later failure is logged and retried.
   * @param {{handleSignals?: boolean}} [options] By default, SIGTERM, SIGINT and SIGHUP call `stop`, and a later
   *   one ends the process, whose shards then wait for its lease to end.
   */
  async run({ handleSignals = true } = {}) {
    if (this.#hasStarted) throw new Error("a worker can run only once");
    this.#hasStarted = true;
    let signalledAt = Infinity;
    const stop = () => {
      if (now() > signalledAt + REPEATED_SIGNAL_MS) {
        this.#log("exiting without a handover, after a second signal");
        process.exit(1);
      } else if (signalledAt === Infinity) {
        this.#log("handing the shards over; a second signal ends the process at once");
        signalledAt = now();
        this.stop();
      }
    };
    const signals = handleSignals ? SIGNALS : [];
    for (const name of signals) process.on(name, stop);
    const ticker = setInterval(() => this.#shards.advance(), TICK_MS);
    try {
      await this.#deadline?.open(this.#log);
      await this.#registerFirst();
      await this.#serve();
    } finally {
      clearInterval(ticker);
      for (const name of signals) process.off(name, stop);
      await this.#deadline?.close();
    }
  }

  /** Makes `run` hand the shards over and return. */
  stop() {
    this.#leaving.abort();
    this.#heartbeatDue.abort();
  }

  /**
   * For a readiness probe. Returns undefined if the worker has a lease, and its first shards have run or veena has
   * none for it.
   * @returns {string | undefined}
   */
  whyUnready() {
    const session = this.#session;
    if (this.#isLeaving()) return "it is leaving";
    if (!session || !this.#shards.hasLease()) return "it has no lease";
    if (session.isReady) return undefined;
    return session.unreadyReason ?? "it has just registered";
  }

  #isLeaving() {
    return this.#leaving.signal.aborted;
  }

  async #serve() {
    const loops = Promise.all([this.#keepSession(), this.#pollChanges(), this.#reportLoad()]);
    try {
      if (!this.#isLeaving()) await Promise.race([loops, once(this.#leaving.signal, "abort")]);
    } finally {
      loops.catch(() => {}); // An error of the loops is thrown below, once the work has ended.
      await this.#leave();
      await this.#shards.awaitWarmups();
    }
    await loops;
  }

  /**
   * @param {Session} session
   * @param {string} method
   * @param {string} path
   * @param {unknown} body
   * @param {RequestOptions} options
   */
  #call(session, method, path, body, options) {
    const headers = { "X-Veena-Session": `${session.id}:${session.secret}` };
    return this.#client.request(method, `/v1/workers/${session.id}${path}`, body, { ...options, headers });
  }

  /**
   * Logs the error unless it repeats the previous one, and waits before the next attempt.
   * @param {string} action
   * @param {VeenaError} error
   */
  async #backOff(action, error) {
    if (error.code === "cancelled") return;
    if (error.code !== this.#lastErrorCode) this.#log(`cannot ${action}: ${error.message}`);
    this.#lastErrorCode = error.code;
    await timers.setTimeout(error.isRefusal ? REFUSED_RETRY_MS : RETRY_MS);
  }

  async #register() {
    const options = { keepsLease: true, signal: this.#ended.signal };
    const response = await this.#client.request("POST", "/v1/workers", this.#registration, options);
    this.#session = {
      id: response.id,
      secret: response.session,
      leaseMs: response.lease_ms,
      version: 0,
      announcedVersion: 0,
      grants: [],
      offers: [],
      acceptsWarming: response.accepts_warming ?? false,
      isUnanswered: false,
      answeredAt: now(),
      unheardRenewals: 0,
    };
    this.#log(`registered as ${response.id}`);
  }

  async #registerFirst() {
    let refusals = 0;
    while (!this.#session && !this.#isLeaving()) {
      try {
        await this.#register();
      } catch (thrown) {
        const error = asVeenaError(thrown);
        if (error.isRefusal) refusals += 1;
        if (refusals === REFUSALS_MAX) throw error;
        await this.#backOff("register", error);
      }
    }
  }

  async #keepSession() {
    while (!this.#ended.signal.aborted && (this.#session || !this.#isLeaving())) {
      const session = this.#session;
      try {
        await (session ? this.#heartbeat(session) : this.#register());
      } catch (thrown) {
        const error = asVeenaError(thrown);
        if (!session) {
          await this.#backOff("register", error);
        } else if (error.status === 404) { // rule 7
          this.#log(`veena has removed the worker ${session.id}; stopping its shards`);
          this.#session = undefined;
          this.#shards.update([], [], NO_LEASE);
        } else {
          session.isUnanswered = error.status === undefined;
          await this.#backOff("send a heartbeat", error);
        }
      }
    }
  }

  /**
   * Rule 1. Returns whether veena keeps renewing a lease of which the worker does not hear.
   * @param {Session} session
   */
  async #probe(session) {
    const options = { keepsLease: true, timeoutMs: session.leaseMs / 3, signal: this.#ended.signal };
    const before = session.renewed ?? Infinity;
    session.renewed = undefined;
    const { renewed } = await this.#call(session, "GET", "/changes?version=1", undefined, options);
    session.renewed = renewed;
    session.unheardRenewals = renewed > before ? session.unheardRenewals + 1 : 0;
    return session.unheardRenewals >= 2 && now() - session.answeredAt >= session.leaseMs;
  }

  /**
   * Throws the 404 with which veena says that it has forgotten the worker.
   * @param {Session} session
   */
  async #awaitExpiry(session) {
    this.#log("veena gets the heartbeats, but its responses are lost; waiting for the lease to expire");
    while (!this.#ended.signal.aborted) {
      await pause(session.leaseMs / 20, this.#ended.signal);
      try {
        await this.#probe(session);
      } catch (thrown) {
        if (asVeenaError(thrown).status === 404) throw thrown;
      }
    }
  }

  /**
   * Returns when the next heartbeat is due.
   * @param {Session} session
   */
  async #heartbeat(session) {
    const options = { keepsLease: true, timeoutMs: session.leaseMs / 3, signal: this.#ended.signal };
    if (session.isUnanswered) { // rule 1
      if (await this.#probe(session)) {
        await this.#awaitExpiry(session);
        return;
      }
      session.isUnanswered = false;
    }
    this.#heartbeatDue = new AbortController();
    const { released, states } = this.#shards.report();
    const declaresWarming = this.#warmLimit > 0 && session.acceptsWarming;
    const body = {
      version: session.version,
      released,
      leaving: this.#isLeaving(),
      shards_digest: session.digest,
      reports_states: this.#reportsRunning || this.#warmLimit > 0,
      states,
      ...(declaresWarming && { warm_limit: this.#warmLimit, warmed: this.#shards.reportWarmups() }),
    };
    session.digest = undefined; // The heartbeat after a failed one must go without it.

    const sentAt = now();
    const response = await this.#call(session, "POST", "/heartbeat", body, options);
    session.answeredAt = now();
    session.renewed = undefined;
    const labels = new Map(Object.entries(response.topic_labels ?? {})); // A topic can be named "constructor".
    if (!response.shards_unchanged) {
      session.grants = response.shards;
      session.offers = response.warmups ?? [];
      for (const item of [...session.grants, ...session.offers]) item.labels = labels.get(item.topic) ?? {};
    }
    session.acceptsWarming = response.accepts_warming ?? false;
    session.version = response.version;
    session.digest = response.shards_digest;
    session.leaseMs = response.lease_ms;
    session.isReady = response.ready;
    session.unreadyReason = response.unready_reason;
    this.#lastErrorCode = undefined;

    /** @param {number} share */
    const after = (share) => sentAt + share * session.leaseMs;
    const lease = { stopAt: after(0.75), exitAt: after(0.9), endsAt: after(1) }; // rule 2
    this.#shards.acceptsWarming = session.acceptsWarming;
    this.#shards.update(session.grants, session.offers, lease);

    const dueAt = sentAt + response.heartbeat_ms;
    if (now() < dueAt) {
      await pause(dueAt - now(), this.#heartbeatDue.signal);
    } else {
      await new Promise((resolve) => process.nextTick(resolve)); // The connection returns to its pool.
    }
    // A long turn of the loop has delayed the next heartbeat, and another may delay the reading of its response. With
    // turns of a third of the lease, that takes a little longer than the lease normally allows.
    if (now() > dueAt + response.heartbeat_ms) this.#shards.postponeStop(after(0.8));
  }

  async #reportLoad() {
    const signal = this.#ended.signal;
    let intervalMs = LOAD_INTERVAL_MS;
    while (this.#load && !signal.aborted) {
      await pause(intervalMs, signal);
      const session = this.#session;
      if (!session || signal.aborted) continue;
      try {
        // A function that hangs must not keep `run` from returning.
        for (const body of await unlessAborted(this.#measureLoad(this.#load), signal) ?? []) {
          const response = await this.#call(session, "POST", "/stats", body, { signal });
          intervalMs = Math.max(LOAD_INTERVAL_MS, 1000 * (response.min_interval_s ?? 0));
        }
      } catch (thrown) {
        await this.#backOff("report the load", asVeenaError(thrown));
      }
    }
  }

  /**
   * Returns the bodies of one report. The balancer waits for the worker's sums, so they go with the last one.
   * @param {Load} load
   */
  async #measureLoad(load) {
    /** @type {Record<string, number>} */
    const sums = Object.create(null); // A number can be named "constructor".
    const items = [];
    for (const { shard, grant: { topic, topic_id, partition } } of this.#shards.listRuns()) {
      if (!shard?.isActive()) continue;
      /** @type {Record<string, number>} */
      let stats = {};
      try {
        stats = validateLoad(await load(shard));
      } catch (error) {
        this.#log(`${topic}/${partition}: cannot measure the load`, error);
      }
      items.push({ topic, topic_id, partition, stats });
      for (const [name, value] of Object.entries(stats)) sums[name] = (sums[name] ?? 0) + value;
    }
    const bodies = [];
    while (items.length > LOAD_ITEMS_MAX) bodies.push({ partitions: items.splice(0, LOAD_ITEMS_MAX) });
    return [...bodies, { partitions: items, stats: sums }];
  }

  async #pollChanges() {
    const signal = this.#ended.signal;
    while (!signal.aborted) {
      const session = this.#session;
      if (!session) {
        await pause(RETRY_MS, signal);
        continue;
      }
      const known = Math.max(session.version, session.announcedVersion);
      try {
        const options = { timeoutMs: POLL_TIMEOUT_MS, signal };
        const { version } = await this.#call(session, "GET", `/changes?version=${known}`, undefined, options);
        if (version > Math.max(known, session.version)) {
          session.announcedVersion = version;
          this.#heartbeatDue.abort();
        }
      } catch (thrown) {
        const error = asVeenaError(thrown);
        if (error.status === 404) this.#heartbeatDue.abort();
        await pause(error.isRefusal && error.status !== 404 ? REFUSED_RETRY_MS : RETRY_MS, signal);
      }
    }
  }

  /** The work goes on until veena has chosen its successors, but for at most `handoverWaitMs`. */
  async #leave() {
    this.stop();
    this.#shards.leave();
    const deadline = now() + (this.#session ? this.#handoverWaitMs ?? this.#session.leaseMs : 0);
    for (let runs = this.#shards.listRuns(); runs.length > 0; runs = this.#shards.listRuns()) {
      if (now() >= deadline) runs.forEach((run) => run.stop("the worker is leaving"));
      await timers.setTimeout(TICK_MS);
    }
    this.#ended.abort();
    this.#heartbeatDue.abort();
    if (this.#session) await this.#unregister(this.#session);
  }

  /** @param {Session} session */
  async #unregister(session) {
    const deadline = now() + TIMEOUT_MS;
    while (now() < deadline) {
      try {
        await this.#call(session, "DELETE", "", undefined, { timeoutMs: TIMEOUT_MS / 2 });
        return;
      } catch (thrown) {
        const error = asVeenaError(thrown);
        if (error.status === 404) return;
        await this.#backOff("leave", error);
      }
    }
  }
}
