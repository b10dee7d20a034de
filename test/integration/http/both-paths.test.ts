/** Tests that publishes get the same results from our own fast HTTP handler (the fast path) as from Node's HTTP server. */
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { Server } from "node:http";
import { connect, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import { gzipSync } from "node:zlib";
import * as fc from "fast-check";
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { sample } from "../../support/effort.ts";
import { eventually } from "../../support/eventually.ts";
import { parsedResponse } from "../../support/raw-http.ts";
import { root } from "../tls/certificates.ts";
import { placeOf, startTlsNode, type TlsNode } from "../tls/support.ts";
import { as, ask, PASSWORD } from "./access/closed-host.ts";

const PATH = "/topics/a/messages";
const NDJSON = { "Content-Type": "application/x-ndjson" };
type Headers = Record<string, string | undefined>;

function post(path: string, headers: Headers = {}, body = "x"): string {
  const all = {
    Host: "localhost",
    Authorization: as("ann").authorization,
    "Content-Length": `${body.length}`,
    ...headers,
  };
  const lines = Object.entries(all).filter(([, value]) => value !== undefined);
  return `POST ${path} HTTP/1.1\r\n${lines.map(([name, value]) => `${name}: ${value}\r\n`).join("")}\r\n${body}`;
}

const withQuery = (query: string): string => post(`${PATH}?${query}`);
const withHeader = (headers: Headers): string => post(PATH, headers);

/** The requests that must take the fast path. If Node's server handled them too, the comparison would prove nothing. */
const TAKEN = [
  ...[PATH, `/${PATH}`, "/topics/a%2F%C3%A4/messages", "/topic/messages?topic=a/%22b"].map((path) =>
    post(path),
  ),
  ...["/topics/a/b/messages", "/topics/a/b/messages?ttl=5"].map((path) => post(path)),
  ...["retain=true", "retained=true", "qos=0", "qos=2&expires=60", "ack=none", "", "_=1"].map(withQuery),
  ...["ttl=5", "ack=none&expire=5", "a%0D%0Ab=1", "retained=2", "retain=True"].map(withQuery),
  ...["", "\0\xff", "x".repeat(100), "\r\n\r\n"].map((body) => post(PATH, {}, body)),
  ...["1\n2\r\n\n3", "\n", "\xff\xfe1\0"].map((body) => post(`${PATH}?ttl=5`, NDJSON, body)),
  ...["once", "once", "other"].map((body) => post(PATH, { "Idempotency-Key": "a,b" }, body)),
  ...[
    { "Content-Type": "text/plain; charset=utf-8" },
    { Connection: "Keep-Alive", Accept: "text/event-stream" },
    { Origin: "https://app.example" },
    { Origin: "http://localhost", "Sec-Fetch-Site": "same-origin" },
    {
      "Jangada-User-Property": "a=b,c=%20",
      "Jangada-Response-Topic": "r",
      "Jangada-Correlation-Data": "AA==",
    },
    { Cookie: "a=b", "X-Forwarded-For": "192.0.2.1" },
  ].map(withHeader),
];

const OTHERS = [
  ...["/topics/a%23/messages", "/topics/%zz/messages", "/topics/a//b/messages", "/topics//messages"].map(
    (path) => post(path),
  ),
  ...["/topics/b/messages?ttl=5", "/topic/messages", `${PATH}/`, "/healthz", "/nowhere"].map((path) =>
    post(path),
  ),
  ...["qos=3", "retain=2", "expires=0", "ack=all", "qos=1&qos=1", "a=%", "qos=1#b"].map(withQuery),
  post(`http://localhost${PATH}`),
  post("/topics/b/c/messages"),
  post("/topics/a/records", NDJSON, '{"payload":"1"}'),
  post(PATH, {}, "x".repeat(101)),
  post(PATH, { "Content-Encoding": "gzip" }, gzipSync("x").toString("latin1")),
  post(PATH, { "Content-Length": undefined, "Transfer-Encoding": "chunked" }, "1\r\nx\r\n0\r\n\r\n"),
  post(PATH, { "Content-Length": undefined }, ""),
  ...[
    { Authorization: undefined },
    { Authorization: "Bearer x" },
    as("root"),
    { Host: "rebound.example" },
    { Host: undefined },
    { Origin: "https://foreign.example" },
    { Connection: "close" },
    { Connection: "Upgrade", Upgrade: "h2c" },
    { "Content-Encoding": "zip" },
    { "Content-Length": "01" },
    { "Content-Length": "+1" },
    { "content-length": "1" },
    { "Transfer-Encoding": "chunked" },
    { "Content-Type": "a".repeat(300) },
    { "Content-Type": "text/\xe4;\ta" },
    { "Idempotency-Key": "" },
    { "Idempotency-Key": "a", "idempotency-key": "b" },
    { "Jangada-User-Property": "no-value" },
    { "Jangada-Correlation-Data": "!" },
    { "Bad Name": "a" },
    { Folded: "a\r\n b" },
    { Large: "a".repeat(17_000) },
  ].map(withHeader),
  post(PATH).replace("HTTP/1.1", "HTTP/1.0"),
  post(PATH).replace("POST", "post"),
  post(PATH).replace("POST", "PUT"),
  post(PATH).replaceAll("\r\n", "\n"),
];

/** Adds a second `data` listener to sockets, after the one that Node's HTTP server adds, as a monitoring agent might. */
function addListenerBehindNodes(): () => void {
  const { emit } = Server.prototype;
  const spy = vi.spyOn(Server.prototype, "emit").mockImplementation(function (
    this: Server,
    event: string | symbol,
    ...values: unknown[]
  ) {
    if (event !== "connection") return Reflect.apply(emit, this, [event, ...values]);
    const [nodes, ...others] = this.listeners(event);
    const socket = values[0] as Socket;
    nodes?.call(this, socket);
    socket.on("data", () => undefined);
    for (const listener of others) listener.call(this, socket);
    return true;
  });
  return () => spy.mockRestore();
}

async function start(): Promise<TlsNode> {
  const started = await startTlsNode({ corsOrigins: ["https://app.example"], payloadBytesMax: 100 });
  const admin = (line: string, body: object) => ask(`http://${started.node.http}`, line, as("root"), body);
  await admin("POST /access/users", { name: "root", password: PASSWORD, groups: ["@admins"] });
  await admin("POST /access/users", { name: "ann", password: PASSWORD });
  await admin("POST /access/grants", { to: "ann", rights: ["write"], filter: "a/#" });
  return started;
}

/** Sends a request on a connection that can use the fast path. Returns the response, and whether Node's server handled it. */
async function answerOf({ node, https }: TlsNode, isTls: boolean, request: string) {
  const socket = isTls ? connectTls({ ...placeOf(https), ca: root.cert }) : connect(placeOf(node.http));
  const chunks = socket.setEncoding("latin1")[Symbol.asyncIterator]();
  const exchange = async (bytes: string) => {
    socket.write(bytes, "latin1");
    for (let text = ""; ;) {
      const { value = "", done } = await chunks.next();
      text += value;
      const answer = parsedResponse(text);
      if (done || `${answer.body.length}` === answer.headers["content-length"]) return answer;
    }
  };
  expect((await exchange(post(PATH))).status).toBe(201);
  let isParsed = false;
  const seen = (event: unknown): void => {
    // Identify the connection by both ports, because connections to two different nodes can have the same client port.
    const { remotePort, localPort } = (event as { socket: Socket }).socket;
    isParsed ||= remotePort === socket.localPort && localPort === socket.remotePort;
  };
  subscribe("http.server.request.start", seen);
  const { status, headers, body } = await exchange(request).finally(() =>
    unsubscribe("http.server.request.start", seen),
  );
  socket.destroy();
  return {
    isParsed,
    answer: { status, headers: { ...headers, date: "date" in headers }, body: timeless(body) },
  };
}

/** Masks the parts of a response that differ between nodes: timestamps, and the cluster-specific suffix of event ids. */
function timeless(text: string): string {
  return text.replace(/"(timestamp|expiresAt)":\d+/g, '"$1":0').replace(/("\d+-\d+-)\w+"/g, '$1"');
}

let short: TlsNode;
let long: TlsNode;
beforeAll(async () => {
  short = await start();
  const restore = addListenerBehindNodes();
  long = await start().finally(restore);
});
afterAll(() => Promise.all([short.close(), long.close()]));

it("a socket with unexpected event listeners turns off the fast path for publishes, and a warning is logged", async () => {
  const said = ({ lines }: TlsNode): number =>
    lines.filter(({ msg }) => /slower than usual/.test(String(msg))).length;
  expect([said(short), said(long)]).toEqual([0, 1]);
  onTestFinished(addListenerBehindNodes());
  const patched = await autoClose(start());
  const { isParsed, answer } = await answerOf(patched, false, post(PATH));
  expect([isParsed, JSON.parse(answer.body).offset]).toEqual([true, 1]);
});

it("unencoded slashes, encoded slashes and ?topic= name the same topic on both paths", async () => {
  const awkward = fc.constantFrom(
    "messages",
    "stream",
    "retained",
    "...",
    "%2F",
    "%2e",
    "?topic=a",
    "$&",
    "é ü",
  );
  const level = fc.oneof(awkward, fc.string({ minLength: 1 })).filter((it) => !/^\.\.?$|[/+#]/.test(it));
  await fc.assert(
    fc.asyncProperty(fc.array(level, { minLength: 1, maxLength: 4 }), async (levels) => {
      const topic = `a/${levels.join("/")}`;
      const encoded = encodeURIComponent(topic);
      for (const path of [
        `/topics/${encoded.replaceAll("%2F", "/")}/messages`,
        `/topics/${encoded}/messages`,
        `/topic/messages?topic=${encoded}`,
      ]) {
        const results = await Promise.all([short, long].map((node) => answerOf(node, false, post(path))));
        const named = results.map(({ isParsed, answer }) => [
          isParsed,
          JSON.parse(Buffer.from(answer.body, "latin1").toString()).topic,
        ]);
        expect(named, path).toEqual([
          [false, topic],
          [true, topic],
        ]);
      }
    }),
    { numRuns: sample(15, 300) },
  );
});

describe.each([false, true])("with TLS: %s", (isTls) => {
  it("the fast path for publishes and Node's HTTP server give the same responses and store the same messages", async () => {
    for (const request of [...TAKEN, ...OTHERS]) {
      const [one, other] = await Promise.all([
        answerOf(short, isTls, request),
        answerOf(long, isTls, request),
      ]);
      const name = JSON.stringify(request.slice(0, 300));
      expect(one.answer, name).toEqual(other.answer);
      if (TAKEN.includes(request)) expect([one.isParsed, other.isParsed], name).toEqual([false, true]);
    }
    const stored = async ({ node }: TlsNode): Promise<string> =>
      timeless(
        JSON.stringify(
          (await ask(`http://${node.http}`, `GET ${PATH}?limit=1000`, as("root"))).json.messages,
        ),
      );
    await eventually(async () => expect(await stored(short)).toBe(await stored(long)));
    expect(await stored(short)).toContain('"responseTopic":"r"');
  });
});
