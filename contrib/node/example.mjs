// A worker that does the work which `veena conformance --worker` expects. With WORKER_WARM_S, each shard first warms up
// for that many seconds.

import { appendFileSync, existsSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { Worker } from "veena";

const { WORKER_TOPIC: topic, WORKER_NAME: name, WORKER_LOG: log, WORKER_BLOCK: block = "" } = process.env;
if (!topic || !name || !log) {
  console.error("example.mjs: set WORKER_TOPIC, WORKER_NAME and WORKER_LOG");
  process.exit(2);
}

const warmMs = 1000 * Number(process.env.WORKER_WARM_S || NaN);

/** @type {import("veena").Warm<number>} */
async function loadState(_, signal) {
  await setTimeout(warmMs, undefined, { signal });
  return Date.now();
}

await new Worker(topic, async (shard, _, loadedAt) => {
  const line = `${name} ${shard.topic} ${shard.number} ${shard.token}`;
  if (loadedAt) console.error(`${shard.topic}/${shard.number} catches up with ${Date.now() - loadedAt} ms`);
  console.error(`${shard.topic}/${shard.number} starts with the labels ${JSON.stringify(shard.labels)}`);
  while (shard.isActive()) {
    while (existsSync(block)) { // This stands for a long computation, which blocks the event loop.
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);
      appendFileSync(log, `${line} blocked\n`);
    }
    await setTimeout(100);
    appendFileSync(log, `${line}\n`);
  }
}, warmMs >= 0 ? { name, warm: loadState, handoverWaitMs: 60_000 + 10 * warmMs } : { name }).run();
