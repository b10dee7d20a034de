/**
 * Devices with kept sessions, each subscribed to `dev/ID/#`: made, and later all back at once.
 *
 *   make {host, port, count} -> {seconds}
 *   publish {host, port, count, messages} -> {seconds}
 *   back {host, port, count, messages, openMax} -> ReturnReport
 */
import { connect, type OnReadOpts, type Socket } from "node:net";
import { inParallel } from "../lib/drain-socket.js";
import { serveCommands } from "../lib/loader.js";
import { MqttPublisher } from "../lib/mqtt-connection.js";
import {
  CONNACK,
  connectPacket,
  disconnectPacket,
  PacketReader,
  PUBLISH,
  pubackPacket,
  readPublish,
  SUBACK,
  subscribePacket,
} from "../lib/mqtt-packets.js";
import type { Address } from "../lib/server.js";

export interface FleetArgs extends Address {
  readonly count: number;
}

export interface PublishArgs extends FleetArgs {
  /** To each device, one after the other to all: those of one device lie far apart in the store. */
  readonly messages: number;
}

export interface ReturnArgs extends PublishArgs {
  /** Connections at a time; beyond that a device that has everything makes room for the next. */
  readonly openMax: number;
}

export interface ReturnReport {
  /** From the first CONNECT until the last device has all its messages. */
  readonly seconds: number;
  /** Until half of them had. */
  readonly halfSeconds: number;
  /** Messages that came once more than they should. */
  readonly repeated: number;
  /** Connections that ended before their device had everything. */
  readonly retries: number;
}

/** Sessions that are being made at the same time. */
const WIDTH = 300;
/** One address has not enough ports for so many connections in so short a time. */
const LOCAL_ADDRESSES = 100;
/** Publishes that wait for their acknowledgement. */
const WINDOW = 1_000;
/** Connections that are not up yet: CONNECT follows at once, and no device waits for another's CONNACK. */
const DIALLING_MAX = 500;
const RETRY_MS = 1_000;
const PAYLOAD_BYTES = 100;
const TOPICS = ["command", "settings"] as const;

const clientIdOf = (device: number): string => `device-${device}`;
const topicOf = (device: number, message: number): string =>
  `dev/${device}/${TOPICS[message % TOPICS.length]}`;

const sharedBuffer = Buffer.allocUnsafeSlow(1024 * 1024);

function dial(
  { host, port }: Address,
  device: number,
  onPacket: (firstByte: number, body: Buffer) => void,
  onChunkEnd: () => void = () => undefined,
): Socket {
  const reader = new PacketReader(onPacket);
  const onread: OnReadOpts = {
    buffer: sharedBuffer,
    callback: (length) => {
      reader.feed(sharedBuffer.subarray(0, length));
      onChunkEnd();
      return true;
    },
  };
  const localAddress = `127.0.1.${1 + (device % LOCAL_ADDRESSES)}`;
  const socket = connect({ host, port, localAddress, noDelay: true, onread });
  socket.once("connect", () => socket.write(connectPacket(clientIdOf(device), false)));
  return socket;
}

/** Makes the session and leaves. */
function enrol(address: Address, device: number): Promise<void> {
  return new Promise((resolve, reject) => {
    let isDone = false;
    const socket = dial(address, device, (firstByte) => {
      if (firstByte >> 4 === CONNACK) socket.write(subscribePacket(`dev/${device}/#`, 1));
      if (firstByte >> 4 !== SUBACK) return;
      isDone = true;
      socket.end(disconnectPacket);
    });
    socket.once("error", reject);
    socket.once("close", () => (isDone ? resolve() : reject(new Error(`${clientIdOf(device)}: closed`))));
  });
}

async function publish({ count, messages, ...address }: PublishArgs): Promise<void> {
  const total = count * messages;
  let sent = 0;
  let acknowledged = 0;
  const padding = ".".repeat(PAYLOAD_BYTES);
  await new Promise<void>((resolve, reject) => {
    const refill = (publisher: MqttPublisher): void => {
      for (; sent < total && sent - acknowledged < WINDOW; sent += 1) {
        const device = sent % count;
        const message = Math.floor(sent / count);
        const payload = `${device} ${message} ${padding}`.slice(0, PAYLOAD_BYTES);
        publisher.publish(topicOf(device, message), payload, 1 + (sent % WINDOW));
      }
    };
    const onAck = (): void => {
      acknowledged += 1;
      if (acknowledged === total) resolve();
      else if (sent - acknowledged <= WINDOW / 2) void opened.then(refill);
    };
    const onClose = (): void => reject(new Error("the publisher was closed"));
    const opened = MqttPublisher.open(address, "publisher", { onAck, onClose });
    opened.then(refill, reject);
  });
}

