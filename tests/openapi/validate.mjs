// Usage: validate.mjs FILE...
//
// Validates the exchanges that tests/cluster/http.lua recorded against contrib/openapi.yaml: status, headers and body of
// each response, and the body of each accepted request. Unlike a client, it rejects undeclared fields and headers.
import { readFileSync } from "node:fs";
import Ajv from "ajv";
import { parse } from "yaml";

const api = parse(readFileSync("contrib/openapi.yaml", "utf8"), (_, value) =>
  value?.type === "object" ? { additionalProperties: false, ...value } : value);
const ajv = new Ajv({ allErrors: true, validateFormats: false, keywords: ["components"] });
const resolve = (node) => node?.$ref?.split("/").slice(1).reduce((at, key) => at[key], api) ?? node;
const operations = Object.entries(api.paths).flatMap(([path, methods]) =>
  Object.entries(methods).map(([method, op]) =>
    ({ ...op, pattern: new RegExp(`^${method.toUpperCase()} ${path.replace(/{\w+}/g, "[^/?]+")}(\\?|$)`) })));

const validators = new Map();
function errorsOf(schema, value) {
  const choices = resolve(schema).anyOf;
  if (choices) { // Report only the closest alternative.
    return choices.map((one) => errorsOf(one, value)).sort((a, b) => a.length - b.length)[0];
  }
  const key = JSON.stringify(schema);
  if (!validators.has(key)) validators.set(key, ajv.compile({ ...schema, components: api.components }));
  const validate = validators.get(key);
  return validate(value) ? [] : validate.errors.map((e) =>
    `${e.instancePath.replace(/\/\d+/g, "[]")} ${e.message} ${e.params.additionalProperty ?? ""}`);
}

function* checkHeaders(declared, headers) {
  const undeclared = new Set(Object.keys(headers).filter((name) => /^(x-veena|etag|idempotency|retry)/.test(name)));
  for (const [name, reference] of Object.entries(declared)) {
    const { schema, required } = resolve(reference), text = headers[name.toLowerCase()];
    undeclared.delete(name.toLowerCase());
    if (text === undefined ? required : errorsOf(schema, schema.type === "integer" ? Number(text) : text).length) {
      yield `missing or invalid header ${name}`;
    }
  }
  for (const name of undeclared) yield `undeclared header ${name}`;
}

function* check(op, { status, headers, body, sent }) {
  const response = resolve(op.responses[status] ?? op.responses[`${Math.floor(status / 100)}XX`]);
  if (!response) return yield "undeclared status";
  yield* checkHeaders(response.headers, headers);
  const type = headers["content-type"]?.split(";")[0];
  if (response.content ? !response.content[type] : body) return yield `undeclared content type ${type}`;
  if (type?.endsWith("json")) yield* errorsOf(response.content[type].schema, JSON.parse(body));
  if (status < 300 && op.requestBody && sent.startsWith("{")) {
    yield* errorsOf(op.requestBody.content["application/json"].schema, JSON.parse(sent)).map((e) => `request ${e}`);
  }
}

const problems = new Map(), succeeded = new Set();
let count = 0;
for (const file of process.argv.slice(2)) {
  // The last element is empty, or a partial line from a process that was killed.
  for (const line of readFileSync(file, "utf8").split("\n").slice(0, -1)) {
    const [head, ...bodies] = JSON.parse(line);
    const [sent, body] = bodies.map((text) => Buffer.from(text, "base64").toString());
    const exchange = { ...head, sent, body };
    const op = operations.find(({ pattern }) => pattern.test(exchange.request));
    if (!op) continue; // HEAD, the dashboard, or a deliberately wrong path
    count++;
    if (op.responses[exchange.status]) succeeded.add(op);
    for (const problem of check(op, exchange)) problems.set(`${op.operationId} ${exchange.status}: ${problem}`, exchange);
  }
}
for (const [problem, { request, body }] of problems) console.log(`${problem}\n    ${request} ${body.trim().slice(0, 300)}`);
const unseen = operations.filter((op) => !succeeded.has(op)).map((op) => op.operationId);
if (unseen.length) console.log(`no successful response recorded for: ${unseen.join(" ")}`);
console.log(`${count} responses, ${succeeded.size} of ${operations.length} operations, ${problems.size} problems`);
if (problems.size) console.log("update tests/openapi/schemas.lua and run make openapi");
process.exitCode = problems.size || !count ? 1 : 0;
