import http from "node:http";
/** A failed request. docs/reference/errors.md lists the codes. */
export declare class VeenaError extends Error {
    code: string;
    status: number | undefined;
    /**
     * @param {string} message
     * @param {string} [code] With "bad_response", the request has succeeded, but its response is not JSON.
     * @param {number} [status] The HTTP status. It is undefined without a response from veena.
     */
    constructor(message: string, code?: string, status?: number);
    /** Whether an operator has to act before the request can succeed. */
    get isRefusal(): boolean;
}
/** One URL, with the IP addresses of its host in the order to try. The last good ones are kept for a DNS outage. */
declare class Server {
    #private;
    url: URL;
    proxy: URL | undefined;
    /** For errors. */
    name: string;
    host: string;
    port: number;
    ips: string[];
    lookupProblem: string;
    /**
     * @param {URL} url
     * @param {URL | undefined} proxy
     */
    constructor(url: URL, proxy: URL | undefined);
    /** Resolves the host name in the background, unless that was done within `maxAgeMs`. */
    refresh(maxAgeMs?: number): void;
    /**
     * Resolves the host name again, and waits for at most that long.
     * @param {number} timeoutMs
     */
    resolve(timeoutMs: number): Promise<void>;
    /** @param {string | undefined} ip */
    tryFirst(ip: string | undefined): void;
    /** @param {string | undefined} ip */
    tryLast(ip: string | undefined): void;
    isLoopback(): boolean;
    /**
     * Returns whether the other server's URL has this server's port, and its name or one of its addresses.
     * @param {Server} other
     */
    matches(other: Server): boolean;
}
export type Target = {
    server: Server;
    /**
     * It is undefined behind a proxy, and if the host name has never been resolved.
     */
    ip: string | undefined;
    agent: http.Agent;
};
export type Message = {
    method: string;
    path: string;
    headers?: Record<string, string>;
    body?: string;
};
export type Candidate = {
    server: Server;
    ip: string | undefined;
    isLearned: boolean;
    delayMs: number;
};
export type ClientOptions = {
    /**
     * A file with a bearer token. It is read for each request, so that it can be rotated.
     */
    tokenFile?: string;
    /**
     * A bearer token, if there is no `tokenFile`.
     */
    token?: string;
    /**
     * The login, if there is no token.
     */
    user?: string;
    password?: string;
    /**
     * A file with the only CAs to trust. It is read for each request too.
     */
    cacert?: string;
    /**
     * With false, a worker does not use the other servers that veena lists.
     */
    learnServers?: boolean;
};
export type RequestOptions = {
    headers?: Record<string, string>;
    /**
     * The default is 3 seconds. For a watch, it limits each silence.
     */
    timeoutMs?: number;
    /**
     * Cancels the request, which then throws a VeenaError with the code "cancelled".
     */
    signal?: AbortSignal;
    /**
     * Marks a worker's registration or heartbeat, or its probe before one.
     */
    keepsLease?: boolean;
};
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
export declare class Client {
    #private;
    /**
     * @param {string | string[]} urls A list, or a text with commas.
     * @param {ClientOptions} [options]
     */
    constructor(urls: string | string[], { tokenFile, token, user, password, cacert, learnServers }?: ClientOptions);
    /** Reads the same VEENA_* variables as the veena command. */
    static fromEnv(): Client;
    /** Returns how many requests it takes to try every configured address. */
    countAddresses(): number;
    /**
     * Sends a request once, and returns its JSON response or throws a VeenaError. After a server has failed, the next
     * request goes to another.
     * @param {string} method
     * @param {string} path
     * @param {unknown} [body]
     * @param {RequestOptions} [options]
     * @returns {Promise<any>}
     */
    request(method: string, path: string, body?: unknown, options?: RequestOptions): Promise<any>;
    /**
     * Opens a stream once, and calls `handle` with each event and the cluster's id. Throws a VeenaError when the stream
     * ends or is silent for too long, and when `handle` throws. The next request then goes to another server.
     * @param {string} path
     * @param {(event: any, cluster: string) => void} handle
     * @param {RequestOptions} [options]
     * @returns {Promise<never>}
     */
    watch(path: string, handle: (event: any, cluster: string) => void, options?: RequestOptions): Promise<never>;
}
/**
 * Returns the CRC-32 of the key, in UTF-8 if it is a string, modulo the topic's number of shards.
 * @param {string | Uint8Array} key
 * @param {number} count
 */
