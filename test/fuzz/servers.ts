/**
 * The production protocol servers over a `FakeBroker`, with in-memory sockets. A fuzz input is what a client sends. The responses
 * are recorded, and no connection may remain after the client disconnects.
 */
import type { Server } from "node:http";
import { Duplex } from "node:stream";
import { type Clock, systemClock } from "../../src/base/runtime/clock.ts";
import { HttpListener } from "../../src/protocols/http/server/listener.ts";
import type { HttpServerOptions } from "../../src/protocols/http/server/server.ts";
import type { MqttServer } from "../../src/protocols/mqtt/server.ts";
import { NO_PROPERTIES } from "../../src/state-machine/command.ts";
import type { OutgoingMessage } from "../../src/state-machine/message.ts";
import { createSimEdge } from "../sim/nodes/sim-edge.ts";
import { type HttpHost, HttpTestBroker, startHttpHost } from "../support/http-host.ts";
import { seededRandom } from "../support/seeded-random.ts";
import { must } from "./target.ts";

/** The number of inputs after which a node is replaced, so that accumulated sessions and topics do not slow later inputs. */
const INPUTS_PER_NODE = { mqtt: 100, http: 500 } as const;
const TURNS_MAX = 2_000;
/** The event loop turns that a delivery takes: commit, apply, flush and write. */
const DELIVERY_TURNS = 4;

/** Timers up to this long fire at the end of the event loop turn, so that the fuzzer need not wait. Longer ones run in real time. */
const SHORT_MS = 250;

const QUICK_CLOCK: Clock = {
  ...systemClock,
  after: (delayMs, task) => (delayMs <= SHORT_MS ? systemClock.soon(task) : systemClock.after(delayMs, task)),
};

/** The server's end of an in-memory connection, with the socket methods that the servers use. */
export class FuzzSocket extends Duplex {
  readonly remoteAddress = "127.0.0.1";
  readonly remotePort = 1;
  readonly #received: Buffer[] = [];

  constructor() {
    super({ emitClose: true, autoDestroy: true, allowHalfOpen: true });
  }

  /** The bytes that the server has sent to the client. */
  get received(): Buffer {
    return Buffer.concat(this.#received);
  }

  setTimeout(): this {
    return this;
  }

  setNoDelay(): this {
    return this;
  }

  setKeepAlive(): this {
    return this;
  }

  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }

  destroySoon(): void {
    if (this.writable) this.end(() => this.destroy());
    else this.destroy();
  }

  resetAndDestroy(): this {
    return this.destroy();
  }

  override _read(): void {}

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: (error?: Error | null) => void): void {
    this.#received.push(Buffer.from(chunk));
    done();
  }
}

