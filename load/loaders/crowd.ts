/**
 * Many connections that are opened as fast as this process can, without waiting for answers. It dials `burst` of them in a turn of its
 * event loop: in a turn of thousands it would itself miss the deadline of their handshakes, unlike devices with a processor each.
 *
 *   silent {host, port, caFile, count, burst, waitMs} -> SilentReport    send nothing; with `caFile`, nothing after the handshake
 *   connect {host, port, caFile, count, burst, resume} -> CrowdReport    until every device has its CONNACK
 *   drop                                                      closes all; the devices keep their TLS sessions
 */
import type { Socket } from "node:net";
import { setImmediate as nextTurn } from "node:timers/promises";
import { TLSSocket } from "node:tls";
import { serveCommands } from "../lib/loader.js";
import { CONNACK, connectPacket, PacketReader } from "../lib/mqtt-packets.js";
import type { Address } from "../lib/server.js";
import { delay } from "../lib/support.js";
import { dial, openEvent } from "../lib/tls.js";

interface Crowd extends Address {
  readonly count: number;
  readonly burst: number;
}

export interface SilentArgs extends Crowd {
  /** Counted for each connection from the moment it is open. */
  readonly waitMs: number;
}

export interface SilentReport {
  readonly opened: number;
  /** Connections that the node had not closed after `waitMs`. */
  readonly left: number;
  readonly longestMs: number;
}

export interface CrowdArgs extends Crowd {
  readonly resume: boolean;
}

export interface CrowdReport {
  readonly connected: number;
  readonly resumed: number;
  readonly retries: number;
  /** The most devices that had dialled and had no CONNACK yet. */
  readonly waitingMax: number;
  readonly seconds: number;
}

/** The default of MQTT.js, and the first pause of Paho. */
const RETRY_MS = 1_000;
const GIVE_UP_MS = 140_000;

const sockets = new Set<Socket>();
/** The latest TLS session, by device. */
const sessions: Buffer[] = [];

function open(address: Address, session?: Buffer): Socket {
  const socket = dial(address, { session });
  sockets.add(socket);
  // Every error is followed by "close", which the callers count.
  return socket.on("error", () => undefined).once("close", () => sockets.delete(socket));
}

async function inBursts<Result>(
  { count, burst }: Crowd,
  begin: (at: number) => Promise<Result>,
): Promise<Result[]> {
  const begun: Promise<Result>[] = [];
  while (begun.length < count) {
    begun.push(begin(begun.length));
    if (begun.length % burst === 0) await nextTurn();
  }
  return Promise.all(begun);
}

/** Milliseconds until the node closed the connection: Infinity when it did not, null when the connection never opened. */
function lifetime(args: SilentArgs): Promise<number | null> {
  return new Promise((resolve) => {
    let openedAt: number | undefined;
    const socket = open(args).resume();
    socket.once(openEvent(args), () => {
      openedAt = performance.now();
      // Timers run before I/O: a close that waited while this process had no core is read first.
      setTimeout(() => setImmediate(resolve, Number.POSITIVE_INFINITY), args.waitMs);
    });
    for (const event of ["end", "error", "close"]) {
      socket.once(event, () => resolve(openedAt === undefined ? null : performance.now() - openedAt));
    }
  });
}

async function silent(args: SilentArgs): Promise<SilentReport> {
  const all = await inBursts(args, () => lifetime(args));
  const opened = all.filter((ms) => ms !== null);
  const left = opened.filter((ms) => !Number.isFinite(ms)).length;
  return { opened: opened.length, left, longestMs: Math.max(0, ...opened.filter(Number.isFinite)) };
}

/** Null when the connection was refused or closed before its CONNACK. */
function attempt(args: CrowdArgs, device: number): Promise<Socket | null> {
  return new Promise((resolve) => {
    const socket = open(args, args.resume ? sessions[device] : undefined);
    const reader = new PacketReader((firstByte, body) => {
      if (firstByte >> 4 === CONNACK && body[1] === 0) resolve(socket);
      else socket.destroy();
    });
    socket.on("session", (session: Buffer) => {
      sessions[device] = session;
    });
    socket.on("data", (bytes) => reader.feed(bytes));
    socket.once("close", () => resolve(null));
    socket.once(openEvent(args), () => socket.write(connectPacket(`device-${device}`)));
  });
}

async function connect(args: CrowdArgs): Promise<CrowdReport> {
  const startedAt = performance.now();
  let [connected, resumed, retries, waitingMax, over] = [0, 0, 0, 0, false];
  const devices = inBursts(args, async (device) => {
    waitingMax = Math.max(waitingMax, device + 1 - connected);
    while (!over) {
      const socket = await attempt(args, device);
      if (socket !== null) {
        connected += 1;
        if (socket instanceof TLSSocket && socket.isSessionReused()) resumed += 1;
        return;
      }
      retries += 1;
      await delay(RETRY_MS);
    }
  });
  await Promise.race([devices, delay(GIVE_UP_MS)]);
  over = true;
  return { connected, resumed, retries, waitingMax, seconds: (performance.now() - startedAt) / 1000 };
}

function drop(): void {
  for (const socket of sockets) socket.destroy();
}

serveCommands({ silent, connect, drop });
