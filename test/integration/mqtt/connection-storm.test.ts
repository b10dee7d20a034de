/** Tests connection storms, in which many clients connect or disconnect at once, with a manual clock. */
import { once } from "node:events";
import { connect } from "node:net";
import { PassThrough } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, it, onTestFinished, vi } from "vitest";
import { RateLimitedLog } from "../../../common/rate-limited-log.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { ConnectionRateLimiter } from "../../../src/protocols/listen/admission.ts";
import { Ports } from "../../../src/protocols/listen/ports.ts";
import { SocketBudget } from "../../../src/protocols/socket-budget.ts";
import { autoClose } from "../../support/cleanup.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { until } from "../../support/until.ts";
import { connectPacket, publishPacket, RawClient } from "./support/raw-client.ts";
import { startMqtt } from "./support/server.ts";

function crowdOf(count: number, perSecond = 400) {
  const clock = new ManualClock();
  const warn = vi.fn();
  const log = new RateLimitedLog({ ...silentLogger, warn }, clock);
  const admission = new ConnectionRateLimiter({ clock, log, perSecond });
  const entered: number[] = [];
  for (let nth = 0; nth < count; nth += 1) admission.add(() => entered.push(nth));
  /** Advances the clock, and returns the number of connections that were admitted meanwhile. */
  const pass = (ms: number): number => {
    const before = entered.length;
    for (let left = ms; left > 0; left -= 1) clock.advance(1);
    return entered.length - before;
  };
  return { clock, admission, entered, pass, warn };
}

it("without a limit on the connection rate, clients are admitted at once", async () => {
  const server = await startMqtt({ clock: new ManualClock() });
  const publisher = await RawClient.connected(server.port, "publisher");
  await publisher.publish("a", "x");
  const ids = Array.from({ length: 50 }, (_, nth) => `device-${nth}`);
  const devices = await Promise.all(ids.map((id) => RawClient.connected(server.port, id)));
  expect(server.mqttServer.clientCount).toBe(51);
  await Promise.all([publisher, ...devices].map((client) => client.leave()));
  await server.close();
});

it.each([1, 7, 400, 900])(
  "with a connection rate limit of %i, that many clients are admitted each second",
  (perSecond) => {
    const { entered, pass } = crowdOf(4 * perSecond, perSecond);
    expect(entered).toHaveLength(1 + Math.floor(perSecond / 10));
    for (let second = 0; second < 3; second += 1)
      expect(Math.abs(pass(1_000) - perSecond)).toBeLessThanOrEqual(1);
  },
);

it("queued connections are admitted oldest first, but newest first once the wait gets long", () => {
  const { entered, pass } = crowdOf(4_000);
  pass(10_000);
  expect(entered.slice(0, 1_200)).toEqual([...Array(1_200).keys()]);
  expect(entered.slice(1_300).every((nth, at) => nth < (entered[1_299 + at] ?? 0))).toBe(true);
  expect(new Set(entered).size).toBe(4_000);
});

it("a wait of over ten seconds in the connection queue is logged with the remedy", () => {
  expect(crowdOf(4_000).warn).not.toHaveBeenCalled();
  expect(crowdOf(4_100).warn.mock.calls).toEqual([
    [{ waiting: 4_001, perSecond: 400 }, expect.stringContaining("--admission-rate")],
  ]);
});

it("devices that time out after 10 s and reconnect are still admitted at the full rate", () => {
  const { clock, admission, pass } = crowdOf(0, 100);
  const [patienceMs, handshakeMs] = [10_000, 300];
  let connected = 0;
  const dial = (): void => {
    const dueMs = clock.monotonicMs() + patienceMs;
    let leave = (): void => undefined;
    const cancelTimeout = clock.after(patienceMs, () => {
      leave();
      dial();
    });
    leave = admission.add(() => {
      if (clock.monotonicMs() + handshakeMs > dueMs) return;
      cancelTimeout();
      connected += 1;
    });
  };
  for (let device = 0; device < 3_000; device += 1) {
    dial();
    pass(3);
  }
  pass(26_000);
  expect(connected).toBe(3_000);
});

it("after an event loop stall, queued connections are admitted in a burst of at most 100 ms of the rate limit", () => {
  const { clock, entered } = crowdOf(1_000);
  entered.length = 0;
  clock.spend(500);
  for (let turns = 0; turns < 100; turns += 1) clock.advance(0);
  expect(entered).toHaveLength(41);
});

/** Starts a server that has reached its connection rate limit. It admits the next connection in one second. */
async function crowdedServer(options = {}) {
  const clock = new ManualClock();
  const sockets = new SocketBudget(20);
  const server = await startMqtt({ clock, sockets, admissionsPerSecond: 1, ...options });
  const publisher = await RawClient.connected(server.port, "publisher");
  let packetId = 0;
  const publish = async (): Promise<void> => {
    packetId += 1;
    await publisher.publish("a", "x", packetId);
  };
  await publish();
  const others: RawClient[] = [];
  for (const id of "abcd") {
    clock.advance(1_000);
    others.push(await RawClient.connected(server.port, id));
  }
  return { clock, sockets, server, publish, clients: [publisher, ...others] };
}