/** The devices that are on their way back. */
class Return {
  readonly #args: ReturnArgs;
  readonly #startedAt = performance.now();
  readonly #finish: (report: ReturnReport) => void;
  readonly #fail: (error: Error) => void;
  #begun = 0;
  #open = 0;
  #dialling = 0;
  #retries = 0;
  #served = 0;
  #repeated = 0;
  #halfSeconds = 0;

  constructor(args: ReturnArgs, finish: (report: ReturnReport) => void, fail: (error: Error) => void) {
    this.#args = args;
    this.#finish = finish;
    this.#fail = fail;
    this.#beginOthers();
  }

  #beginOthers(): void {
    const { count, openMax } = this.#args;
    for (; this.#begun < count && this.#open < openMax && this.#dialling < DIALLING_MAX; this.#begun += 1) {
      this.#connect(this.#begun, new Set());
    }
  }

  /** `got` has the numbers of the messages that the device has; one that is turned away comes again. */
  #connect(device: number, got: Set<number>): void {
    this.#open += 1;
    this.#dialling += 1;
    const acknowledgements: Buffer[] = [];
    const onPacket = (firstByte: number, body: Buffer): void => {
      const isOpen = firstByte >> 4 === CONNACK && body[1] === 0;
      if (isOpen && body[0] !== 1) this.#fail(new Error(`${device} has lost its session`));
      if (firstByte >> 4 !== PUBLISH) return;
      const { payloadAt, packetId } = readPublish(firstByte, body);
      const [owner, message = -1] = body.toString("latin1", payloadAt).split(" ").map(Number);
      if (owner !== device) this.#fail(new Error(`${device} got a message of ${owner}`));
      if (got.has(message)) this.#repeated += 1;
      got.add(message);
      acknowledgements.push(pubackPacket(packetId));
    };
    const socket = dial(this.#args, device, onPacket, () => {
      if (acknowledgements.length === 0) return;
      socket.write(Buffer.concat(acknowledgements.splice(0)));
      if (got.size === this.#args.messages) this.#has(socket);
    });
    let isDialling = true;
    const dialled = (): void => {
      if (isDialling) this.#dialling -= 1;
      isDialling = false;
      this.#beginOthers();
    };
    socket.once("connect", dialled);
    // What became of it is told by "close".
    socket.on("error", () => undefined);
    socket.once("close", () => {
      this.#open -= 1;
      dialled();
      if (got.size < this.#args.messages) {
        this.#retries += 1;
        setTimeout(() => this.#connect(device, got), RETRY_MS);
      }
    });
  }

  /** A device has all that it waited for: it stays, unless another needs its place. */
  #has(socket: Socket): void {
    const { count, openMax } = this.#args;
    const seconds = (performance.now() - this.#startedAt) / 1000;
    this.#served += 1;
    if (this.#served === Math.ceil(count / 2)) this.#halfSeconds = seconds;
    const [halfSeconds, repeated, retries] = [this.#halfSeconds, this.#repeated, this.#retries];
    if (this.#served === count) this.#finish({ seconds, halfSeconds, repeated, retries });
    else if (this.#served <= count - openMax) socket.end(disconnectPacket);
  }
}

async function timed(task: Promise<unknown>): Promise<{ readonly seconds: number }> {
  const startedAt = performance.now();
  await task;
  return { seconds: (performance.now() - startedAt) / 1000 };
}

serveCommands({
  make: ({ count, ...address }: FleetArgs) =>
    timed(inParallel(count, WIDTH, (device) => enrol(address, device))),
  publish: (args: PublishArgs) => timed(publish(args)),
  back: (args: ReturnArgs) =>
    new Promise<ReturnReport>((resolve, reject) => {
      new Return(args, resolve, reject);
    }),
});
