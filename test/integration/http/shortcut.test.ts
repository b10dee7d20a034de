/** Tests the fast path, which handles repeated publishes on a connection without Node's HTTP server. Clients must see no difference. */
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import type { Socket } from "node:net";
import { expect, it, onTestFinished } from "vitest";
import type { HttpServerOptions } from "../../../src/protocols/http/server/server.ts";
import { startHttpHost } from "../../support/http-host.ts";
import { parsedResponse, RawConnection } from "../../support/raw-http.ts";
import { until } from "../../support/until.ts";
import { as, closedHost, grant, limit, revoke } from "./access/closed-host.ts";

const PATH = "/topics/a/messages";
const STATUS_LINE = /(?=HTTP\/1\.1 \d{3} )/;

function post(body: string, headers: Record<string, string> = {}, path = PATH): string {
  const lines = Object.entries({ Host: "localhost", "Content-Length": body.length, ...headers });
  return `POST ${path} HTTP/1.1\r\n${lines.map(([name, value]) => `${name}: ${value}\r\n`).join("")}\r\n${body}`;
}

async function connectTo({ port }: { port: number }) {
  const raw = await RawConnection.open(port);
  let parsedByNode = 0;
  const count = (event: unknown): void => {
    if ((event as { socket: Socket }).socket.localPort === port) parsedByNode += 1;
  };
  subscribe("http.server.request.start", count);
  onTestFinished(() => {
    unsubscribe("http.server.request.start", count);
    raw.close();
  });
  const answers = async (wanted: number) => {
    const all = () => raw.text.split(STATUS_LINE).map(parsedResponse);
    const isWhole = ({ headers, body }: ReturnType<typeof parsedResponse>) =>
      String(body.length) === headers["content-length"];
    await raw.until(() => all().filter(isWhole).length === wanted);
    const found = all();
    raw.clear();
    return found;
  };
  const ask = async (request: string) => {
    const before = parsedByNode;
    raw.send(request);
    const [answer] = await answers(1);
    const outcome = JSON.parse(answer!.body || "{}").code ?? answer!.status;
    return { ...answer!, outcome, way: `${outcome} ${parsedByNode === before ? "shortcut" : "node"}` };
  };
  return { raw, answers, ask, way: async (request: string) => (await ask(request)).way };
}

/** Starts a host, and opens a connection to it that has published once. */
async function begin(overrides: Partial<HttpServerOptions> = {}) {
  const host = await startHttpHost(overrides);
  const client = await connectTo(host);
  onTestFinished(() => host.close());
  expect(await client.way(post("first"))).toBe("201 node");
  const payloads = () =>
    host.broker.publishes.flatMap(({ messages }) =>
      messages.map(({ payload }) => String(Buffer.from(payload))),
    );
  return { host, payloads, ...client };
}

it.each([
  ["a message", {}, PATH],
  ["the topic in the query", {}, "/topic/messages?topic=b/%C3%A4"],
  ["a delay", {}, `${PATH}?delay=10m&key=k`],
  ["an event name and an end marker", {}, `${PATH}?event=done&end=true`],
  ["no acknowledgement", {}, `${PATH}?ack=none`],
  ["a batch", { "Content-Type": "application/x-ndjson" }, PATH],
  ["an allowed origin", { Origin: "https://app.example" }, PATH],
  ["properties", { "Jangada-User-Property": "a=b,c=d", "Content-Type": "text/plain" }, PATH],
])(
  "%s: the fast path for publishes gives the same command and response as Node's HTTP server",
  async (_name, headers, path) => {
    const { host } = await begin({ corsOrigins: ["https://app.example"] });
    const { ask } = await connectTo(host);
    const [long, short] = [await ask(post("x", headers, path)), await ask(post("x", headers, path))];
    expect([long.way, short.way]).toEqual([`${long.status} node`, `${long.status} shortcut`]);
    const shape = ({ headers, body }: typeof long) =>
      JSON.stringify([{ ...headers, date: "" }, body.replace(/\d/g, "0")]);
    expect(shape(short)).toBe(shape(long));
    expect(Date.parse(short.headers["date"]!) - Date.parse(long.headers["date"]!)).toBeOneOf([
      0, 1_000, 2_000,
    ]);
    const [, one, other] = host.broker.publishes;
    expect(other).toEqual(one);
  },
);

