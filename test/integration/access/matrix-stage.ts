/** Real node processes with an administrator, and MQTT.js clients that keep what they hear: for the matrix and the pitfalls. */
import { createHmac, generateKeyPairSync, sign } from "node:crypto";
import { readFileSync } from "node:fs";
import { connect, type IClientOptions, type MqttClient, type Packet } from "mqtt";
import { Agent, fetch as undiciFetch } from "undici";
import { expect, vi } from "vitest";
import { type Account, Administrator, basic } from "../../../load/lib/accounts.js";
import { Cluster } from "../../../load/lib/cluster.js";
import type { Address } from "../../../load/lib/server.js";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.js";
import { LoopbackTestbed } from "../../../load/lib/testbed.js";
import { PATIENCE_MS } from "../../support/until.js";

export interface Ports {
  readonly http: Address;
  readonly mqtt: Address;
  /** Sends requests over HTTP/2, to `http` as a TLS port. */
  readonly http2?: typeof fetch;
}

/** A password, a token or no login. */
export type Proof = Account | string | null;
export type Transport = "3.1.1" | "5.0" | "WebSocket";

export const NOT_AUTHORIZED = 0x87;
export const PATIENT = { timeout: PATIENCE_MS, interval: 25 };

export function urlOf({ http, http2 }: Ports, path: string): string {
  return `${http2 === undefined ? "http" : "https"}://${http.host}:${http.port}${path}`;
}

export function headersOf(proof: Proof): Record<string, string> {
  if (proof === null) return {};
  return { authorization: typeof proof === "string" ? `Bearer ${proof}` : basic(proof) };
}

/** `request` is "METHOD /path". */
export function ask(node: Ports, proof: Proof, request: string, body?: unknown): Promise<Response> {
  const [method = "", path = ""] = request.split(" ");
  const type = body === undefined ? {} : { "content-type": "application/json" };
  return (node.http2 ?? fetch)(urlOf(node, path), {
    method,
    headers: { ...headersOf(proof), ...type },
    body: JSON.stringify(body),
  });
}

/** One connection to each node carries the requests of all logins, as that of a proxy does. */
export function http2Fetch(caFile: string): typeof fetch {
  const connect = { ca: readFileSync(caFile) };
  const dispatcher = new Agent({ allowH2: true, connections: 1, pipelining: 1_000, connect });
  return ((url: string, init: object) =>
    undiciFetch(url, { ...init, dispatcher })) as unknown as typeof fetch;
}

const keys = generateKeyPairSync("rsa", { modulusLength: 2048 });

/** A valid token of the stage's issuer, unless `claims` or `alg` spoil it. HS256 takes the public key as its secret. */
export function tokenOf(claims: object, alg: "RS256" | "HS256" | "none" = "RS256"): string {
  const payload = { iss: "issuer", aud: "jangada", exp: Math.floor(Date.now() / 1000) + 3_600, ...claims };
  const text = [{ alg, typ: "JWT" }, payload]
    .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
    .join(".");
  const signatures = {
    RS256: sign("sha256", Buffer.from(text), keys.privateKey),
    HS256: createHmac("sha256", keys.publicKey.export({ type: "spki", format: "pem" }))
      .update(text)
      .digest(),
    none: Buffer.alloc(0),
  };
  return `${text}.${signatures[alg].toString("base64url")}`;
}

export class Stage {
  readonly cluster: Cluster;
  readonly root: Administrator;
  readonly #directory: string;

  private constructor(cluster: Cluster, root: Administrator, directory: string) {
    this.cluster = cluster;
    this.root = root;
    this.#directory = directory;
  }

  static async start(size: number, flags: readonly string[] = []): Promise<Stage> {
    const directory = temporaryDirectory("access");
    const cluster = await Cluster.start({ size, flags, testbed: new LoopbackTestbed(directory) });
    const stage = new Stage(cluster, await Administrator.first(cluster.node(1).http), directory);
    const issuer = {
      audience: "jangada",
      algorithms: ["RS256"],
      keys: [keys.publicKey.export({ format: "jwk" })],
    };
    await stage.do("PUT /access/issuers?name=issuer", issuer);
    for (const node of cluster.nodes) {
      await vi.waitUntil(async () => (await ask(node, null, "GET /topics")).status === 401, PATIENT);
    }
    return stage;
  }

