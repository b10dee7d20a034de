/** Tests the resource limits of an HTTP/2 connection and its streams, with a manual clock. */
import { once } from "node:events";
import { type ClientHttp2Session, constants } from "node:http2";
import { connect as connectTls, type TLSSocket } from "node:tls";
import { expect, onTestFinished, test, vi } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { systemClock } from "../../../src/base/runtime/clock.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { HttpListener } from "../../../src/protocols/http/server/listener.ts";
import type { HttpServerOptions } from "../../../src/protocols/http/server/server.ts";
import { TlsService } from "../../../src/protocols/listen/tls-service.ts";
import { pairOf } from "../../../src/services/security/certificate-files.ts";
import { ClientChains } from "../../../src/services/security/client-chains.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { proxyTo } from "../../support/endpoints.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { until } from "../../support/until.ts";
import { middle, root, server } from "./certificates.ts";
import { ask2, Exchange, follow2, pinged, sessionAt } from "./http2-client.ts";
import { placeOf } from "./support.ts";

const PUBLISH = "POST /topics/a/messages";

async function start(
  overrides: Partial<HttpServerOptions> = {},
): Promise<HttpHost & { https: string; clock: ManualClock }> {
  const clock = new ManualClock();
  const file = { place: "", bytes: Buffer.from(server.cert + middle.cert + server.key) };
  const pair = pairOf(file, file);
  const service = new TlsService(
    {
      pair: () => pair,
      material: () => ({ ...pair, ca: [] }),
      watch: () => vi.fn(),
      reload: vi.fn(),
      clientChains: new ClientChains(),
    },
    { clock: systemClock, logger: silentLogger, tlsCert: "", tlsKey: null, tlsClientCa: null },
  );
  const open = vi.spyOn(HttpListener.prototype, "open");
  const host = await startHttpHost({ clock, tls: { service, port: 0 }, ...overrides });
  const https = (open.mock.contexts[0] as HttpListener).secureAddress ?? "";
  open.mockRestore();
  onTestFinished(async () => {
    service.close();
    const closed = host.close();
    clock.advance(2_000);
    await closed;
    expect(host.errors).toEqual([]);
  });
  return { ...host, https, clock };
}

test("an HTTP/2 client that stops answering PINGs loses its streams with a presence within 40 s, and keeps the others", async () => {
  const { https, httpServer, clock, broker } = await start();
  await new Promise((done) =>
    broker.submit({ kind: "adopt-behaviour", clusterVersion: NEWEST_CLUSTER_VERSION }, done),
  );
  const proxy = await proxyTo(https);
  const session = await sessionAt(proxy.authority);
  await follow2(session, "a");
  // Open more streams than the ten outstanding PINGs that Node allows per connection.
  for (let tab = 0; tab < 12; tab += 1) await new Exchange(session, "GET /stream?presence=ana").answered();
  for (let passedMs = 0; passedMs < 120_000; passedMs += 6_000) {
    clock.advance(6_000);
    await pinged(session);
  }
  expect(httpServer.clientCount).toBe(13);
  proxy.set("dropping");
  clock.advance(40_000);
  expect(httpServer.clientCount).toBe(1);
  await until(() => [...broker.machine.presences.all()].every(({ holders }) => holders.size === 0));
});

test("an HTTP/2 stream that is not read falls behind without delaying others, and catches up without loss", async () => {
  const { https, httpServer } = await start();
  const session = await sessionAt(https);
  const [slow, quick] = [await follow2(session, "a"), await follow2(session, "a")];
  slow.stream.pause();
  const marks = Array.from({ length: 30 }, (_, nth) => `<${nth}>`);
  for (const mark of marks) await ask2(session, PUBLISH, {}, mark.padStart(64 * 1024, "x"));
  await quick.through("<29>");
  expect(httpServer.clients().map((client) => client.view().behind)).toEqual([true, false]);
  const written = (httpServer.clients()[0]!.backlog()?.cursor ?? marks.length) * 64 * 1024;
  expect(written).toBeLessThan(3 * limits.subscriberBufferBytesMax);
  slow.stream.resume();
  expect((await slow.through("<29>")).text.match(/<\d+>/g)).toEqual(marks);
});

