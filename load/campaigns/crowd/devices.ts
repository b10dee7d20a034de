/**
 * A load generator that runs many MQTT devices in one process. Each device has a persistent session, subscribes to its
 * own topic, and publishes to that topic at QoS 1. All devices connect at once. A device reconnects as soon as it loses
 * its connection, and pauses only after a failed attempt. The process takes these commands:
 *
 *   start {count, perSecond}
 *   aim {host, port, caFile}             sets the address that the devices connect to from now on
 *   enter -> FleetReport                 waits until every device has connected and received a message; reports since the last `aim`
 *   silent SilentArgs -> SilentReport    opens connections that send nothing, or with `caFile` only the TLS handshake
 *   streams {host, port, count}          opens event streams, each on its own topic
 */
import { connect, type Socket } from "node:net";
import { serveCommands } from "../../lib/loader.ts";
import {
  CONNACK,
  connectPacket,
  PacketReader,
  PUBLISH,
  pubackPacket,
  publishPacket,
  readPublish,
  SUBACK,
  subscribePacket,
} from "../../lib/mqtt-packets.ts";
import type { Address } from "../../lib/server.ts";
import { openSse } from "../../lib/sse-stream.ts";
import { inParallel, waitUntil } from "../../lib/support.ts";
import { dial, openEvent } from "../../lib/tls.ts";

export interface FleetReport {
  /** The number of devices that are connected and subscribed at the target node. */
  readonly entered: number;
  readonly lastInMs: number;
  /** The number of devices that resumed an existing session. */
  readonly resumed: number;
  /** The number of devices that have received one of their own messages, sent over their current connection. */
  readonly served: number;
  /** The number of connections to the target node that failed or ended, by cause. */
  readonly broken: Readonly<Record<string, number>>;
}

export interface SilentArgs extends Address {
  readonly count: number;
  /** How long each connection waits to be closed, counted from the moment that it opens. */
  readonly waitMs: number;
}

export interface SilentReport {
  /** The number of connections that opened, and that the node closed within `waitMs`. */
  readonly closed: number;
}

/** The pause before a device reconnects. MQTT.js and Paho use the same pause by default. */
const RETRY_MS = 1_000;
const GIVE_UP_MS = 120_000;
/** The limit on new connections in one event loop turn. With thousands at once, this process would miss its own handshake deadlines. */
const DIALS_PER_TURN = 50;
const PUBLISH_PERIOD_MS = 10;

const newTally = () => ({
  entered: 0,
  lastInMs: 0,
  resumed: 0,
  served: 0,
  broken: {} as Record<string, number>,
});

let target: Address = { host: "", port: 0 };
let aimedAtMs = 0;
let tally = newTally();
let devices: Device[] = [];
let toDial: Device[] = [];

class Device {
  readonly #nth: number;
  readonly #name: string;
  #socket: Socket | null = null;
  /** The number of the current connection. It is the payload of each message, which distinguishes new messages from a backlog. */
  #connections = 0;
  #packetId = 0;

  constructor(nth: number) {
    this.#nth = nth;
    this.#name = `device-${nth}`;
  }

