/** Manages the MQTT.js clients of one conformance test: opens them, collects their messages and closes them. */

import { EventEmitter, once } from "node:events";
import mqtt, { type IClientOptions, type IConnackPacket, type IPublishPacket, type MqttClient } from "mqtt";
import type { Address } from "../../lib/server.ts";
import { waitUntil } from "../../lib/support.ts";

/** 4 is MQTT 3.1.1, 5 is MQTT 5.0. */
export type Version = 4 | 5;

export interface Received {
  readonly topic: string;
  readonly payload: string;
  readonly qos: number;
  readonly retain: boolean;
  readonly dup: boolean;
  readonly properties: NonNullable<IPublishPacket["properties"]>;
}

const PATIENCE_MS = 20_000;

/** An MQTT.js client, with the messages and CONNACKs that it has received. */
class Client {
  readonly mqtt: MqttClient;
  readonly received: Received[] = [];
  readonly connacks: IConnackPacket[] = [];
  readonly #changes = new EventEmitter();

  constructor(client: MqttClient) {
    this.mqtt = client;
    client.on("connect", (connack) => {
      this.connacks.push(connack);
      this.#changes.emit("change");
    });
    client.on("message", (topic, payload, { qos, retain, dup, properties = {} }) => {
      this.received.push({ topic, payload: payload.toString(), qos, retain, dup, properties });
      this.#changes.emit("change");
    });
    // A failure shows as a missing message; an error without a listener would end the program.
    client.on("error", () => undefined);
  }

  /** The CONNACK of the last connection. */
  get connack(): IConnackPacket {
    const last = this.connacks.at(-1);
    if (last === undefined) throw new Error("there was no CONNACK");
    return last;
  }

  get payloads(): readonly string[] {
    return this.received.map(({ payload }) => payload);
  }

  /** Waits for the message with this payload, and returns it. */
  async message(payload: string): Promise<Received> {
    const find = (): Received | undefined => this.received.find((one) => one.payload === payload);
    await this.#until(() => find() !== undefined, `a message "${payload}"`);
    const found = find();
    if (found === undefined) throw new Error(`no message "${payload}"`);
    return found;
  }

  /** Waits until `count` messages have arrived. */
  async messages(count: number): Promise<readonly Received[]> {
    await this.#until(() => this.received.length >= count, `${count} messages`);
    return this.received;
  }

  /** Waits until the client has connected the given number of times. */
  async connected(times: number): Promise<void> {
    await this.#until(() => this.connacks.length >= times, `connection ${times}`);
  }

  /** Destroys the socket without sending DISCONNECT, like a network failure. */
  breakOff(): void {
    this.mqtt.stream.destroy();
  }

  async #until(isDone: () => boolean, what: string): Promise<void> {
    const signal = AbortSignal.timeout(PATIENCE_MS);
    while (!isDone()) {
      await once(this.#changes, "change", { signal }).catch(() => {
        throw new Error(`${what} did not come; received: ${this.payloads.join(", ") || "nothing"}`);
      });
    }
  }
}

let lastName = 0;

export class Clients {
  readonly version: Version;
  readonly #address: Address;
  readonly #clients: Client[] = [];
  readonly #scope: string;

  constructor(address: Address, version: Version) {
    this.version = version;
    this.#address = address;
    lastName += 1;
    this.#scope = `session-${process.pid}-${lastName}`;
  }

  /** Returns a topic, filter or client identifier that no other test uses. */
  name(rest: string): string {
    return `${this.#scope}/${rest}`;
  }

  /** Opens a client and waits for its CONNACK. Without other options its session ends with its connection. */
  async open(options: IClientOptions = {}): Promise<Client> {
    const client = this.start({ reconnectPeriod: 0, ...options });
    const refusal = refused(client.mqtt);
    // The promise also rejects when an accepted connection closes later, which is not an error.
    refusal.catch(() => undefined);
    await Promise.race([client.connected(1), refusal]);
    return client;
  }

  /** Opens a client without waiting for its CONNACK. */
  start(options: IClientOptions): Client {
    const { host, port } = this.#address;
    const client = new Client(
      mqtt.connect({
        ...{ host, port, protocol: "mqtt" as const, protocolVersion: this.version },
        ...options,
      }),
    );
    this.#clients.push(client);
    return client;
  }

  /** Closes all clients without waiting, because one that is already disconnected emits no event. */
  close(): void {
    for (const { mqtt: client } of this.#clients) client.end(true);
  }
}

/** Rejects when the connection is closed before it is accepted, with the server's reason where it gave one. */
function refused(client: MqttClient): Promise<never> {
  return new Promise((_, reject) => {
    client.once("error", reject);
    client.once("close", () => reject(new Error("the connection was closed before CONNACK")));
  });
}

/** Publishes all payloads without waiting in between, and resolves when all are acknowledged. */
export function publishAll(
  { mqtt: client }: Client,
  topic: string,
  payloads: readonly string[],
  qos: 1 | 2,
): Promise<unknown> {
  const all = Promise.all(payloads.map((payload) => client.publishAsync(topic, payload, { qos })));
  // Avoids an unhandled rejection while the caller awaits something else.
  all.catch(() => undefined);
  return all;
}

/** Polls a condition that has no event. */
export async function eventually(isTrue: () => boolean, what: string): Promise<void> {
  if (!(await waitUntil(isTrue, PATIENCE_MS))) throw new Error(`${what}: never came true`);
}

/** One test of a client session. The conformance campaign and the integration tests both run it against a broker. */
export interface Specification {
  readonly name: string;
  /** Throws when an assertion fails. */
  readonly run: (clients: Clients) => Promise<void>;
}

export const VERSION_NAMES: Readonly<Record<Version, string>> = { 4: "3.1.1", 5: "5.0" };
