// A worker that does the work which `veena conformance --worker` expects.

import { appendFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { Worker } from "veena";

const { WORKER_TOPIC: topic, WORKER_NAME: name, WORKER_LOG: log } = process.env;
if (!topic || !name || !log) {
  console.error("example.mjs: set WORKER_TOPIC, WORKER_NAME and WORKER_LOG");
  process.exit(2);
}

await new Worker(topic, async (shard) => {
  while (shard.isActive()) {
    await setTimeout(100);
    appendFileSync(log, `${name} ${shard.topic} ${shard.number} ${shard.token}\n`);
  }
}, { name }).run();