test("disconnecting a client closes only its HTTP/2 stream, and resets the stream if the client is not reading", async () => {
  const { https, httpServer } = await start();
  const session = await sessionAt(https);
  const [stalled, kicked, spared] = [
    await follow2(session, "a"),
    await follow2(session, "b"),
    await follow2(session, "b"),
  ];
  stalled.stream.pause();
  await ask2(session, PUBLISH, {}, "x".repeat(900_000));
  await pinged(session);
  expect([httpServer.kick("sse-1"), httpServer.kick("sse-2")]).toEqual([true, true]);
  await Promise.all([stalled.closed(), kicked.closed()]);
  expect([stalled.stream.rstCode, kicked.stream.rstCode]).toEqual([constants.NGHTTP2_INTERNAL_ERROR, 0]);
  await ask2(session, "POST /topics/b/messages", {}, "after");
  await spared.through("after");
  await until(() => httpServer.clientCount === 1 && httpServer.connectionsOpen === 1);
});

test("each HTTP/2 stream counts towards the connection limit until it closes", async () => {
  const { https, httpServer } = await start({ connectionsMax: 3 });
  const session = await sessionAt(https);
  const streams = await Promise.all([1, 2, 3].map(() => follow2(session, "a")));
  expect(httpServer.connectionsOpen).toBe(3);
  expect((await ask2(session, PUBLISH)).json).toMatchObject({ code: "too_many_connections" });
  const late = await sessionAt(https);
  expect((await ask2(late, "GET /healthz")).status).toBe(503);
  streams[0]!.stream.close();
  await until(() => late.destroyed && httpServer.connectionsOpen === 2);
  await ask2(session, PUBLISH, {}, "room again");
  await streams[1]!.through("room again");
  session.destroy();
  await until(() => httpServer.connectionsOpen === 0 && httpServer.clientCount === 0);
});

test("over HTTP/2, a stalled body gets a 408 without blocking other publishes, and a slow body is accepted", async () => {
  const { https, clock, broker } = await start({ requestTimeoutMs: 6_000 });
  const session = await sessionAt(https);
  const [stalled, slow] = [new Exchange(session, PUBLISH), new Exchange(session, PUBLISH)];
  stalled.stream.write("half");
  expect((await ask2(session, PUBLISH, {}, "other")).status).toBe(201);
  for (let second = 0; second < 7; second += 1) {
    slow.stream.write("x".repeat(2 * limits.httpBodyBytesPerSecondMin));
    await pinged(session);
    clock.advance(1_000);
  }
  await stalled.through("the rest of the body did not come");
  stalled.stream.end("too late");
  slow.stream.end();
  await slow.closed();
  expect([stalled.status, slow.status, broker.publishes.length]).toEqual([408, 201, 2]);
});

test("an unused or idle HTTP/2 connection is closed, but one with an open stream stays open", async () => {
  const { https, clock } = await start();
  const [mute, idle, busy] = [await sessionAt(https), await sessionAt(https), await sessionAt(https)];
  await ask2(idle, "GET /healthz");
  await follow2(busy, "a");
  await pinged(idle);
  clock.advance(limits.connectTimeoutMs);
  await until(() => mute.destroyed);
  expect((await ask2(idle, "GET /healthz")).status).toBe(200);
  await pinged(idle);
  clock.advance(limits.httpKeepAliveMs);
  await until(() => idle.destroyed);
  expect((await ask2(busy, "GET /healthz")).status).toBe(200);
});

function frame(type: number, flags: number, stream: number, payload = Buffer.alloc(0)): Buffer {
  const head = Buffer.from([0, 0, 0, type, flags, 0, 0, 0, 0]);
  head.writeUIntBE(payload.length, 0, 3);
  head.writeUInt32BE(stream, 5);
  return Buffer.concat([head, payload]);
}

/** Opens a raw HTTP/2 client that writes its own frames, and never closes its side. */
async function bare(https: string): Promise<TLSSocket> {
  const socket = connectTls({ ...placeOf(https), ca: root.cert, ALPNProtocols: ["h2"] });
  onTestFinished(() => void socket.destroy());
  await once(socket, "secureConnect");
  socket.allowHalfOpen = true;
  socket.write(Buffer.concat([Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), frame(4, 0, 0)]));
  return socket.on("error", () => undefined).resume();
}

/** The HPACK-encoded headers of a request for GET /topics/a/stream. */
const STREAM = Buffer.from("\x82\x87\x01\x01x\x04\x10/topics/a/stream", "latin1");
const request = (nth: number): Buffer => frame(1, 5, 2 * nth + 1, STREAM);
const CANCEL = Buffer.from([0, 0, 0, constants.NGHTTP2_CANCEL]);

async function expectServed(session: ClientHttp2Session): Promise<void> {
  expect((await ask2(session, PUBLISH)).status).toBe(201);
}