it("the fast path for publishes honours an idempotency key, even one that contains a comma", async () => {
  const { ask } = await begin();
  const key = { "Idempotency-Key": "a,b" };
  const [first, again] = [await ask(post("x", key)), await ask(post("x", key))];
  expect([again.way, again.body, again.headers["idempotent-replayed"]]).toEqual([
    "201 shortcut",
    first.body,
    "true",
  ]);
  expect((await ask(post("y", key))).way).toBe("idempotency_conflict shortcut");
});

it("invalid publishes are still rejected after a valid one, and the connection stays usable", async () => {
  const { host, way, payloads } = await begin({ httpHosts: [], payloadBytesMax: 10 });
  expect(await way(post("x", { Host: "rebound.example" }))).toBe("misdirected_request node");
  expect(await way(post("x", { Origin: "https://foreign.example" }))).toBe("forbidden node");
  expect(await way(post("x".repeat(11)))).toBe("payload_too_large node");
  expect(await way(post("x", { "Jangada-User-Property": "no-value" }))).toBe("invalid_request node");
  expect(await way(post("x", {}, "/topics/a%23/messages"))).toBe("invalid_topic node");
  expect(await way(post("x", {}, "/nowhere"))).toBe("not_found node");
  expect(await way(post("last"))).toBe("201 shortcut");
  expect(payloads()).toEqual(["first", "last"]);
  host.broker.refusal = "disk_full";
  expect(await way(post("x"))).toBe("disk_full shortcut");
});

it("on a keep-alive connection, each publish is checked against its own credentials, permissions and rate limit", async () => {
  const host = await closedHost([grant("ann", "write", "a")]);
  const { way } = await connectTo(host);
  const [ann, bob] = [post("x", as("ann")), post("x", as("bob"))];
  expect([await way(ann), await way(ann)]).toEqual(["201 node", "201 shortcut"]);
  expect(await way(post("x"))).toBe("login_required node");
  expect([await way(bob), await way(bob)]).toEqual(["not_authorized node", "not_authorized node"]);
  expect([await way(ann), await way(ann)]).toEqual(["201 node", "201 shortcut"]);
  host.change(limit("ann", { bytesPerSecond: 10 }));
  expect(await way(post("x".repeat(5_000), as("ann")))).toBe("201 shortcut");
  expect(await way(ann)).toBe("rate_limited node");
  host.change(revoke("ann", "write", "a"));
  expect(await way(ann)).toBe("not_authorized node");
});

it("a body that arrives after its headers is not parsed as a request, even if it looks like one", async () => {
  const { host, raw, answers, payloads } = await begin();
  const inner = post("inner");
  raw.send(post(inner).slice(0, -inner.length));
  await fetch(`${host.url}/healthz`);
  raw.send(inner);
  await answers(1);
  expect(payloads()).toEqual(["first", inner]);
});

it("requests pipelined after an uncommitted publish keep their order", async () => {
  const { host, raw, answers, payloads } = await begin();
  const commit = host.broker.holdCommits();
  raw.send(post("second"));
  await until(() => payloads().length === 2);
  raw.send(`GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n${post("third")}`);
  await fetch(`${host.url}/healthz`);
  expect(raw.text).toBe("");
  commit();
  expect((await answers(3)).map(({ status }) => status)).toEqual([201, 200, 201]);
  expect(payloads()).toEqual(["first", "second", "third"]);
});

it("a publish on the fast path does not overtake an earlier one that Node's HTTP server has not answered yet", async () => {
  const { host, raw, answers, payloads } = await begin({ payloadBytesMax: 8 });
  const commit = host.broker.holdCommits();
  // This body exceeds the payload limit, so the fast path leaves the request to Node's HTTP server.
  raw.send(post('"second"\n', { "Content-Type": "application/x-ndjson" }, "/topics/new/messages"));
  await until(() => payloads().length === 2);
  raw.send(post("third", {}, PATH));
  await until(() => payloads().length === 3);
  commit();
  expect((await answers(2)).map(({ body }) => JSON.parse(body).topic)).toEqual(["new", "a"]);
});

