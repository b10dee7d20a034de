/** Tests the outcome that a webhook request gets for each response or failure, and that it leaves no resources open. */
import { createServer as createHttpServer } from "node:http";
import { createServer as createHttpsServer } from "node:https";
import { Socket } from "node:net";
import { describe, expect, it, vi } from "vitest";
import { systemDial } from "../../../src/protocols/dial/connect.ts";
import { SocketBudget } from "../../../src/protocols/socket-budget.ts";
import { outcomeOfResponse } from "../../../src/protocols/webhook/outcome.ts";
import { certify } from "../../integration/tls/certificates.ts";
import { listening, rawEndpoint, receiver, withoutEnd } from "../../support/endpoints.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { until } from "../../support/until.ts";
import { MESSAGE, pushTo, testSender } from "./support.ts";

const DONE = { kind: "done" };
const CHUNKED = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
/** A payload larger than the buffers of both sockets. */
const LARGE = { message: { ...MESSAGE, payload: Buffer.alloc(16 << 20, "a") } };
const saying = (kind: string, cause: string) => ({ kind, reason: expect.stringContaining(cause) });

it("a webhook request that is cancelled just as it connects sends nothing", async () => {
  const heard = vi.fn();
  const { url, sockets } = await rawEndpoint(heard);
  const cancel = testSender().sender.send(pushTo(url, { onConnected: () => cancel() }), heard);
  await until(() => sockets[0]?.destroyed === true);
  expect(heard).not.toHaveBeenCalled();
});

describe("a webhook endpoint's response", () => {
  it.each([
    ["done", [200, 202, 204, 299]],
    ["down", [429]],
    ["refused", [401, 403, 404, 502, 503, 504]],
    ["gone", [410]],
    ["failed", [301, 304, 307, 400, 405, 408, 413, 422, 500, 501, 505, 999]],
  ])("has the outcome '%s' for the statuses %j, and the reason leaks no secret", async (kind, statuses) => {
    const { url, sockets } = await receiver(({ path }, response) => {
      response.writeHead(Number(path.slice(1, 4)), path).end(`Cannot POST ${path}`);
      return undefined;
    });
    const { send } = testSender();
    for (const status of statuses) {
      const outcome = await send(`${url.replace("//", "//ann:sesame@")}/${status}/sesame?sesame`);
      expect(outcome).toEqual(kind === "done" ? DONE : expect.objectContaining(saying(kind, `${status}`)));
      expect(JSON.stringify(outcome)).not.toContain("sesame");
    }
    expect(sockets).toHaveLength(1);
  });

  it("that redirects is not followed", async () => {
    const other = await receiver();
    const { url } = await receiver((_, response) => {
      response.setHeader("Location", `${other.url}/hook/sesame`);
      return 308;
    });
    const remedy = `to ${other.url}/hook/***, and redirects are not followed; give the consumer the final address`;
    expect(await testSender().send(url)).toEqual(saying("failed", remedy));
    expect(other.sockets).toEqual([]);
  });

  it.each([
    [{ "retry-after": "120" }, 120_000],
    [{ "retry-after": "0.5" }, 500],
    [{ "retry-after": "Thu, 01 Jan 2026 00:01:00 GMT" }, 60_000],
    [{ "retry-after": "Thursday, 01-Jan-26 00:01:00 GMT" }, 60_000],
    [{ "retry-after": "Thu Jan  1 00:01:00 2026" }, 60_000],
    [{ "retry-after": "Thu, 01 Jan 2026 03:00:10 GMT", date: "Thu, 01 Jan 2026 03:00:00 GMT" }, 10_000],
    [{ "retry-after": "Wed, 31 Dec 2025 00:00:00 GMT" }, 0],
    [{ "retry-after": "-1" }, undefined],
    [{ "retry-after": "soon" }, undefined],
    [{}, undefined],
  ])("with the headers %j requests a delay of %s ms", (headers, retryAfterMs) => {
    for (const [status, kind] of [
      [429, "down"],
      [503, "refused"],
      [500, "failed"],
    ] as const) {
      const outcome = outcomeOfResponse(status, headers, new URL("http://a.example"), Date.UTC(2026, 0, 1));
      expect(outcome).toEqual({
        ...saying(kind, `${status}`),
        retryAfterMs,
        ...(status === 429 && { isRateLimited: true }),
      });
    }
  });
});

