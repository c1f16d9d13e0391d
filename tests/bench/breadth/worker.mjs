// Runs the shards of a topic without work, and prints a line for each start. It first looks up a thousand keys.

import { once } from "node:events";
import { Routes, Worker } from "../../../contrib/node/veena.mjs";

const routes = await Routes.follow("jobs");
for (let key = 0; key < 1000; key++) routes.lookup(String(key));
await new Worker(process.argv[2], async (_, signal) => {
  console.log("start");
  await once(signal, "abort");
}).run();
