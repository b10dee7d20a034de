/** Tests what happens to a socket before it reaches a protocol server (PROXY header, TLS handshake), with a manual clock. */

import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { setImmediate as nextTurn } from "node:timers/promises";
import { connect as connectTls } from "node:tls";
import * as fc from "fast-check";
import { expect, onTestFinished, test, vi } from "vitest";
import { RateLimitedLog } from "../../../common/rate-limited-log.ts";
import { limits } from "../../../src/base/limits/limits.ts";
import { inNetworks } from "../../../src/config/networks.ts";
import {
  ConnectionRateLimiter,
  createConnectionRateLimiters,
} from "../../../src/protocols/listen/admission.ts";
import { Ports } from "../../../src/protocols/listen/ports.ts";
import { readProxyHeader } from "../../../src/protocols/listen/proxy-header.ts";
import { HandshakeQueue, TlsService } from "../../../src/protocols/listen/tls-service.ts";
import { SocketBudget } from "../../../src/protocols/socket-budget.ts";
import { pairOf } from "../../../src/services/security/certificate-files.ts";
import { ClientChains } from "../../../src/services/security/client-chains.ts";
import { eventually } from "../../support/eventually.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { middle, root, server } from "./certificates.ts";
import { type Line, loggerInto } from "./support.ts";

const v2 = (hex: string): Buffer => Buffer.from(`0d0a0d0a000d0a515549540a${hex.replaceAll(" ", "")}`, "hex");
const IPV6 = "20010db8000000000000000000000007";
const WITH_TLV = v2("21 11 0011 c0000207 c0000201 0009 075b ea0002abcd");
const host = "127.0.0.1";

test.each<[string, string | Buffer, string | null]>([
  ["v1", "PROXY TCP4 192.0.2.7 192.0.2.1 9 1883\r\n", "192.0.2.7"],
  ["v1, IPv6", "PROXY TCP6 2001:DB8:0::7 ::1 9 1883\r\n", "2001:db8::7"],
  ["v1, UNKNOWN", "PROXY UNKNOWN\r\n", null],
  ["v2 with a TLV", WITH_TLV, "192.0.2.7"],
  ["v2, IPv6", v2(`21 21 0024 ${IPV6} ${IPV6} 0009 075b`), "2001:db8::7"],
  ["v2, LOCAL", v2("20 11 000c c0000207 c0000201 0009 075b"), null],
  ["v2, unspecified", v2("21 00 0000"), null],
])(
  "a PROXY header is parsed, is incomplete when truncated, and is read safely when damaged: %s",
  async (_name, header, address) => {
    const bytes = Buffer.concat([Buffer.from(header), Buffer.from("rest\r\n")]);
    const { length } = header;
    expect(readProxyHeader(bytes)).toEqual({ length, source: address && { address, port: 9 } });
    for (let end = 0; end < length; end += 1)
      expect(readProxyHeader(bytes.subarray(0, end))).toBe("incomplete");
    const staysInside = (at: number, byte: number): boolean => {
      const read = readProxyHeader(Buffer.from(bytes).fill(byte, at, at + 1));
      return typeof read === "string" || read.length <= bytes.length;
    };
    await fc.assert(fc.property(fc.nat(length), fc.nat(255), staysInside));
  },
);

test.each([
  "PROXY TCP4 a b 1 2\r\n",
  "PROXY TCP4 ::1 ::1 70000 2\r\n",
  "PROXY ".repeat(20),
  v2("31 11 0000"),
  v2("21 11 0001 00"),
])("malformed PROXY header %# is rejected", (header) => {
  expect(readProxyHeader(Buffer.from(header))).toBe("malformed");
});

test("a network range matches its addresses, also in IPv4-mapped IPv6 form", () => {
  const addresses = ["10.0.0.9", "::ffff:10.0.0.9", "fd00::1", "10.0.1.9", "::1", ""];
  expect(addresses.filter(inNetworks(["10.0.0.0/24", "fd00::/8"]))).toEqual(addresses.slice(0, 3));
});

test("queued TLS handshakes are spread over event loop turns, and MQTT and HTTP take turns", async () => {
  const clock = new ManualClock();
  const queue = new HandshakeQueue(clock);
  const begun: string[] = [];
  for (const lane of [...Array<string>(100).fill("MQTT"), "HTTP"])
    queue.add(lane, () => {
      begun.push(lane);
      clock.spend(1);
    });
  for (let turns = 1; turns <= 10; turns += 1) {
    clock.turn();
    await nextTurn();
    expect(begun).toHaveLength(turns);
  }
  expect(begun[1]).toBe("HTTP");
});

