/** A node with a fleet of trucks and the MQTT workers of one shared subscription. */
import mqtt, { type IClientOptions, type IPublishPacket, type MqttClient } from "mqtt";
import { onTestFinished } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import type { ShareGroup, SharePage } from "../../../clients/js/src/wire.ts";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { jangada } from "../cli/in-process.ts";

export const GROUP = "$share/ingest/trucks/#";

/** What a worker does with a message: acknowledge it, refuse it with a reason code, crash, or never respond. */
type Reaction = "ack" | number | "crash" | "hang";

interface WorkerOptions extends IClientOptions {
  readonly react?: (payload: string) => Reaction;
  readonly qos?: 0 | 1 | 2;
}

export class Fleet {
  /** The payloads that workers have acknowledged, in that order. */
  readonly processed: string[] = [];
  crashes = 0;
  password = "";
  readonly #node: TestNode;
  #rootPassword = "";
  #publisher: MqttClient | undefined;

  constructor(node: TestNode) {
    this.#node = node;
  }

  static async start(...options: Parameters<typeof startTestNode>): Promise<Fleet> {
    const fleet = new Fleet(await autoClose(startTestNode(...options)));
    fleet.#rootPassword = await fleet.admin("user add admin");
    fleet.password = await fleet.admin("user add worker");
    await fleet.admin("grant worker read 'trucks/#'");
    return fleet;
  }

  async admin(line: string): Promise<string> {
    return (await jangada(line, { JANGADA_DATA_DIR: this.#node.dataDir })).out.trim();
  }

  get dataDir(): string {
    return this.#node.dataDir;
  }

  get mqttPort(): number {
    return this.#node.mqttPort;
  }

  /** Returns the body of an administrator's GET request. */
  async get(path: string): Promise<string> {
    const authorization = `Basic ${btoa(`admin:${this.#rootPassword}`)}`;
    return (await fetch(`${this.#node.url}${path}`, { headers: { authorization } })).text();
  }

  /** Returns a client of the HTTP API, by default an administrator's. */
  client(user = "admin", password = this.#rootPassword): Jangada {
    return new Jangada(this.#node.url, { user, password });
  }

  /** Adds a user with read grants, and returns its client. */
  async reader(user: string, ...filters: string[]): Promise<Jangada> {
    const password = await this.admin(`user add ${user}`);
    for (const filter of filters) await this.admin(`grant ${user} read '${filter}'`);
    return this.client(user, password);
  }

  /** The group as GET /shares describes it. */
  async group(): Promise<ShareGroup | undefined> {
    return (JSON.parse(await this.get("/shares")) as SharePage).shares[0]?.groups[0];
  }

  /** Publishes `count` readings in turn for these trucks. A payload is `TRUCK:NUMBER`. Returns the payloads. */
  async publish(trucks: readonly string[], count: number, first = 0, qos: 0 | 1 = 1): Promise<string[]> {
    this.#publisher ??= await this.connect({ username: "admin", password: this.#rootPassword });
    const payloads = Array.from({ length: count }, (_, at) => `${trucks[at % trucks.length]}:${first + at}`);
    for (let at = 0; at < count; at += 5_000)
      await Promise.all(
        payloads
          .slice(at, at + 5_000)
          .map((it) => this.#publisher!.publishAsync(`trucks/${it.split(":")[0]}/fuel`, it, { qos })),
      );
    return payloads;
  }

  /** Subscribes an administrator to the dead letters of all groups, and returns the list to which they are added. */
  async letters(): Promise<IPublishPacket[]> {
    const letters: IPublishPacket[] = [];
    const client = await this.connect({ username: "admin", password: this.#rootPassword });
    client.on("message", (_topic, _payload, packet) => letters.push(packet));
    await client.subscribeAsync("$dead/$share/#", { qos: 1 });
    return letters;
  }

  /** Connects a worker, by default with a persistent session, and subscribes it to the group. */
  async worker(clientId: string, options: WorkerOptions = {}): Promise<MqttClient> {
    const client = this.#startWorker(clientId, options);
    await new Promise((resolve, reject) => client.once("connect", resolve).once("error", reject));
    await client.subscribeAsync(GROUP, { qos: options.qos ?? 1 });
    return client;
  }

  /** Runs a worker that has subscribed before, and restarts it after each crash. */
  supervise(clientId: string, options: WorkerOptions): void {
    let isStopped = false;
    onTestFinished(() => {
      isStopped = true;
    });
    const run = (): void =>
      void (isStopped || this.#startWorker(clientId, options).once("close", () => setTimeout(run, 20)));
    run();
  }

  /** Leaves a persistent session that is subscribed to the group. */
  async offlineWorker(clientId: string): Promise<void> {
    await (await this.worker(clientId)).endAsync();
  }

  async connect(options: IClientOptions): Promise<MqttClient> {
    const client = await mqtt.connectAsync(this.#url, { protocolVersion: 5, reconnectPeriod: 0, ...options });
    onTestFinished(() => client.endAsync(true));
    return client;
  }

  get #url(): string {
    return `mqtt://127.0.0.1:${this.#node.mqttPort}`;
  }

  #startWorker(clientId: string, { react = () => "ack", ...options }: WorkerOptions): MqttClient {
    let isStuck = false;
    const client = mqtt.connect(this.#url, {
      ...{ clientId, username: "worker", password: this.password, protocolVersion: 5, reconnectPeriod: 0 },
      ...{ clean: false, properties: { sessionExpiryInterval: 3_600 } },
      ...options,
      customHandleAcks: (_topic, payload, _packet, respond) => {
        const reaction = isStuck ? "hang" : react(payload.toString());
        if (reaction === "ack") this.processed.push(payload.toString());
        if (reaction === "crash") {
          this.crashes += 1;
          // A process that crashes has already written its earlier acknowledgements to the socket.
          setImmediate(() => client.stream.end());
        }
        isStuck = reaction === "crash" || reaction === "hang";
        if (!isStuck) respond(reaction === "ack" ? 0 : Number(reaction));
      },
    });
    client.on("error", () => undefined);
    onTestFinished(() => client.endAsync(true));
    return client;
  }
}

/** Returns whether each truck's readings appear in order, when repeated deliveries are left out. */
export function isInOrder(payloads: readonly string[]): boolean {
  const last = new Map<string, number>();
  return [...new Set(payloads)].every((payload) => {
    const [truck = "", number] = payload.split(":");
    const isNewer = Number(number) > (last.get(truck) ?? -1);
    last.set(truck, Number(number));
    return isNewer;
  });
}