export declare function shardOf(key: string | Uint8Array, count: number): number;
export type Route = {
    shard: number;
    /**
     * It is empty while the shard has no worker, and so is `addr`.
     */
    owner: string;
    addr: string;
    /**
     * The owner reports that the shard runs.
     */
    alive: boolean;
    token: number;
};
/** A topic's routes, which are kept current in the background. Create one with `Routes.follow`. */
export declare class Routes {
    #private;
    /**
     * @private
     * @param {string} topic
     * @param {Client} client
     */
    private constructor();
    /**
     * Throws a VeenaError if it cannot read the routes. Later, the last routes apply while no server is reachable.
     * The routes keep the process alive until `close` is called.
     * @param {string} topic
     * @param {{client?: Client}} [options]
     */
    static follow(topic: string, { client }?: {
        client?: Client;
    }): Promise<Routes>;
    /**
     * Returns the route of the key's shard. Throws a VeenaError if veena refuses, as it does for a deleted topic.
     * @param {string | Uint8Array} key
     */
    lookup(key: string | Uint8Array): Readonly<Route>;
    /** Stops following the routes. */
    close(): void;
}
export type Shard = {
    topic: string;
    number: number;
    /**
     * The topic's number of shards. When it grows, every shard is started again.
     */
    count: number;
    /**
     * Send this fencing token with every write. Each new owner has a higher one.
     */
    token: number;
    /**
     * Those that the topic had when this call began.
     */
    labels: Readonly<Record<string, string>>;
    /**
     * Whether the key belongs to this shard, under `count`.
     */
    owns: (key: string | Uint8Array) => boolean;
    /**
     * Whether the work may go on. It reads the clock, so unlike `signal.aborted`, it
     * is accurate even just after the event loop was blocked or the process was frozen.
     */
    isActive: () => boolean;
    /**
     * The time until the lease ends, unless it is renewed. The signal aborts when a
     * quarter of the lease is left. The result is Infinity for a topic with `write_without_lease`.
     */
    leaseLeftMs: () => number;
    /**
     * Reports that the shard has finished starting. Its route shows `port`,
     * if given, in place of the worker's.
     */
    running: (port?: number) => void;
};
export type WarmingShard = Pick<Shard, "topic" | "number" | "count" | "labels" | "owns">;
export type Work<State = any> = (shard: Shard, signal: AbortSignal, warmed: State) => Promise<unknown>;
export type Warm<State> = (shard: WarmingShard, signal: AbortSignal) => State | Promise<State>;
export type Discard<State> = (shard: WarmingShard, warmed: State) => unknown;
export type Load = (shard: Shard) => Record<string, number> | Promise<Record<string, number>>;
export type Log = (message: string, error?: unknown) => void;
export type Grant = {
    topic: string;
    topic_id: string;
    partition: number;
    count: number;
    token: number;
    /**
     * Those of its topic, from `topic_labels`.
     */
    labels: Record<string, string>;
    release: boolean;
    write_without_lease: boolean;
    state?: string;
    warming?: boolean;
    port?: number;
};
export type Offer = {
    topic: string;
    topic_id: string;
    partition: number;
    count: number;
    labels: Record<string, string>;
    move_id: number;
    warm: boolean;
};
export type Lease = {
    /**
     * The work must begin to stop.
     */
    stopAt: number;
    /**
     * Work that has not returned ends the process.
     */
    exitAt: number;
    /**
     * The work must have ended.
     */
    endsAt: number;
};
export type Warmer = {
    warm: Warm<any>;
    discard?: Discard<any>;
    timeoutMs: number;
};
export type Session = {
    id: string;
    secret: string;
    leaseMs: number;
    version: number;
    /**
     * The highest version that a poll for changes has returned.
     */
    announcedVersion: number;
    grants: Grant[];
    offers: Offer[];
    acceptsWarming: boolean;
    digest?: string;
    isReady?: boolean;
    unreadyReason?: string;
    /**
     * The last heartbeat got no response.
     */
    isUnanswered: boolean;
    /**
     * When the registration or a heartbeat last got a response.
     */
    answeredAt: number;
    /**
     * What the last probe since then has returned.
     */
    renewed?: number;
    /**
     * How many probes in a row have seen that number rise.
     */
    unheardRenewals: number;
};
export type WorkerOptions<State = any> = {
    /**
     * The default is `Client.fromEnv()`. Its user needs the grant `work` on the topics.
     */
    client?: Client;
    /**
     * The start of the worker's id, by default the host name. veena remembers crashes by name.
     */
    name?: string;
    /**
     * The HOST:PORT that the routes of the worker's shards show.
     */
    addr?: string;
    /**
     * Tags for policies.
     */
    tags?: Record<string, string>;
    /**
     * The work calls `shard.running()`. Without this option, a shard counts as
     * running as soon as it is assigned, so a rollout cannot detect a bad release.
     */
    reportsRunning?: boolean;
    /**
     * The default writes to standard error.
     */
    log?: Log;
    /**
     * Called every 10 seconds for each shard. It returns numbers such as `{ jobs_per_s: 12 }`,
     * which are reported for the shard, and their sums for the worker.
     */
    load?: Load;
    /**
     * Loads a shard's state before each start, and the work gets its result. In a planned
     * move, the old owner still runs the shard meanwhile, so the work must catch up. The signal aborts if no start will
     * use the result. A failure abandons the move, or else is a failed start.
     */
    warm?: Warm<State>;
    /**
     * Cleans up a result of `warm` with which no shard starts.
     */
    discard?: Discard<State>;
    /**
     * Limits each warm-up, by default to 10 minutes.
     */
    warmTimeoutMs?: number;
    /**
     * How many moves may warm up here at once, from 1 to 1,024. The default is 4.
     */
    warmLimit?: number;
    /**
     * How long a worker that leaves keeps its shards running while their successors
     * are chosen and warm up. The default is one lease.
     */
    handoverWaitMs?: number;
    /**
     * Keeps the process running although work has not returned by the end of its
     * lease. The shard can then run in two processes, so set it only if the store checks the token of every write.
     */
    outliveLease?: boolean;
};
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
export declare class Worker<State = any> {
    #private;
    /**
     * @param {string | string[]} topics Names, or patterns such as "tenant.*".
     * @param {Work<State>} work
     * @param {WorkerOptions<State>} [options]
     */
    constructor(topics: string | string[], work: Work<State>, options?: WorkerOptions<State>);
    /**
     * Serves shards until `stop` is called, and then hands them over. Throws a VeenaError if veena refuses the first
     * registration. Every later failure is logged and retried.
     * @param {{handleSignals?: boolean}} [options] By default, SIGTERM, SIGINT and SIGHUP call `stop`, and a later
     *   one ends the process, whose shards then wait for its lease to end.
     */
    run({ handleSignals }?: {
        handleSignals?: boolean;
    }): Promise<void>;
    /** Makes `run` hand the shards over and return. */
    stop(): void;
    /**
     * For a readiness probe. Returns undefined if the worker has a lease, and its first shards have run or veena has
     * none for it.
     * @returns {string | undefined}
     */
    whyUnready(): string | undefined;
}
export {};
