/** Defines how a test of old data writes a feature's data, and the HTTP and MQTT clients with which it does that. */
import { connect } from "node:net";
import { generate, type IConnectPacket, type IPublishPacket, type Packet, parser } from "mqtt-packet";
import { expect, onTestFinished } from "vitest";
import type { FeatureName } from "../../../../load/features.ts";
import type { Account } from "../../../../load/lib/accounts.ts";
import { JSON_BODY } from "../../../../load/lib/consumer-api.ts";
import {
  type Answer,
  askOnce,
  type HistoryRecord,
  HttpConnection,
  type Request,
  readHistory,
  topicPath,
} from "../../../../load/lib/http-client.ts";
import type { Address } from "../../../../load/lib/server.ts";

export const SLOWLY = { timeout: 60_000, interval: 50 };

/** Checks one copy of a feature's data. It may use the data up, so it runs only once against a cluster. */
export type Check = (site: Site, origin: "directories" | "backup") => Promise<void>;

export interface StoredFeature {
  readonly name: string;
  /** The product's feature that the data belongs to. */
  readonly of: FeatureName;
  /** The cluster version of the first release that has the feature. */
  readonly since: number;
  /**
   * Stores one copy of the feature's data. `id` is unique, and can be used as a name or as a level of a topic.
   * `version` is the cluster version of the release that stores it.
   */
  write(site: Site, id: string, version: number): Promise<Check>;
}

/** A node as its administrator reaches it. The first release has no users, so there is no login. */
export class Site {
  readonly #node: { readonly http: Address; readonly mqtt: Address };
  readonly #login: Account | undefined;

  constructor(node: { readonly http: Address; readonly mqtt: Address }, login: Account | undefined) {
    this.#node = node;
    this.#login = login;
  }

  get url(): string {
    return `http://${this.#node.http.host}:${this.#node.http.port}`;
  }

  get http(): Address {
    return { ...this.#node.http, login: this.#login };
  }

  /** Returns the same node with other credentials, or with none. */
  as(login?: Account): Site {
    return new Site(this.#node, login);
  }

  ask(...request: Request): Promise<Answer> {
    return askOnce(this.http, ...request);
  }

  /** Sends and reads JSON. Rejects for a status other than 2xx. */
  // biome-ignore lint/suspicious/noExplicitAny: the shapes of responses differ between releases.
  async json(method: Request[0], path: string, json?: object): Promise<any> {
    return parsed(path, await this.ask(method, path, JSON.stringify(json), json && JSON_BODY));
  }

  async publish(topic: string, payload: string, query = "", headers = {}): Promise<HistoryRecord> {
    const path = `${topicPath(topic)}/messages?${query}`;
    return parsed(path, await this.ask("POST", path, payload, { "content-type": "text/plain", ...headers }));
  }

  /** Resolves with the status of a publish. */
  async tryPublish(topic: string, headers = {}): Promise<number> {
    return (await this.ask("POST", `${topicPath(topic)}/messages`, "x", headers)).status;
  }

  async history(topic: string, query = ""): Promise<HistoryRecord[]> {
    const records: HistoryRecord[] = [];
    const connection = new HttpConnection(this.http);
    await readHistory(connection, topic, (record) => records.push(record), { after: null, query }).finally(
      () => connection.close(),
    );
    return records;
  }

  async payloads(topic: string): Promise<(string | undefined)[]> {
    return (await this.history(topic)).map(({ payload }) => payload);
  }

  /** Connects with a persistent MQTT 5 session. */
  async connect(clientId: string, more: Partial<IConnectPacket> = {}): Promise<PacketClient> {
    const client = new PacketClient(this.#node.mqtt);
    const login = this.#login && { username: this.#login.name, password: Buffer.from(this.#login.password) };
    client.send({
      ...{ cmd: "connect", protocolVersion: 5, clientId, clean: false, keepalive: 0 },
      properties: { sessionExpiryInterval: 86_400 },
      ...login,
      ...more,
    });
    const { reasonCode, sessionPresent } = await client.next("connack");
    expect(reasonCode).toBe(0);
    client.isResumed = sessionPresent;
    return client;
  }
}

function parsed(path: string, { status, body }: Answer) {
  if (status >= 300) throw new Error(`${path}: ${status} ${body}`);
  return JSON.parse(body || "null");
}

/** An MQTT 5 client that acknowledges nothing by itself, so that a test can leave an exchange unfinished. */
export class PacketClient {
  isResumed = false;
  readonly #socket;
  readonly #received: Packet[] = [];

  constructor({ host, port }: Address) {
    const packets = parser({ protocolVersion: 5 }).on("packet", (packet) => this.#received.push(packet));
    this.#socket = connect({ host, port, noDelay: true }).on("data", (bytes: Buffer) => packets.parse(bytes));
    // The tests kill the node, which resets the connection.
    this.#socket.on("error", () => undefined);
    onTestFinished(() => void this.#socket.destroy());
  }

  send(packet: Packet): void {
    this.#socket.write(generate(packet, { protocolVersion: 5 }));
  }

  publish(topic: string, payload: string | Buffer, more: Partial<IPublishPacket> = {}): void {
    this.send({ cmd: "publish", topic, payload, qos: 1, messageId: 1, dup: false, retain: false, ...more });
  }

  /** Waits for the oldest unread packet of a type. */
  async next<Type extends Packet["cmd"]>(type: Type): Promise<Extract<Packet, { cmd: Type }>> {
    const types = () => this.#received.map(({ cmd }) => cmd);
    await expect.poll(types, { ...SLOWLY, interval: 5 }).toContain(type);
    return this.#received.splice(types().indexOf(type), 1)[0] as Extract<Packet, { cmd: Type }>;
  }

  /** Waits for `count` messages, acknowledges them, and resolves with their payloads. */
  async take(count: number): Promise<string[]> {
    const payloads: string[] = [];
    while (payloads.length < count) {
      const { payload, qos, messageId = 0 } = await this.next("publish");
      if (qos === 1) this.send({ cmd: "puback", messageId });
      if (qos === 2) {
        this.send({ cmd: "pubrec", messageId });
        this.send({ cmd: "pubcomp", messageId: (await this.next("pubrel")).messageId ?? 0 });
      }
      payloads.push(String(payload));
    }
    return payloads;
  }

  async subscribe(topic: string, qos: 1 | 2 = 1): Promise<void> {
    this.send({ cmd: "subscribe", messageId: 1, subscriptions: [{ topic, qos }] });
    expect((await this.next("suback")).granted).toEqual([qos]);
  }

  async disconnect(): Promise<void> {
    this.send({ cmd: "disconnect" });
    await expect.poll(() => this.#socket.closed, { ...SLOWLY, interval: 5 }).toBe(true);
  }
}