  dial(): void {
    const [address, counts] = [target, tally];
    const socket = address.caFile === undefined ? dialPlain(address, this.#nth) : dial(address);
    this.#connections += 1;
    let isServed = false;
    let cause = "closed by the node";
    const enter = (): void => {
      this.#socket = socket;
      counts.entered += 1;
      counts.lastInMs = performance.now() - aimedAtMs;
    };
    const reader = new PacketReader((firstByte, body) => {
      const type = firstByte >> 4;
      if (type === PUBLISH) {
        const { packetId, payloadAt } = readPublish(firstByte, body);
        socket.write(pubackPacket(packetId));
        if (isServed || Number(body.toString("latin1", payloadAt)) !== this.#connections) return;
        isServed = true;
        counts.served += 1;
      } else if (type === SUBACK) enter();
      else if (type !== CONNACK) return;
      else if (body[1] !== 0) cause = `CONNACK ${body[1]}`;
      else if (body[0] === 0) socket.write(subscribePacket(`fleet/${this.#name}/#`, 1));
      else {
        counts.resumed += 1;
        enter();
      }
    });
    socket.once(openEvent(address), () => socket.write(connectPacket(this.#name, false)));
    socket.on("data", (bytes: Buffer) => reader.feed(bytes));
    socket.on("error", (error: NodeJS.ErrnoException) => {
      cause = `${error.syscall ?? "TLS"} ${error.code}`;
    });
    socket.once("close", () => {
      counts.broken[cause] = (counts.broken[cause] ?? 0) + 1;
      if (this.#socket === null) setTimeout(dialSoon, RETRY_MS, this);
      else {
        counts.entered -= 1;
        dialSoon(this);
      }
      this.#socket = null;
    });
  }

  publish(): void {
    this.#packetId = (this.#packetId % 0xffff) + 1;
    const payload = Buffer.from(String(this.#connections).padStart(64));
    this.#socket?.write(publishPacket(`fleet/${this.#name}/state`, payload, this.#packetId));
  }
}

/** Connects from one of several loopback addresses, because Linux is slow to find a free port once an address has 14,000 connections. */
function dialPlain({ host, port }: Address, nth: number): Socket {
  const source = process.platform === "linux" ? { localAddress: `127.0.0.${2 + (nth % 16)}` } : {};
  return connect({ host, port, noDelay: true, ...source });
}

function dialSoon(device: Device): void {
  if (toDial.push(device) === 1) setImmediate(dialSome);
}

function dialSome(): void {
  for (const device of toDial.slice(0, DIALS_PER_TURN)) device.dial();
  toDial = toDial.slice(DIALS_PER_TURN);
  if (toDial.length > 0) setImmediate(dialSome);
}

/** Makes the devices publish in turn, on a fixed schedule that does not wait for responses. A disconnected device misses its turn. */
function start({ count, perSecond }: { count: number; perSecond: number }): void {
  devices = Array.from({ length: count }, (_, nth) => new Device(nth));
  for (const device of devices) dialSoon(device);
  const startedAtMs = performance.now();
  let turns = 0;
  setInterval(() => {
    const due = ((performance.now() - startedAtMs) * perSecond) / 1_000;
    for (; turns < due; turns += 1) devices[turns % count]?.publish();
  }, PUBLISH_PERIOD_MS);
}

function aim(address: Address): void {
  [target, aimedAtMs, tally] = [address, performance.now(), newTally()];
}

async function enter(): Promise<FleetReport> {
  await waitUntil(() => tally.entered === devices.length && tally.served >= devices.length, GIVE_UP_MS);
  return tally;
}

function isClosedInTime(args: SilentArgs, onOpen: () => void): Promise<boolean> {
  return new Promise((resolve) => {
    let isOpen = false;
    const socket = dial(args).resume();
    socket.once(openEvent(args), () => {
      isOpen = true;
      onOpen();
      // Timers run before I/O, so wait one more turn. A close that arrived while this process was busy is then seen before the timeout.
      setTimeout(() => setImmediate(resolve, false), args.waitMs);
    });
    for (const event of ["end", "error", "close"])
      socket.on(event, () => {
        onOpen();
        resolve(isOpen);
      });
  });
}

async function silent(args: SilentArgs): Promise<SilentReport> {
  const outcomes: Promise<boolean>[] = [];
  const open = (): Promise<void> => new Promise((opened) => void outcomes.push(isClosedInTime(args, opened)));
  await inParallel(args.count, DIALS_PER_TURN, open);
  return { closed: (await Promise.all(outcomes)).filter(Boolean).length };
}

function openStreams({ count, ...address }: Address & { count: number }): Promise<void> {
  const handlers = { onEvent: () => undefined, onClose: () => undefined };
  return inParallel(count, DIALS_PER_TURN, async (nth) => {
    await openSse(address, `/stream?topic=browser/${nth}`, null, handlers);
  });
}

serveCommands({ start, aim, enter, silent, streams: openStreams });
