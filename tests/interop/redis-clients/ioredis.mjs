// Usage: node ioredis.mjs PORT... Prints each value that WAIT confirms.
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import Redis from "ioredis";

const password = process.env.REDISCLI_AUTH;
const shard = new Redis({
	sentinels: process.argv.slice(2).map((port) => ({ host: "127.0.0.1", port: Number(port) })),
	name: "kv-0", username: "app", password, sentinelUsername: "app", sentinelPassword: password, failoverDetector: true,
	autoResendUnfulfilledCommands: false, maxRetriesPerRequest: 0,
});
shard.on("error", () => {});

for (let i = 1; ; i++) {
	const value = `ioredis-${i}`;
	const replies = await shard.pipeline().sadd("values", value).incr("__veena__").wait(1, 5000).exec();
	if (replies.every(([error]) => !error) && replies[2][1] >= 1) process.stdout.write(`${value}\n`);
	await sleep(20);
}
