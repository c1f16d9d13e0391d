// The Node client under situations.py, which describes the commands. With a topic as its argument, it is instead a
// worker that prints when its work begins and ends.

import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { Client, VeenaError, Worker } from "../../contrib/node/veena.mjs";

const client = Client.fromEnv();

async function watch() {
  for (;;) {
    await client.watch("/v1/watch", () => {}, { timeoutMs: 15_000 }).catch(() => setTimeout(100));
  }
}

async function send(command) {
  if (command === "watch") {
    watch();
    return "started";
  }
  if (["write", "beat", "register"].includes(command)) {
    const headers = command === "beat" ? { "X-Veena-Session": "m:1" } : {};
    const options = { timeoutMs: 2000, keepsLease: command !== "write", headers };
    return (await client.request("POST", `/v1/${command}`, {}, options)).node;
  }
  return (await client.request("GET", "/v1/read", undefined, { timeoutMs: 2000 })).node;
}

async function work(_, signal) {
  console.log("has a lease");
  await once(signal, "abort");
  console.log("lost its lease");
}

const topic = process.argv[2];
if (topic) {
  await new Worker(topic, work, { client, name: topic }).run();
} else {
  for await (const command of createInterface({ input: process.stdin })) {
    try {
      console.log(await send(command));
    } catch (error) {
      if (!(error instanceof VeenaError)) throw error;
      console.log("error", error.message);
    }
  }
}