  /** A request of the administrator that must succeed. */
  async do(request: string, body?: unknown, node: Ports = this.cluster.node(1)): Promise<string> {
    const answer = await ask(node, this.root.account, request, body);
    const text = await answer.text();
    if (!answer.ok) throw new Error(`${request}: ${text}`);
    return text;
  }

  async revoke(to: string, rights: string, filter: string): Promise<void> {
    await this.do(`DELETE /access/grants?${new URLSearchParams({ to, rights, filter })}`);
  }

  /** In this order; the payload is the topic as JSON. */
  async publish(topics: readonly string[], query = ""): Promise<void> {
    for (const topic of topics) await this.do(`POST /topic/messages?topic=${topic}${query}`, topic);
  }

  /** Whether a publish has made the topic, by a linearizable read. */
  async has(topic: string): Promise<boolean> {
    return (await this.do(`GET /topics?prefix=${topic}`)).includes(`"${topic}"`);
  }

  /** Every running node has applied all that was committed before. */
  async settled(): Promise<void> {
    for (const node of this.cluster.running) await this.do("GET /topics?limit=1", undefined, node);
  }

  async close(): Promise<void> {
    await this.cluster.close();
    removeDirectory(this.#directory);
  }
}

export class Device {
  readonly client: MqttClient;
  /** Of the messages so far. */
  readonly topics: string[] = [];
  readonly closed: Promise<void>;
  /** The code of CONNACK. */
  readonly connected: Promise<number>;

  constructor(node: Ports, proof: Proof, options: IClientOptions = {}, transport: Transport = "5.0") {
    const url =
      transport === "WebSocket"
        ? urlOf(node, "/mqtt").replace("http", "ws")
        : `mqtt://${node.mqtt.host}:${node.mqtt.port}`;
    const account = typeof proof === "string" ? { name: "token", password: proof } : proof;
    this.client = connect(url, {
      protocolVersion: transport === "3.1.1" ? 4 : 5,
      reconnectPeriod: 0,
      keepalive: 0,
      ...(account === null ? {} : { username: account.name, password: account.password }),
      ...(options.clean === false ? { properties: { sessionExpiryInterval: 600 } } : {}),
      ...options,
    });
    // Refusals are read from the packets.
    this.client.on("error", () => undefined);
    this.client.on("message", (topic) => this.topics.push(topic));
    this.closed = new Promise((resolve) => this.client.once("close", () => resolve()));
    this.connected = this.#next("connack").then(({ reasonCode, returnCode }) => reasonCode ?? returnCode!);
  }

  /** Fails unless the node accepts the connection. */
  static async open(...args: ConstructorParameters<typeof Device>): Promise<Device> {
    const device = new Device(...args);
    expect(await device.connected, "CONNACK").toBe(0);
    return device;
  }

  /** At QoS 1; gives the code of SUBACK. */
  async subscribe(filter: string): Promise<number> {
    this.client.subscribe(filter, { qos: 1 }, () => undefined);
    return Number((await this.#next("suback")).granted[0]);
  }

  /** At QoS 1; gives the code of PUBACK. */
  async publish(topic: string, retain = false): Promise<number> {
    this.client.publish(topic, "1", { qos: 1, retain }, () => undefined);
    return (await this.#next("puback")).reasonCode ?? 0;
  }

  /** The topics of all messages, once this one has come. */
  async through(topic: string): Promise<string[]> {
    await vi.waitUntil(() => this.topics.includes(topic), PATIENT);
    return this.topics;
  }

  /** Without DISCONNECT. */
  drop(): Promise<void> {
    this.client.end(true);
    return this.closed;
  }

  #next<Name extends Packet["cmd"]>(name: Name): Promise<Extract<Packet, { cmd: Name }>> {
    return new Promise((resolve, reject) => {
      this.client.on("packetreceive", (packet) => {
        if (packet.cmd === name) resolve(packet as Extract<Packet, { cmd: Name }>);
      });
      // MQTT.js may report the end before it has handled the last packet.
      void this.closed.then(() => setImmediate(() => reject(new Error(`closed before ${name}`))));
    });
  }
}
