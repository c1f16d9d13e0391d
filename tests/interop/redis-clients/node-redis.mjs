// Usage: node node-redis.mjs PORT... Prints each value that WAIT confirms.
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { createSentinel } from "redis";

const options = { username: "app", password: process.env.REDISCLI_AUTH };
const shard = createSentinel({
	sentinelRootNodes: process.argv.slice(2).map((port) => ({ host: "127.0.0.1", port: Number(port) })),
	name: "kv-0", nodeClientOptions: options, sentinelClientOptions: options,
});
shard.on("error", () => {});
await shard.connect();

for (let i = 1; ; i++) {
	const value = `node-redis-${i}`;
	const commands = shard.multi().sAdd("values", value).incr("__veena__").wait(1, 5000);
	const [, , replicas] = await commands.execAsPipeline().catch(() => []);
	if (replicas >= 1) process.stdout.write(`${value}\n`);
	await sleep(20);
}
