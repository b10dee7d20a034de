/**
 * Runs a test file of MQTT.js (`gateway.js FILE`, in its checkout), and replaces the tests' mock server with a relay
 * to a real broker. It prints JSON lines that give each test's name and result, and whether its client reached the
 * broker.
 */

import { writeSync } from "node:fs";
import Module, { createRequire } from "node:module";
import { connect, createServer, type Server, type Socket } from "node:net";
import { join } from "node:path";
import { Duplex } from "node:stream";
import mqtt from "mqtt";
import { PacketReader, PUBACK, PUBCOMP, PUBLISH, PUBREC, packet } from "../../lib/mqtt-packets.ts";
import type { Address } from "../../lib/server.ts";
import type { TestLine } from "./lines.ts";

/**
 * Relays a test client's connection to the broker. As with the original mock server, the test sees the client's
 * packets, can inject publishes and can break the connection. Reads come from the client, and writes go to the client.
 */
class Relay extends Duplex {
  readonly #client: Socket;
  readonly #broker: Socket;
  readonly #fromClient = new PacketReader((first, body) => this.#toBroker(first, body));
  readonly #fromBroker = new PacketReader((first, body) => this.#toClient(packet(first, body)));
  readonly #fromTest = new PacketReader((first, body) => {
    if (first >> 4 === PUBLISH && (first & 6) !== 0)
      this.#own.add(body.readUInt16BE(2 + body.readUInt16BE(0)));
    this.#toClient(packet(first, body));
  });
  /** The packet identifiers of injected publishes. Their acknowledgements are not forwarded to the broker. */
  readonly #own = new Set<number>();

  constructor(client: Socket, { host, port }: Address) {
    super();
    this.#client = client;
    this.#broker = connect({ host, port, noDelay: true });
    client.on("data", (bytes: Buffer) => {
      this.#fromClient.feed(bytes);
      this.push(bytes);
    });
    this.#broker.on("data", (bytes: Buffer) => this.#fromBroker.feed(bytes));
    const end = (): void => {
      this.destroy();
    };
    for (const socket of [client, this.#broker]) socket.on("error", end).on("close", end);
  }

  #toClient(bytes: Buffer): void {
    if (this.#client.writable) this.#client.write(bytes);
  }

  #toBroker(first: number, body: Buffer): void {
    const type = first >> 4;
    const isAnswer = type === PUBACK || type === PUBREC || type === PUBCOMP;
    const packetId = isAnswer ? body.readUInt16BE(0) : 0;
    if (!this.#own.has(packetId)) {
      this.#broker.write(packet(first, body));
    } else if (type === PUBREC) {
      this.#toClient(Buffer.from([0x62, 2, packetId >> 8, packetId & 255]));
    } else {
      this.#own.delete(packetId);
    }
  }

  override _read(): void {
    // There is nothing to do, because data is pushed as it arrives.
  }

  override _write(bytes: Buffer, _: BufferEncoding, done: (error?: Error | null) => void): void {
    this.#fromTest.feed(bytes);
    done();
  }

  override _final(done: (error?: Error | null) => void): void {
    this.#client.end();
    done();
  }

  override _destroy(_: Error | null, done: (error?: Error | null) => void): void {
    this.#client.destroy();
    this.#broker.destroy();
    this.push(null);
    done();
  }
}

type Anything = (...args: readonly unknown[]) => unknown;
type Exports = Readonly<Record<string, unknown>>;

/** The broker's `host:port`. If it is empty, the tests use their own mock server, and are only recorded. */
const broker = process.env["CONFORMANCE_BROKER"] ?? "";
const SERVER_MODULE = "./server_helpers_for_client_tests";
/** Delays the exit, because a test file ends the process while its last output is still pending. */
const EXIT_DELAY_MS = 300;
/** The timeout for a test that does not set its own. */
const TEST_MS_MAX = 15_000;

const require = createRequire(join(process.cwd(), "test", "node", "gateway.js"));

function isCallable(value: unknown): value is Anything {
  return typeof value === "function";
}

interface Connection {
  emit(event: string, ...args: readonly unknown[]): boolean;
  on(event: string, listener: (packet: Publish) => void): void;
  publish(packet: Publish, ...rest: readonly unknown[]): unknown;
}

interface Publish {
  readonly topic: string;
  readonly payload: unknown;
  readonly retain?: boolean;
}

/** The topics on which tests have left retained messages. */
const retained = new Set<string>();

function addressOfBroker(): Address {
  const colon = broker.lastIndexOf(":");
  return { host: broker.slice(0, colon), port: Number(broker.slice(colon + 1)) };
}

