// Requests to the node that served the page, and the stream of changes, over reconnects.

// Not a relative path: a page that was opened as http://user:password@host/ may not fetch one.
const url = (path) => location.origin + path;

export class Refusal extends Error {
  constructor(status, body) {
    super(body?.error ?? `HTTP ${status} without an error message`);
    this.status = status;
    this.body = body ?? {};
  }
}

// { value, headers }: the decoded answer (a text when it is no JSON); a refusal is thrown as one.
export async function exchange(method, path, body, headers = {}) {
  const answer = await fetch(url(path), {
    method, body, cache: "no-store", headers: { "X-Veena-Client": "dashboard", ...headers },
  });
  const text = await answer.text();
  let value = text;
  if (answer.headers.get("Content-Type")?.startsWith("application/json")) value = JSON.parse(text);
  if (!answer.ok) throw new Refusal(answer.status, typeof value === "object" ? value : null);
  return { value, headers: answer.headers };
}

export const ask = async (...request) => (await exchange(...request)).value;
export const get = (path) => ask("GET", path);

// How far others are and how moves go on only the leader knows; without one, what this node knows is better than nothing.
export async function getFromLeader(path) {
  try {
    return await get(`${path}${path.includes("?") ? "&" : "?"}consistency=leader`);
  } catch (e) {
    if (e instanceof Refusal && e.status === 503) return get(path);
    throw e;
  }
}

const RETRY_MS = 1000;
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

async function* linesOf(answer) {
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { value, done } = await reader.read();
    if (done) return;
    const lines = (rest + value).split("\n");
    rest = lines.pop();
    yield lines;
  }
}

// The state first, then every change, for ever. `on.reset()`: forget all, it comes anew. `on.events(list)`: in order.
// `on.state(isLive, why)`. A lost stream goes on behind the last index that came whole.
export async function follow(domains, on) {
  let since = null;
  for (;;) {
    const from = since === null ? "initial=true" : `since=${since}`;
    try {
      const answer = await fetch(url(`/v1/watch?domains=${domains}&${from}`), { cache: "no-store" });
      if (answer.status === 410) since = null;
      if (!answer.ok) throw new Refusal(answer.status, await answer.json());
      if (since === null) on.reset();
      on.state(true);
      let isInitial = since === null;
      for await (const lines of linesOf(answer)) {
        const events = lines.filter((line) => line !== "").map((line) => JSON.parse(line));
        on.events(events.filter((event) => event.op === "put" || event.op === "delete"));
        for (const event of events) {
          if (event.op === "error") {
            if (event.code === "compacted") since = null;
            throw new Refusal(0, event);
          }
          if (event.op === "synced") isInitial = false;
          if (!event.more && !isInitial) since = event.index;
        }
      }
      on.state(false, "the stream ended");
    } catch (e) {
      on.state(false, e.message, e.status);
    }
    await pause(RETRY_MS);
  }
}