export function turnOfLoop(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** Sends the client's bytes in chunks, and then waits some turns for the response. */
export async function say(
  socket: FuzzSocket,
  bytes: Buffer,
  pieceBytes: number,
  turns: number,
): Promise<void> {
  for (let at = 0; at < bytes.length && !socket.destroyed; at += pieceBytes) {
    socket.push(bytes.subarray(at, at + pieceBytes));
    if (at + pieceBytes < bytes.length) await turnOfLoop();
  }
  for (let turn = 0; turn < turns && !socket.destroyed; turn += 1) await turnOfLoop();
}

/** Publishes as another client: to "a" at QoS 2, and a retained message to "a/b" at QoS 1. */
export async function publishToAll({ broker }: FuzzNode): Promise<void> {
  const message = (qos: 1 | 2, retain: boolean): OutgoingMessage => ({
    payload: Buffer.from("from others"),
    contentType: retain ? "text/plain" : "",
    qos,
    retain,
    expiresAtMs: 0,
    properties: NO_PROPERTIES,
  });
  for (const [topic, qos] of [
    ["a", 2],
    ["a/b", 1],
  ] as const) {
    const messages = [message(qos, qos === 1)];
    broker.submit(
      {
        kind: "publish",
        topic,
        messages,
        autoCreate: true,
        idempotency: null,
        sessionNumber: 0,
        receipt: null,
      },
      () => undefined,
    );
  }
  for (let turn = 0; turn < DELIVERY_TURNS; turn += 1) await turnOfLoop();
}

/** Disconnects the client, and waits for the socket to close. */
export async function leave(socket: FuzzSocket): Promise<void> {
  const closed = new Promise<void>((resolve) => {
    if (socket.closed) resolve();
    else socket.once("close", () => resolve());
  });
  socket.destroy();
  await closed;
}

export interface FuzzNode {
  readonly broker: HttpTestBroker;
  readonly mqtt: MqttServer;
  /** The HTTP server, or `null` if the target needs only MQTT. */
  readonly host: HttpHost | null;
  /** The errors that were logged. No client input may cause one. */
  readonly errors: string[];
  /** Opens a connection to the HTTP server if there is one, and otherwise to the MQTT server. */
  connect(): FuzzSocket;
  close(): Promise<void>;
}

/** Starts the HTTP server without binding a port, and returns it together with the underlying Node server. */
async function startedWithoutPort(
  overrides: Partial<HttpServerOptions>,
  broker: HttpTestBroker,
): Promise<{ readonly host: HttpHost; readonly server: Server }> {
  const { open } = HttpListener.prototype;
  let server: Server | null = null;
  HttpListener.prototype.open = async function openNoPort(this: HttpListener): Promise<string> {
    server = this.server;
    server.emit("listening");
    return "127.0.0.1:1";
  };
  try {
    const host = await startHttpHost({ ...overrides, port: 1 }, broker);
    must(server !== null, "the edge did not listen");
    return { host, server };
  } finally {
    HttpListener.prototype.open = open;
  }
}

/** Starts a node for fuzzing. The HTTP server is optional, because starting it costs as much as a hundred inputs. */
async function startFuzzNode(hasHttp: boolean): Promise<FuzzNode> {
  const broker = new HttpTestBroker(QUICK_CLOCK);
  const errors: string[] = [];
  const onError = (text: string): void => void errors.push(text);
  const mqtt = createSimEdge({ broker, clock: QUICK_CLOCK, random: seededRandom(5), onError });
  await mqtt.start();
  await broker.perform({ kind: "genesis", streamTag: "test" });
  await broker.perform({ kind: "node-up", mqtt: "" });
  const serveMqtt = (stream: Duplex, address: string): void => mqtt.attach(stream, address);
  const http = hasHttp ? await startedWithoutPort({ serveMqtt, clock: QUICK_CLOCK }, broker) : null;
  return {
    broker,
    mqtt,
    host: http?.host ?? null,
    errors,
    connect: () => {
      const socket = new FuzzSocket();
      if (http === null) serveMqtt(socket, "127.0.0.1:1");
      else http.server.emit("connection", socket);
      return socket;
    },
    close: async () => {
      await Promise.all([http?.host.close(), mqtt.stop()]);
    },
  };
}

/** Holds the node that serves the current inputs, and replaces it after `INPUTS_PER_NODE` of them. */
export class NodeForInputs {
  readonly #hasHttp: boolean;
  #node: FuzzNode | null = null;
  #served = 0;

  constructor(options: { readonly hasHttp: boolean }) {
    this.#hasHttp = options.hasHttp;
  }

  /** Prepares a node for the next input, starting a new one if needed. */
  async prepare(): Promise<void> {
    this.#served += 1;
    if (this.#node !== null && this.#served % INPUTS_PER_NODE[this.#hasHttp ? "http" : "mqtt"] !== 0) return;
    await this.#node?.close();
    this.#node = await startFuzzNode(this.#hasHttp);
  }

  get node(): FuzzNode {
    if (this.#node === null) throw new Error("no node is prepared");
    return this.#node;
  }

  /** Discards the node after a failure, so that the next input gets a fresh one. */
  forget(): void {
    this.#node = null;
  }
}

/** Runs the event loop until no client is connected. */
export async function untilGone(node: FuzzNode): Promise<void> {
  for (
    let turn = 0;
    (node.host?.httpServer.connectionsOpen ?? 0) > 0 || node.mqtt.clients().length > 0;
    turn += 1
  ) {
    must(turn < TURNS_MAX, "a connection is left though its client is gone");
    await turnOfLoop();
  }
}

export function mustHaveLoggedNothing({ errors, host }: FuzzNode): void {
  must(errors.length === 0, `the MQTT edge logged an error: ${errors[0]}`);
  const logged = host?.errors ?? [];
  must(logged.length === 0, `the HTTP edge logged an error: ${firstOf(logged)}`);
}

function firstOf([first]: readonly object[]): string {
  if (first === undefined || !("err" in first)) return JSON.stringify(first);
  return first.err instanceof Error ? (first.err.stack ?? first.err.message) : String(first.err);
}
