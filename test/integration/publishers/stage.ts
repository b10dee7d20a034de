/** Starts a node for the tests of publishers, and provides its users' HTTP and MQTT clients. */
import { writeFileSync } from "node:fs";
import { connect, type IClientOptions, type IPublishPacket, type MqttClient } from "mqtt";
import type { ISubackPacket } from "mqtt-packet";
import { expect, onTestFinished } from "vitest";
import type { ServeConfig } from "../../../src/config/config.ts";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { readGolden } from "../../unit/golden/read-golden.ts";
import { RSA } from "../../unit/security/provider.ts";
import { jangada } from "../cli/in-process.ts";

/** What a client writes into the fields that it controls, to pass for another user. */
export const FORGED = '{"user":"mallory"}';
export const IMITATION = { userProperties: { "jangada-publisher": FORGED } };
export const ASKING = { userProperties: { "jangada-publisher": "true" } };
export const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 600 } };
export const ROOT_PASSWORD = "golden-password";
const CENTURY_MS = 100 * 365 * 86_400_000;

/** A user's credentials, or `null` for an anonymous client. */
export type Login = { readonly name: string; readonly token?: string } | null;
export const ROOT: Login = { name: "root" };

export async function tokenLogin(name: string, claims: object = {}): Promise<NonNullable<Login>> {
  return { name, token: await RSA.sign({ sub: name, ...claims }) };
}

export function authorizationOf(login: Login): Record<string, string> {
  if (login === null) return {};
  return { authorization: login.token ? `Bearer ${login.token}` : `Basic ${btoa(`root:${ROOT_PASSWORD}`)}` };
}

export interface Subscriber {
  readonly client: MqttClient;
  readonly packets: IPublishPacket[];
  /** Subscribes with these SUBSCRIBE properties, at QoS 1 by default, and returns the SUBACK. */
  subscribe(filters: string | string[], properties?: object, qos?: 0 | 1 | 2): Promise<ISubackPacket>;
}

export class Stage {
  readonly node: TestNode;

  private constructor(node: TestNode) {
    this.node = node;
  }

  /** Restores a backup of release 1.1.0, which has the administrator and the topic `m/old`, and trusts tokens. */
  static async start(settings: Partial<ServeConfig> = {}): Promise<Stage> {
    const directory = testDirectory("publishers");
    writeFileSync(`${directory}/backup`, readGolden("backup-1.1.0.txt").get("backup")!);
    await jangada(`restore ${directory}/backup --data-dir ${directory}/data`, {});
    const config = { dataDir: `${directory}/data`, retentionAgeMs: CENTURY_MS, ...settings };
    const stage = new Stage(await autoClose(startTestNode(config)));
    const issuer = { audience: "broker", algorithms: ["RS256"], keys: [RSA.jwk] };
    await stage.json(ROOT, "PUT /access/issuers?name=idp", { ...issuer, grantsClaim: "grants" });
    return stage;
  }

  /** Stops the node, and starts it again with the same data. */
  async restarted(): Promise<Stage> {
    await this.node.stop();
    const config = { dataDir: this.node.dataDir, retentionAgeMs: CENTURY_MS };
    return new Stage(await autoClose(startTestNode(config)));
  }

  /** Sends a request such as "GET /topics". An object as the body is sent as JSON. */
  fetch(login: Login, request: string, body?: object | string, headers: object = {}): Promise<Response> {
    const [method, path] = request.split(" ") as [string, string];
    const isJson = typeof body === "object";
    return fetch(this.node.url + path, {
      method,
      headers: {
        ...authorizationOf(login),
        ...(isJson && { "content-type": "application/json" }),
        ...headers,
      },
      body: isJson ? JSON.stringify(body) : (body ?? null),
    });
  }

  /** Like `fetch`, but throws an error that begins with the status unless the request succeeds. */
  async ok(...request: Parameters<Stage["fetch"]>): Promise<Response> {
    const response = await this.fetch(...request);
    if (!response.ok) throw new Error(`${response.status} ${await response.text()}`);
    return response;
  }

  async json<Body>(...request: Parameters<Stage["fetch"]>): Promise<Body> {
    return JSON.parse((await (await this.ok(...request)).text()) || "null");
  }

  async grant(to: string, rights: string, ...filters: string[]): Promise<void> {
    for (const filter of filters)
      await this.json(ROOT, "POST /access/grants", { to, rights: rights.split(","), filter });
  }

  async revoke(to: string, rights: string, filter: string): Promise<void> {
    await this.json(ROOT, `DELETE /access/grants?${new URLSearchParams({ to, rights, filter })}`);
  }

  /** Publishes a retained message as the administrator, with an imitation of the publisher. */
  async publish(topic: string, payload = "1"): Promise<void> {
    const headers = { "jangada-user-property": `jangada-publisher=${encodeURIComponent(FORGED)}` };
    await this.json(ROOT, `POST /topic/messages?topic=${topic}&retain=true`, payload, headers);
  }

  mqttOptions(login: Login): IClientOptions {
    return login === null ? {} : { username: login.name, password: login.token ?? ROOT_PASSWORD };
  }

  connect(login: Login, options: IClientOptions = {}): Promise<MqttClient> {
    return connectMqttJs(this.node.mqttPort, { ...this.mqttOptions(login), ...options });
  }

  /** Connects a client that records its messages, including those that a resumed session sends at once. */
  async subscriber(login: Login, options: IClientOptions = {}): Promise<Subscriber> {
    const packets: IPublishPacket[] = [];
    const client = connect(`mqtt://127.0.0.1:${this.node.mqttPort}`, {
      protocolVersion: 5,
      reconnectPeriod: 0,
      resubscribe: false,
      ...this.mqttOptions(login),
      ...options,
    });
    onTestFinished(() => void client.end(true));
    client.on("message", (_topic, _payload, packet) => packets.push(packet));
    await new Promise((resolve, reject) => client.once("connect", resolve).on("error", reject));
    const subscribe: Subscriber["subscribe"] = (filters, properties = {}, qos = 1) =>
      new Promise((resolve) => {
        client.on("packetreceive", (packet) => packet.cmd === "suback" && resolve(packet));
        client.subscribe(filters, { qos, properties }, () => undefined);
      });
    return { client, packets, subscribe };
  }
}

/** Returns all values of the user property `jangada-publisher` in a packet. */
export function publisherValues({ properties }: IPublishPacket): string[] {
  return [properties?.userProperties?.["jangada-publisher"] ?? []].flat();
}

/** Waits until a subscriber has received these messages, each as its topic and its publisher properties. */
export function receives({ packets }: Subscriber, ...expected: string[]): Promise<void> {
  return eventually(() =>
    expect(packets.map((packet) => [packet.topic, ...publisherValues(packet)].join(" "))).toEqual(expected),
  );
}