const CHUNKED = `POST ${PATH} HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nc\r\n0\r\n\r\n`;

it.each([
  ["a body, then an empty one", [post("b"), post("")], ["b", ""]],
  ["chunked, then Content-Length", [CHUNKED, post("b")], ["c", "b"]],
  ["all three", [post("a"), CHUNKED, post(""), post("b"), post("")], ["a", "c", "", "b", ""]],
])("publishes in one packet are stored in their order: %s", async (_name, requests, expected) => {
  const { raw, answers, payloads } = await begin();
  raw.send(requests.join(""));
  await answers(requests.length);
  expect(payloads().slice(1)).toEqual(expected);
});

it("a publish with ack=none gets its response even if malformed bytes follow it", async () => {
  const { raw, ask } = await begin();
  const publish = post("x", {}, `${PATH}?ack=none`);
  await ask(publish);
  const text = await raw.send(`${publish}garbage\r\n\r\n`).closed();
  expect(parsedResponse(text).status).toBe(202);
});

it("a client that half-closes with unread responses still gets them all", async () => {
  const { host, raw } = await begin();
  const get = (path: string): string => `GET ${path} HTTP/1.1\r\nHost: x\r\n\r\n`;
  const isRead = async () => {
    for (let turn = 0; turn < 3; turn += 1) await fetch(`${host.url}/healthz`);
  };
  raw.socket.pause();
  raw.send(get("/openapi.json").repeat(50));
  await isRead();
  raw.socket.end(get("/healthz"));
  await isRead();
  raw.socket.resume();
  expect((await raw.closed()).match(/HTTP\/1\.1 200 /g)).toHaveLength(51);
});

it("a stopping server responds to a publish that it has accepted, and then closes the connection", async () => {
  const { host, raw, payloads } = await begin();
  const commit = host.broker.holdCommits();
  raw.send(post("second"));
  await until(() => payloads().length === 2);
  const stopped = host.close();
  commit();
  expect(parsedResponse(await raw.closed())).toMatchObject({ status: 201, headers: { connection: "close" } });
  await stopped;
});

it("a client that disconnects before its response is cleaned up without an error", async () => {
  const { host, raw, payloads } = await begin();
  const commit = host.broker.holdCommits();
  raw.send(post("second"));
  await until(() => payloads().length === 2);
  raw.socket.end();
  await until(() => host.httpServer.connectionsOpen === 0);
  commit();
  await fetch(`${host.url}/healthz`);
  expect(host.errors).toEqual([]);
});

it("the fast path handles a publish to a new topic, and leaves a malformed URL to the ordinary router", async () => {
  const { way, host } = await begin();
  expect(await way(post("x", {}, "/topics/new%2F1/messages?qos=2"))).toBe("201 shortcut");
  expect(await way(post("x", {}, "/topic/messages?topic=new/2"))).toBe("201 shortcut");
  expect(host.broker.publishes.map(({ topic }) => topic)).toEqual(["a", "new/1", "new/2"]);
  expect(await way(post("x", {}, "/topics/%zz/messages"))).toBe("invalid_request node");
  expect(await way(post("x", {}, "/topics/a%23/messages"))).toBe("invalid_topic node");
  expect(await way(post("x", {}, "/topics/a/messagesx"))).toBe("not_found node");
});

it("a publish with an unsupported dry run or precondition never takes the fast path, and is rejected every time", async () => {
  const { way, payloads } = await begin();
  const guarded = [post("no", {}, `${PATH}?dryRun=true`), post("no", { "If-Unmodified-Since": "yesterday" })];
  for (const request of [...guarded, ...guarded]) expect(await way(request)).toBe("invalid_request node");
  expect(await way(post("second", { "If-Modified-Since": "0" }, `${PATH}?_=1`))).toBe("201 shortcut");
  expect(payloads()).toEqual(["first", "second"]);
});