test.each<[string, (nth: number) => Buffer[]]>([
  [
    "streams with flow control errors",
    (nth) => [request(nth), frame(8, 0, 2 * nth + 1, Buffer.from("7fffffff", "hex"))],
  ],
  ["PING frames", () => [frame(6, 0, 0, Buffer.alloc(8))]],
  ["SETTINGS frames", () => [frame(4, 0, 0)]],
  ["CONTINUATION frames", (nth) => [frame(nth === 0 ? 1 : 9, 0, 1)]],
])("a connection with too many %s is closed, and others are still served", async (_name, framesOf) => {
  const { https, httpServer, clock } = await start();
  const other = await sessionAt(https);
  const socket = await bare(https);
  await until(() => httpServer.connectionsOpen === 2);
  for (let nth = 0; nth <= limits.http2ControlBurst + 200 && !socket.readableEnded; nth += 200) {
    socket.write(Buffer.concat(Array.from({ length: 200 }, (_, more) => framesOf(nth + more)).flat()));
    await expectServed(other);
  }
  await until(() => socket.readableEnded || socket.destroyed);
  await pinged(other);
  clock.advance(1_000);
  await until(() => httpServer.connectionsOpen === 1 && httpServer.clientCount === 0);
  await expectServed(other);
});

test("a connection that resets its streams as fast as it opens them (rapid reset) is no longer served", async () => {
  const { https, httpServer, clock } = await start();
  const other = await sessionAt(https);
  await follow2(other, "a");
  const socket = await bare(https);
  const chunks: Buffer[] = [];
  socket.on("data", (chunk: Buffer) => chunks.push(chunk));
  const resets = Array.from({ length: 5_000 }, (_, nth) => [request(nth), frame(3, 0, 2 * nth + 1, CANCEL)]);
  socket.write(Buffer.concat([...resets.flat(), request(resets.length)]));
  const goAway = frame(7, 0, 0).subarray(3);
  // Accept a GOAWAY or a close, because the Node version decides whether Node's limit or ours is reached first.
  await until(() => Buffer.concat(chunks).includes(goAway) || socket.readableEnded || socket.destroyed);
  await expectServed(other);
  await until(() => httpServer.clientCount === 1);
  clock.advance(limits.httpKeepAliveMs + 1_000);
  await until(() => httpServer.connectionsOpen === 1);
});

test("a node sends GOAWAY when it cannot serve a stream, and when it drains its clients", async () => {
  const { https, httpServer } = await start({ connectionsMax: 1 });
  const session = await sessionAt(https);
  const stream = await follow2(session, "a");
  await follow2(session, "a", { accept: "text/event-stream", "cache-control": "no-cache" });
  await until(() => session.closed);
  expect(stream.isClosed).toBe(false);
  session.destroy();
  await until(() => httpServer.connectionsOpen === 0);
  const next = await sessionAt(https);
  httpServer.endPulls();
  await until(() => next.destroyed);
});

test("a connection cannot open more streams than SETTINGS_MAX_CONCURRENT_STREAMS", async () => {
  const { https, httpServer } = await start();
  const other = await sessionAt(https);
  expect(other.remoteSettings.maxConcurrentStreams).toBe(limits.http2StreamsMax);
  const socket = await bare(https);
  socket.write(Buffer.concat(Array.from({ length: limits.http2StreamsMax + 20 }, (_, nth) => request(nth))));
  await until(() => httpServer.clientCount >= limits.http2StreamsMax);
  await pinged(other);
  expect(httpServer.clientCount).toBe(limits.http2StreamsMax);
});

test("a browser that repeatedly cancels 100 streams, as on a reload, is still served", async () => {
  const { https } = await start();
  const session = await sessionAt(https);
  for (let reload = 0; reload < 5; reload += 1) {
    const streams = await Promise.all(Array.from({ length: 100 }, () => follow2(session, "a")));
    for (const { stream } of streams) stream.close(constants.NGHTTP2_CANCEL);
  }
  await expectServed(session);
});

test("many streams of one connection get every message in order", async () => {
  const { https } = await start();
  const session = await sessionAt(https);
  const streams = await Promise.all(Array.from({ length: 200 }, () => follow2(session, "a")));
  const marks = Array.from({ length: 20 }, (_, nth) => `<${nth}>`);
  for (const mark of marks) await ask2(session, PUBLISH, {}, mark);
  for (const stream of streams) expect((await stream.through("<19>")).text.match(/<\d+>/g)).toEqual(marks);
});
