// The Node worker under shards.py, which describes its behaviour.

import { once } from "node:events";
import { existsSync } from "node:fs";
import { setImmediate, setTimeout } from "node:timers/promises";
import { Worker } from "../../contrib/node/veena.mjs";

const OPTIONS = process.env.OPTIONS.split(" ");
let warmups = 0;

const isOpen = () => existsSync(process.env.GATE);
const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

function fail() {
  const cause = new AggregateError([new Error("the database is down")]);
  throw new Error("outer ".repeat(50), { cause: new SuppressedError(new Error("no disposal"), cause) });
}

async function warm({ labels }, signal) {
  const number = ++warmups;
  console.log(`warm ${number}`);
  if (labels.warm === "fail") fail();
  while (!isOpen()) {
    if (signal.aborted && labels.warm !== "stubborn") {
      console.log(`cancel ${number}`);
      throw signal.reason;
    }
    await setTimeout(10);
  }
  return number;
}

async function work({ labels, token, isActive }, signal, warmed = 0) {
  console.log(`start ${token} ${warmed}`);
  if (labels.work === "fail") fail();
  if (labels.work === "block") block(100_000);
  if (labels.work === "busy") {
    await setTimeout(950); // The first long turn begins just before a heartbeat is due.
    while (isActive()) {
      await setImmediate();
      block(3000);
    }
  }
  if (!signal.aborted) await once(signal, "abort");
  console.log(`stop ${token}`);
  while (labels.work === "stubborn" && !isOpen()) await setTimeout(10);
}

await new Worker("jobs", work, {
  warm: OPTIONS.includes("warm") ? warm : undefined,
  discard: (_, number) => console.log(`discard ${number}`),
  warmTimeoutMs: OPTIONS.includes("timeout") ? 500 : undefined,
  handoverWaitMs: OPTIONS.includes("hurry") ? 100 : undefined,
  outliveLease: OPTIONS.includes("outlive"),
  load: () => ({ jobs_per_s: 1.5 }),
}).run();
