// An HTTP service that counts the requests for each key, as in /?key=alice. It has no authentication, and a shard
// starts from zero when it moves. Each shard listens on PORT plus its number:
//
//     node counter.mjs TOPIC HOST PORT

import { once } from "node:events";
import { createServer } from "node:http";
import { Worker } from "veena";

const [topic, host, firstPort] = process.argv.slice(2);
if (!firstPort) {
  console.error("usage: node counter.mjs TOPIC HOST PORT");
  process.exit(2);
}

/**
 * @param {import("veena").Shard} shard
 * @param {AbortSignal} signal
 */
async function serve(shard, signal) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  const server = createServer((request, response) => {
    const key = new URLSearchParams(request.url?.match(/\?.*/)?.[0]).get("key");
    if (!shard.isActive()) {
      response.writeHead(503).end("the shard is stopping\n");
    } else if (key === null) {
      response.writeHead(400).end("the parameter key is missing\n");
    } else if (!shard.owns(key)) {
      // After the topic has grown, a proxy or a client can still use the old number of shards.
      response.writeHead(421).end("the key belongs to another shard\n");
    } else {
      // A service with a database would send shard.token with this write.
      const count = (counts.get(key) ?? 0) + 1;
      counts.set(key, count);
      response.end(`${JSON.stringify({ shard: shard.number, token: shard.token, count })}\n`);
    }
  });

  const port = Number(firstPort) + shard.number;
  await once(server.listen(port, host), "listening");
  try {
    shard.running(port);
    if (!signal.aborted) await once(signal, "abort");
  } finally {
    // The handler never waits, so no request is half done. An open connection would keep a proxy at the old worker.
    server.close();
    server.closeAllConnections();
    await once(server, "close");
  }
}

await new Worker(topic, serve, { addr: `${host}:${firstPort}`, reportsRunning: true }).run();