describe("a failure to connect is an outage", () => {
  it("when the connection is refused, or the name does not resolve", async () => {
    const dial = () => new Socket().destroy(Object.assign(new Error("refused"), { code: "ECONNREFUSED" }));
    expect(await testSender({ dial }).send("http://crm.example:81/sesame")).toEqual({
      kind: "down",
      reason: "cannot push to crm.example:81: the connection was refused (ECONNREFUSED)",
    });
    const resolve = () => Promise.reject(Object.assign(new Error("none"), { code: "ENOTFOUND" }));
    expect(await testSender({ resolve }).send("http://crm.example")).toEqual(
      saying("down", "has no address"),
    );
  });

  it.each([
    ["the name server did not respond within 10 s", { resolve: () => new Promise<never>(() => undefined) }],
    ["there was no connection within 10 s", {}],
  ])("when %s", async (cause, parts) => {
    const clock = new ManualClock();
    const { send, sockets } = testSender({ clock, dial: () => new Socket(), ...parts });
    const outcome = send("http://crm.example");
    await until(() => "resolve" in parts || sockets.open === 1);
    clock.advance(10_000);
    expect(await outcome).toEqual(saying("down", cause));
    await until(() => sockets.open === 0);
    expect(clock.nextTimerMs).toBeNull();
  });

  it("when TLS fails, and the reason names the cause", async () => {
    const pair = await certify("CN=own", { names: ["127.0.0.1"] });
    const secure = await receiver(undefined, { create: (listener) => createHttpsServer(pair, listener) });
    const plain = await receiver();
    const { send } = testSender();
    expect(await send(`https://127.0.0.1:${secure.port}`)).toEqual(saying("down", "NODE_EXTRA_CA_CERTS"));
    expect(await send(`https://127.0.0.1:${plain.port}`)).toEqual(saying("down", "does not speak TLS"));
    expect(secure.calls).toEqual([]);
  });

  it("when the TLS handshake hangs", async () => {
    const clock = new ManualClock();
    const { port } = await rawEndpoint(() => clock.advance(10_000));
    const { send, sockets } = testSender({ clock });
    expect(await send(`https://127.0.0.1:${port}`)).toEqual(saying("down", "handshake did not end"));
    await until(() => sockets.open === 0);
  });

  it("when the node has no file descriptor to spare", async () => {
    const { send, dialled } = testSender({ sockets: new SocketBudget(0) });
    expect([await send((await receiver()).url), dialled]).toEqual([saying("down", "ulimit -n"), []]);
  });

  it("unless another address of the host accepts the connection", async () => {
    const { port } = await receiver();
    const clock = new ManualClock();
    const dialled: string[] = [];
    const { send } = testSender({
      clock,
      resolve: async () => ["2001:db8::1", "2001:db8::2", "127.0.0.1"],
      dial: (address) => (dialled.push(address) === 1 ? new Socket() : systemDial("127.0.0.1", port)),
    });
    const outcome = send("http://crm.example");
    await until(() => dialled.length === 1);
    clock.advance(2_000);
    expect([await outcome, dialled]).toEqual([DONE, ["2001:db8::1", "127.0.0.1"]]);
  });
});

