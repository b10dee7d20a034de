/** Provides the permission tests with real node processes, an administrator, and MQTT clients that record what they receive. */
import { createHmac, generateKeyPairSync, sign } from "node:crypto";
import { readFileSync } from "node:fs";
import { connect, type IClientOptions, type MqttClient, type Packet } from "mqtt";
import { Agent, fetch as undiciFetch } from "undici";
import { expect, vi } from "vitest";
import { type Account, Administrator, basic } from "../../../load/lib/accounts.ts";
import { Cluster } from "../../../load/lib/cluster.ts";
import type { Address } from "../../../load/lib/server.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { PATIENCE_MS } from "../../support/until.ts";

export interface Ports {
  readonly http: Address;
  readonly mqtt: Address;
  /** If set, requests use this HTTP/2 `fetch`, and the `http` address is treated as a TLS port. */
  readonly http2?: typeof fetch;
}

/** A client's credentials: a password, a token or none. */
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

/** Sends an HTTP request. `request` is "METHOD /path". */
export function ask(node: Ports, proof: Proof, request: string, body?: unknown): Promise<Response> {
  const [method = "", path = ""] = request.split(" ");
  const type = body === undefined ? {} : { "content-type": "application/json" };
  return (node.http2 ?? fetch)(urlOf(node, path), {
    method,
    headers: { ...headersOf(proof), ...type },
    body: JSON.stringify(body),
  });
}

/** Returns a `fetch` that sends all users' requests over one HTTP/2 connection per node, as a proxy does. */
export function http2Fetch(caFile: string): typeof fetch {
  const connect = { ca: readFileSync(caFile) };
  const dispatcher = new Agent({ allowH2: true, connections: 1, pipelining: 1_000, connect });
  return ((url: string, init: object) =>
    undiciFetch(url, { ...init, dispatcher })) as unknown as typeof fetch;
}

const keys = generateKeyPairSync("rsa", { modulusLength: 2048 });

/** Returns a token of the test issuer, valid unless `claims` or `alg` invalidate it. HS256 uses the public key as its secret. */
export function tokenOf(claims: object, alg: "RS256" | "HS256" | "none" = "RS256"): string {
  const payload = {
    iss: "issuer",
    aud: "jangada",
    jti: "matrix",
    exp: Math.floor(Date.now() / 1000) + 3_600,
    ...claims,
  };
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

  /** Sends a request as the administrator, and throws if it fails. */
  async do(request: string, body?: unknown, node: Ports = this.cluster.node(1)): Promise<string> {
    const answer = await ask(node, this.root.account, request, body);
    const text = await answer.text();
    if (!answer.ok) throw new Error(`${request}: ${text}`);
    return text;
  }

  async revoke(to: string, rights: string, filter: string): Promise<void> {
    await this.do(`DELETE /access/grants?${new URLSearchParams({ to, rights, filter })}`);
  }

  /** Publishes to the topics in order. Each payload is the topic name as JSON. */
  async publish(topics: readonly string[], query = ""): Promise<void> {
    for (const topic of topics) await this.do(`POST /topic/messages?topic=${topic}${query}`, topic);
  }

  /** Checks with a linearizable read whether the topic exists. */
  async has(topic: string): Promise<boolean> {
    return (await this.do(`GET /topics?prefix=${topic}`)).includes(`"${topic}"`);
  }

  /** Waits until every running node has applied everything committed so far. */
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
  /** The topics of the messages received so far. */
  readonly topics: string[] = [];
  readonly closed: Promise<void>;
  /** Resolves with the CONNACK code. */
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
    // Ignore error events, because the test reads refusals from the packets' reason codes.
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

  /** Subscribes at QoS 1 and resolves with the SUBACK code. */
  async subscribe(filter: string): Promise<number> {
    this.client.subscribe(filter, { qos: 1 }, () => undefined);
    return Number((await this.#next("suback")).granted[0]);
  }

  /** Publishes at QoS 1 and resolves with the PUBACK code. */
  async publish(topic: string, retain = false): Promise<number> {
    this.client.publish(topic, "1", { qos: 1, retain }, () => undefined);
    return (await this.#next("puback")).reasonCode ?? 0;
  }

  /** Waits for a message on this topic, then returns the topics of all messages received. */
  async through(topic: string): Promise<string[]> {
    await vi.waitUntil(() => this.topics.includes(topic), PATIENT);
    return this.topics;
  }

  /** Closes the connection without sending DISCONNECT. */
  drop(): Promise<void> {
    this.client.end(true);
    return this.closed;
  }

  #next<Name extends Packet["cmd"]>(name: Name): Promise<Extract<Packet, { cmd: Name }>> {
    return new Promise((resolve, reject) => {
      this.client.on("packetreceive", (packet) => {
        if (packet.cmd === name) resolve(packet as Extract<Packet, { cmd: Name }>);
      });
      // MQTT.js may emit `close` before it has handled the last packet.
      void this.closed.then(() => setImmediate(() => reject(new Error(`closed before ${name}`))));
    });
  }
}
