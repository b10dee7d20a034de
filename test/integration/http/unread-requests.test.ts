/**
 * Tests that a client gets the error response when the server rejects a request without reading its body, for example
 * while the node is starting. Closing a socket with unread data would reset it and lose the response, so the server
 * first discards the body. The clock is frozen here, so that step never times out.
 */
import { promisify } from "node:util";
import { expect, it, onTestFinished } from "vitest";
import { createMetrics } from "../../../src/base/runtime/metrics.ts";
import { HttpListener } from "../../../src/protocols/http/server/listener.ts";
import { SocketBudget } from "../../../src/protocols/socket-budget.ts";
import { autoClose } from "../../support/cleanup.ts";
import { startHttpHost } from "../../support/http-host.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { parsedResponse, problemCodeIn, RawConnection } from "../../support/raw-http.ts";

/** Larger than the socket buffers. */
const LARGE = Buffer.alloc(8 * 1024 * 1024, "x");
const LARGE_PUBLISH = [
  "POST /topics/a/messages HTTP/1.1",
  "Host: localhost",
  `Content-Length: ${LARGE.length}`,
];

const HANDSHAKE = [
  "GET /mqtt HTTP/1.1",
  "Host: localhost",
  "Connection: Upgrade",
  "Upgrade: websocket",
  "Sec-WebSocket-Version: 13",
  "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==",
  "Sec-WebSocket-Protocol: mqtt",
];

/** Sends the headers and the whole body, and only then reads the response's status and error code. */
async function answerTo(
  port: number,
  head: readonly string[],
  body: Uint8Array,
): Promise<readonly [number, unknown]> {
  const raw = await RawConnection.open(port);
  raw.sendHead(...head);
  await promisify((done: (error?: Error | null) => void) => raw.socket.write(body, done))();
  return [parsedResponse(await raw.closed()).status, problemCodeIn(raw.text)];
}

async function startingNode(): Promise<number> {
  const listener = new HttpListener({
    host: "127.0.0.1",
    port: 0,
    clock: new ManualClock(),
    connectionsMax: 10,
    sockets: new SocketBudget(10),
    metrics: createMetrics().protocol("http"),
    corsOrigins: [],
  });
  onTestFinished(() => listener.abandon());
  return Number((await listener.open()).split(":")[1]);
}

it.each([
  ["a large publish", LARGE_PUBLISH, LARGE],
  ["a WebSocket for MQTT", HANDSHAKE, new Uint8Array(0)],
])("%s to a starting node gets 503 not_ready", async (_, head, body) => {
  expect(await answerTo(await startingNode(), head, body)).toEqual([503, "not_ready"]);
});

it.each([
  ["topic whose slash is not escaped", "POST /topics/a/b/records HTTP/1.1", 404, "not_found"],
  ["topic with an empty level", "POST /topics/a//b/messages HTTP/1.1", 400, "invalid_request"],
  ["route that takes small bodies", "POST /topics HTTP/1.1", 413, "payload_too_large"],
  ["path that does not allow POST", "POST /topics/a HTTP/1.1", 405, "method_not_allowed"],
])(
  "a client that sends a large body still receives the error response (%s)",
  async (_, line, status, code) => {
    const host = await autoClose(startHttpHost({ clock: new ManualClock() }));
    const [, ...headers] = LARGE_PUBLISH;
    expect(await answerTo(host.port, [line, ...headers], LARGE)).toEqual([status, code]);
  },
);

it("a request that is rejected after its body was read leaves the connection open", async () => {
  const host = await autoClose(startHttpHost({ clock: new ManualClock() }));
  const raw = await RawConnection.open(host.port);
  for (let i = 1; i <= 2; i += 1) {
    raw
      .sendHead(
        "POST /topics HTTP/1.1",
        "Host: x",
        "Content-Type: application/json",
        "Transfer-Encoding: chunked",
      )
      .send("1\r\n{\r\n0\r\n\r\n");
    await raw.until((text) => text.split("HTTP/1.1 400").length > i && text.endsWith("}"));
  }
  raw.close();
});

it("an oversized request with Expect: 100-continue gets a 413 instead of a 100", async () => {
  const host = await autoClose(startHttpHost());
  const raw = await RawConnection.open(host.port);
  const [, ...headers] = LARGE_PUBLISH;
  raw.sendHead("POST /topics HTTP/1.1", ...headers, "Expect: 100-continue");
  expect(await raw.closed()).toMatch(/^HTTP\/1\.1 413 /);
});

it("a large publish over the connection limit still gets its 503", async () => {
  const host = await autoClose(startHttpHost({ connectionsMax: 1, clock: new ManualClock() }));
  const inside = await RawConnection.open(host.port);
  await inside.sendHead("GET /healthz HTTP/1.1", "Host: x").until((text) => text.includes("200 OK"));
  expect(await answerTo(host.port, LARGE_PUBLISH, LARGE)).toEqual([503, "too_many_connections"]);
  inside.close();
});
