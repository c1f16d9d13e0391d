// A client built only from the types that openapi-typescript generates. openapi_spec.lua compiles and runs it.
import createClient from "openapi-fetch";
import type { components, paths } from "./api.js";

declare const process: { argv: string[] };
const [baseUrl, login] = process.argv.slice(2);
const api = createClient<paths>({ baseUrl, headers: { Authorization: `Basic ${btoa(login)}` } });

function ok<T>(result: { data?: T; error?: components["schemas"]["error"] }): T {
  if (result.data === undefined) throw new Error(JSON.stringify(result.error));
  return result.data;
}

const id = "b1", topic = "orders";
const { session } = ok(await api.POST("/v1/cluster/members", { body: { id, addr: "127.0.0.1:1" } }));
ok(await api.POST("/v1/cluster/members", { body: { id: "b2", addr: "127.0.0.1:2" } }));
const header = { "X-Veena-Session": `${id}:${session}` };
const beat = ok(await api.POST("/v1/cluster/members/{id}/heartbeat", { params: { path: { id }, header }, body: {} }));
const created = ok(await api.POST("/v1/topics", {
  params: { header: { "Idempotency-Key": "first" } },
  body: { name: topic, partitions: 4, replicas: 2, labels: { team: "a" } },
}));
const altered = ok(await api.PATCH("/v1/topics/{topic}", { params: { path: { topic } }, body: { labels: { team: null } } }));
if ("dry_run" in created || "dry_run" in altered) throw new Error("a change was taken for a dry run");
const query = { dry_run: true };
const previews = [
  ok(await api.POST("/v1/topics", { params: { query }, body: { name: "planned" } })),
  ok(await api.PATCH("/v1/topics/{topic}", { params: { path: { topic }, query }, body: { partitions: 5 } })),
];
const { index } = ok(await api.POST("/v1/barrier", { body: {} }));
const detail = ok(await api.GET("/v1/topics/{topic}", { params: { path: { topic }, query: { min_index: index } } }));
const page = ok(await api.GET("/v1/assignments", { params: { query: { limit: 3, consistency: "strong" } } }));
const confirmed = ok(await api.GET("/v1/confirm/topics/{topic}/partitions/{partition}", {
  params: { path: { topic, partition: 0 }, query: { id: created.id, member: id } },
}));
const trial = ok(await api.DELETE("/v1/topics/{topic}", { params: { path: { topic }, query: { dry_run: true } } }));
// @ts-expect-error The types reject what the server rejects.
const invalid = await api.POST("/v1/topics", { body: { name: "x", partitions: "four" } });

console.log(JSON.stringify({
  status: beat.status,
  labels: Object.keys(altered.labels).length,
  partitions: detail.partition_stats.length,
  replicas: page.assignments[0].replicas?.length,
  more: page.next_page_token !== "",
  holds: confirmed.holds,
  would: trial?.would && previews.every((preview) => "would" in preview && preview.would),
  code: invalid.error?.code,
}));