describe("a misbehaving endpoint is disconnected", () => {
  const UPGRADE = "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n";
  it.each<[string, (socket: Socket) => unknown, unknown]>([
    ["closes the connection", (socket) => socket.end(), saying("refused", "closed without a response")],
    [
      "resets the connection",
      (socket) => socket.resetAndDestroy(),
      saying("refused", "closed without a response"),
    ],
    ["does not speak HTTP", (socket) => socket.write("220 mail\r\n"), saying("down", "not valid HTTP")],
    ["switches protocols", (socket) => socket.write(UPGRADE), saying("failed", "101")],
    [
      "sends endless headers",
      withoutEnd("HTTP/1.1 200 OK\r\n", "A: b\r\n".repeat(999)),
      saying("failed", "headers"),
    ],
    [
      "sends endless 1xx responses",
      withoutEnd("", "HTTP/1.1 102 Processing\r\n\r\n"),
      saying("failed", "1xx"),
    ],
    ["sends an endless body", withoutEnd(CHUNKED, `1000\r\n${"a".repeat(0x1000)}\r\n`), DONE],
    ["closes in the middle of the body", (socket) => socket.end(`${CHUNKED}5\r\na`), DONE],
    ["sends a malformed body", (socket) => socket.write(`${CHUNKED}zz\r\n`), DONE],
  ])("immediately when it %s", async (_, act, outcome) => {
    const endpoint = await rawEndpoint(act);
    const clock = new ManualClock();
    const { send, sockets } = testSender({ clock });
    expect(await send(endpoint.url)).toEqual(outcome);
    await until(() => sockets.open === 0);
    expect([endpoint.sockets.length, clock.nextTimerMs]).toEqual([1, null]);
  });

  it.each([
    ["hangs", {}],
    ["never reads", LARGE],
  ])("at the timeout when it %s", async (_, push) => {
    const clock = new ManualClock();
    const { url } = await rawEndpoint((socket) => {
      socket.pause();
      clock.advance(25_000);
    });
    const { send, sockets } = testSender({ clock });
    expect(await send(url, push)).toEqual(saying("failed", "no response within 25 s"));
    await until(() => sockets.open === 0);
  });

  it("when its response body stalls, but its status still decides the outcome", async () => {
    const clock = new ManualClock();
    const { url } = await rawEndpoint((socket) => socket.write(CHUNKED));
    const { send, sockets } = testSender({ clock });
    const outcome = send(url);
    await until(() => clock.nextTimerMs === 500);
    clock.advance(500);
    expect(await outcome).toEqual(DONE);
    await until(() => sockets.open === 0);
  });
});

describe("connections", () => {
  it("an endpoint that responds before reading still gets the whole body", async () => {
    let bytes = 0;
    const server = createHttpServer((request, response) => {
      request.on("data", (chunk: Buffer) => {
        bytes += chunk.length;
      });
      response.end();
    });
    expect(await testSender().send((await listening(server)).url, LARGE)).toEqual(DONE);
    await until(() => bytes > LARGE.message.payload.length);
  });

  it("a stale pooled connection causes one retry on a new connection, not an outage", async () => {
    const stale = new Set<unknown>();
    const { url, sockets, calls } = await receiver((_, { socket }) =>
      stale.has(socket) ? void socket?.destroy() : 200,
    );
    const { send } = testSender();
    await Promise.all([send(url), send(url), send(url)]);
    for (const socket of sockets) stale.add(socket);
    expect(await send(url)).toEqual(DONE);
    expect([sockets.length, calls.length]).toEqual([4, 5]);
  });

  it("at most 256 stay idle across all endpoints, and close() closes them", async () => {
    const { port } = await receiver();
    const { sender, send, sockets } = testSender();
    await Promise.all(Array.from({ length: 270 }, (_, n) => send(`http://host${n}.example:${port}`)));
    await until(() => sockets.open === 256);
    sender.close();
    await until(() => sockets.open === 0);
  });

  it("a cancelled request has no outcome, and leaves neither a timer nor a connection", async () => {
    const { url, calls } = await receiver(() => undefined);
    const clock = new ManualClock();
    const { sender, sockets, dialled } = testSender({ clock });
    const done = vi.fn();
    sender.send(pushTo(url), done)();
    const cancel = sender.send(pushTo(url), done);
    await until(() => calls.length === 1);
    cancel();
    await until(() => sockets.open === 0);
    expect([done.mock.calls, dialled.length, clock.nextTimerMs]).toEqual([[], 1, null]);
  });

  it("a corrupt destination is reported as an outage, without quoting its contents", async () => {
    expect(await testSender().send("http://crm.example", { destination: "sesame" })).toEqual({
      kind: "down",
      reason: "this node cannot make a request of the message (SyntaxError)",
    });
  });
});