/** The server-side connection object that the tests expect, backed by a relay. */
function connectionOf(socket: Socket): Connection {
  if (current !== "") say({ test: current, event: "relayed" });
  const Constructor = require("mqtt-connection") as new (stream: Relay) => Connection;
  const connection = new Constructor(new Relay(socket, addressOfBroker()));
  const emit = connection.emit.bind(connection);
  // An assertion that fails in a handler must fail only this test, and not crash the process.
  connection.emit = (event, ...args) => {
    try {
      return emit(event, ...args);
    } catch (error) {
      threw(error);
      return true;
    }
  };
  connection.on("error", () => undefined);
  const published = new Set<string>();
  const keyOf = ({ topic, payload }: Publish): string => `${topic} ${String(payload)}`;
  connection.on("publish", (packet) => {
    if (packet.retain === true) retained.add(packet.topic);
    published.add(keyOf(packet));
  });
  const publish = connection.publish.bind(connection);
  // Drop a publish that the test echoes to its client, because the real broker has already delivered that message.
  connection.publish = (packet, ...rest) =>
    published.has(keyOf(packet)) ? undefined : publish(packet, ...rest);
  return connection;
}

/** Clears the retained messages of earlier tests. */
async function clean(): Promise<void> {
  if (retained.size === 0) return;
  const client = await mqtt.connectAsync({ ...addressOfBroker(), protocolVersion: 4 });
  for (const topic of retained) await client.publishAsync(topic, "", { qos: 1, retain: true });
  retained.clear();
  await client.endAsync();
}

function gatewayServer(): Server {
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on("close", () => sockets.delete(socket));
    server.emit("client", connectionOf(socket));
  });
  const close = server.close.bind(server);
  server.close = (done) => {
    for (const socket of sockets) socket.destroy();
    return close(done);
  };
  return server;
}

/** Replaces only the default mock server. A mock with custom handlers does things that a real broker would not do. */
function buildServer(original: Anything): Anything {
  return (protocol, handler, ...more) =>
    protocol === "mqtt" && handler === undefined ? gatewayServer() : original(protocol, handler, ...more);
}

function say(line: TestLine): void {
  writeSync(1, `\n@${JSON.stringify(line)}\n`);
}

const path: string[] = [];
let current = "";

function threw(error: unknown): void {
  const detail = error instanceof Error ? error.message : String(error);
  if (current !== "") say({ test: current, event: "threw", detail });
}

process.on("uncaughtExceptionMonitor", threw);

/** Wraps a test function so that its start and its result are reported. */
function noted(name: string, run: Anything): Anything {
  const begin = (): ((error?: unknown) => void) => {
    current = name;
    say({ test: name, event: "began" });
    return (error) => {
      const detail = error instanceof Error ? error.message : error == null ? "" : String(error);
      say({ test: name, event: detail === "" ? "passed" : "failed", detail });
    };
  };
  if (run.length > 1) {
    return (context: unknown, done: unknown) => {
      const end = begin();
      const ended = (error?: unknown): void => {
        end(error);
        if (isCallable(done)) done(error);
      };
      clean()
        .then(() => run(context, ended))
        .catch(ended);
    };
  }
  return async (context: unknown) => {
    const end = begin();
    try {
      await clean();
      await run(context);
    } catch (error) {
      end(error);
      throw error;
    }
    end();
  };
}

function within(original: Anything): Anything {
  return Object.assign((name: unknown, ...rest: readonly unknown[]) => {
    const body = rest.at(-1);
    if (!isCallable(body)) return original(name, ...rest);
    return original(name, ...rest.slice(0, -1), (...args: readonly unknown[]) => {
      path.push(String(name));
      try {
        return body(...args);
      } finally {
        path.pop();
      }
    });
  }, original);
}

function test(original: Anything): Anything {
  return Object.assign((name: unknown, ...rest: readonly unknown[]) => {
    const body = rest.at(-1);
    if (!isCallable(body)) return original(name, ...rest);
    const [given] = rest;
    const options = { timeout: TEST_MS_MAX, ...(typeof given === "object" ? given : {}) };
    return original(name, options, noted([...path, String(name)].join(" > "), body));
  }, original);
}

function replaced(request: string, exports: unknown): unknown {
  const known = exports as Exports;
  const { it, describe, default: builder } = known;
  if (request === "node:test" && isCallable(it) && isCallable(describe)) {
    return { ...known, it: test(it), describe: within(describe) };
  }
  if (request.endsWith(SERVER_MODULE) && isCallable(builder) && broker !== "") {
    return { ...known, __esModule: true, default: buildServer(builder) };
  }
  return exports;
}

const load: unknown = Reflect.get(Module, "_load");
if (!isCallable(load)) throw new Error("this version of Node loads modules in another way");
Reflect.set(Module, "_load", (request: unknown, ...rest: readonly unknown[]) =>
  replaced(String(request), load(request, ...rest)),
);

const exit = process.exit.bind(process);
Reflect.set(process, "exit", (code?: number) => {
  setTimeout(() => exit(code), EXIT_DELAY_MS);
});

require("esbuild-register");
require(join(process.cwd(), process.argv[2] ?? ""));