async function openPorts(socketsMax = 2, perSecond = 0) {
  const clock = new ManualClock();
  const [lines, refused, accepted]: [Line[], string[], Socket[]] = [[], [], []];
  const file = { place: "", bytes: Buffer.from(server.cert + middle.cert + server.key) };
  const pair = pairOf(file, file);
  const shared = { clock, logger: loggerInto(lines), tlsCert: "", tlsKey: null, tlsClientCa: null };
  const service = new TlsService(
    {
      pair: () => pair,
      material: () => ({ ...pair, ca: [] }),
      watch: () => vi.fn(),
      reload: vi.fn(),
      clientChains: new ClientChains(),
    },
    shared,
  );
  const sockets = new SocketBudget(socketsMax);
  const log = new RateLimitedLog(shared.logger, clock);
  const ports = new Ports({
    ...shared,
    ...(perSecond > 0 && { admissions: createConnectionRateLimiters({ clock, log, perSecond }) }),
    name: "MQTT",
    host,
    sockets,
    socketsMax: 99,
    plainResponse: "",
    tls: { service, port: 0 },
    proxyProtocolFrom: [host],
    metrics: { refused: (code) => refused.push(code) },
    accept: (socket) => accepted.push(socket),
  });
  const plain = await ports.open(0);
  onTestFinished(async () => {
    for (const socket of accepted) socket.destroy();
    await ports.close();
  });
  const dial = (port = ports.secure?.port ?? 0): Socket =>
    connect({ host, port, noDelay: true }).on("error", vi.fn());
  return { clock, lines, refused, accepted, service, sockets, plain, dial };
}

test("sockets that send nothing count towards the socket limit, and are closed after five seconds without a handshake", async () => {
  const { clock, lines, refused, service, sockets, dial } = await openPorts();
  const handshake = vi.spyOn(service, "handshake");
  const release = vi.spyOn(sockets, "release");
  const closed = [dial(), dial(), dial()].map((socket) => once(socket, "close"));
  await Promise.race(closed);
  clock.advance(4_999);
  expect(refused).toEqual(["too_many_connections"]);
  clock.advance(1);
  await Promise.all(closed);
  expect(refused.slice(1)).toEqual(["tls_timeout", "tls_timeout"]);
  expect(lines).toMatchObject([
    { code: "too_many_connections", address: host },
    { code: "tls_timeout", address: host },
  ]);
  expect(handshake).not.toHaveBeenCalled();
  await eventually(() => expect(release).toHaveBeenCalledTimes(2));
});

test("a TLS handshake does not time out while the connection rate limit delays it, and an abandoned one does not count", async () => {
  // The rate limit admits one connection every six seconds.
  const { clock, refused, service, dial } = await openPorts(99, 1 / 6);
  const queued = vi.spyOn(service.queue, "add").mockReturnValue(vi.fn());
  const hello = async (): Promise<Socket> => {
    const socket = dial();
    connectTls({ socket, host, ca: root.cert }).on("error", vi.fn());
    await eventually(() => expect(heard).toHaveBeenCalled());
    heard.mockClear();
    return socket;
  };
  const heard = vi.spyOn(ConnectionRateLimiter.prototype, "add");
  onTestFinished(() => heard.mockRestore());
  await hello();
  (await hello()).destroy();
  await eventually(() => expect(refused).toEqual(["tls_abandoned"]));
  await hello();
  clock.advance(5_900);
  expect(queued).toHaveBeenCalledTimes(1);
  clock.advance(200);
  expect(queued).toHaveBeenCalledTimes(2);
  clock.advance(10_000);
  expect([queued.mock.calls.length, refused]).toEqual([2, ["tls_abandoned"]]);
});

test("many clients that are silent after their handshake are closed, and one that has sent data stays", async () => {
  const { clock, accepted, dial } = await openPorts(99);
  const count = limits.tlsSilentMax + 2;
  const clients = Array.from({ length: count }, () =>
    connectTls({ socket: dial(), host, ca: root.cert }).on("error", vi.fn()),
  );
  clients[0]?.write("x");
  await eventually(() => {
    clock.turn();
    expect(accepted).toHaveLength(count);
    expect(accepted.filter(({ bytesRead }) => bytesRead > 0)).toHaveLength(1);
  });
  clock.advance(5_000);
  expect(accepted.filter(({ destroyed }) => !destroyed).map(({ bytesRead }) => bytesRead)).toEqual([1]);
});

test("time in the handshake queue does not count towards the timeout, and a client that leaves costs no handshake", async () => {
  const { clock, refused, accepted, service, dial } = await openPorts();
  const [add, handshake] = [vi.spyOn(service.queue, "add"), vi.spyOn(service, "handshake")];
  const [leaving] = [dial(), dial()].map((socket) =>
    connectTls({ socket, host, ca: root.cert }).on("error", vi.fn()),
  );
  await eventually(() => expect(add).toHaveBeenCalledTimes(2));
  leaving?.destroy();
  await eventually(() => expect(refused).toEqual(["tls_abandoned"]));
  clock.spend(60_000);
  clock.advance(4_999);
  await eventually(() => expect(accepted).toHaveLength(1));
  clock.advance(60_000);
  expect(accepted[0]?.destroyed).toBe(false);
  expect(handshake).toHaveBeenCalledOnce();
});

test("a handshake that stalls after its first record times out", async () => {
  const { clock, refused, service, dial } = await openPorts();
  const add = vi.spyOn(service.queue, "add");
  const socket = dial();
  socket.write(Buffer.from("160301000401000100", "hex"));
  await eventually(() => expect(add).toHaveBeenCalled());
  clock.turn();
  await Promise.resolve();
  clock.advance(5_000);
  await once(socket, "close");
  expect(refused).toEqual(["tls_timeout"]);
});

test("a PROXY header may come byte by byte", async () => {
  const { accepted, plain, dial } = await openPorts();
  const socket = dial(plain.port);
  await once(socket, "connect");
  for (const byte of WITH_TLV) await nextTurn(socket.write(Buffer.of(byte)));
  await eventually(() => expect(accepted[0]?.remoteAddress).toBe("192.0.2.7"));
});