it("queued clients are admitted in order, and the rest are closed when the server stops", async () => {
  const { clock, sockets, server, publish } = await crowdedServer();
  const waiting: RawClient[] = [];
  for (const id of ["first", "second", "third"]) {
    waiting.push(await RawClient.open(server.port));
    waiting.at(-1)?.send(connectPacket(id));
  }
  await until(() => sockets.open === 8);
  await publish();
  expect(server.metrics.of("connections")).toBe(5);
  clock.advance(1_000);
  await waiting[0]?.expect("20 02 00 00");
  clock.advance(1_000);
  await waiting[1]?.expect("20 02 00 00");
  const closed = server.close();
  await waiting[2]?.expectClosed();
  await closed;
  expect(server.metrics.of("connections")).toBe(7);
});

it.each([
  ["CONNECT", Buffer.alloc(0), 0],
  ["CONNECT and DISCONNECT", Buffer.from("e000", "hex"), 0],
  ["CONNECT and PUBLISH", publishPacket("b", "x", 1), 1],
])(
  "a client that sends %s and disconnects while queued is processed only if it has published",
  async (_name, rest, entering) => {
    const { clock, sockets, server, publish, clients } = await crowdedServer();
    // The long client id makes the packet's length field take two bytes.
    const bytes = Buffer.concat([connectPacket("x".repeat(200)), rest]);
    await once(connect(server.port, "127.0.0.1").end(bytes).resume(), "finish");
    for (let trips = 0; trips < 4; trips += 1) await publish();
    await until(() => sockets.open === 5 + entering);
    clock.advance(1_000);
    await until(() => server.metrics.of("messagesIn") === 5 + entering);
    expect(server.metrics.of("connections")).toBe(5 + entering);
    await Promise.all(clients.map((client) => client.leave()));
    await server.close();
  },
);

it("a client that disconnects while waiting in the connection queue never reaches the MQTT server", async () => {
  const [clock, sockets] = [new ManualClock(), new SocketBudget(20)];
  const entered: string[] = [];
  let isBusy = true;
  const ports = new Ports({
    ...{ name: "MQTT", host: "127.0.0.1", clock, logger: silentLogger, metrics: { refused: vi.fn() } },
    ...{ sockets, socketsMax: 20, plainResponse: "", isBusy: () => isBusy },
    accept: (socket) =>
      socket.once("data", (bytes) => {
        entered.push(/gone|busy|here/.exec(String(bytes))?.[0] ?? "");
        socket.destroy();
      }),
  });
  const { port } = await ports.open(0);
  onTestFinished(() => void ports.close());
  const dial = () => connect(port, "127.0.0.1").resume();
  await once(dial().end(connectPacket("gone")), "finish");
  await once(dial().end(Buffer.concat([connectPacket("busy"), publishPacket("b", "x", 1)])), "finish");
  await new Promise((written) => dial().write(connectPacket("here"), written));
  await until(() => sockets.open === 3);
  clock.advance(1_000);
  isBusy = false;
  await until(() => sockets.open === 0);
  expect(entered.sort()).toEqual(["busy", "here"]);
});

it("a load balancer's health check that closes while queued never reaches the MQTT server", async () => {
  const { clock, sockets, server, publish, clients } = await crowdedServer({
    proxyProtocolFrom: ["127.0.0.1"],
  });
  const check = connect(server.port, "127.0.0.1").end("PROXY UNKNOWN\r\n").resume();
  await once(check, "finish");
  await once(check, "close");
  await publish();
  clock.advance(1_000);
  await until(() => sockets.open === 5);
  expect(server.metrics.of("connections")).toBe(5);
  await Promise.all(clients.map((client) => client.leave()));
  await server.close();
});

it("connections that end at once are closed over several event loop turns, so that heartbeats continue", async () => {
  const clock = new ManualClock();
  const server = await autoClose(startMqtt({ clock }));
  const streams = Array.from({ length: 20 }, () => new PassThrough());
  const ends = streams.map((stream) =>
    vi.spyOn(stream, "end").mockImplementation(() => {
      clock.spend(1);
      return stream;
    }),
  );
  const closed = () => ends.filter(({ mock }) => mock.calls.length > 0).length;
  for (const stream of streams) server.mqttServer.attach(stream, "192.0.2.1:1");
  for (const stream of streams) stream.destroy();
  await nextTurn();
  expect(closed()).toBe(5);
  for (let turns = 0; turns < 60; turns += 1) clock.turn();
  expect(closed()).toBe(20);
});
