/** Runs a node with the traffic of a sample house, for screenshots: devices, users, jobs, a webhook, a bridge, alarms and delayed messages. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import mqtt from "mqtt";
import type { Page } from "playwright-core";
import { type Account, Administrator, basic } from "../lib/accounts.ts";
import type { Pulled } from "../lib/consumer-api.ts";
import { type Server, startServer } from "../lib/server.ts";
import { delay, seededRandom } from "../lib/support.ts";
import { CAMERA, DEAD, METER, readingsAt, zigbee } from "./devices.ts";
import { publish, writePast } from "./past.ts";

/** The names of the topics, clients and consumers that the screenshots show. */
export interface Names {
  readonly sensor: string;
  readonly field: string;
  readonly lamp: string;
  readonly client: string;
  readonly refused: string;
  readonly consumer: string;
  readonly bridge: string;
}

export const HOUSE: Names = {
  sensor: zigbee("Garden climate"),
  field: "temperature",
  lamp: zigbee("Kitchen lamp"),
  client: "zigbee2mqtt",
  refused: "garden-pump",
  consumer: "mailer",
  bridge: "cloud",
};

const long = (start: string): string =>
  start.padEnd(60, "_building-7_assembly-line-12_station-0042_controller");

export const LONG: Names = {
  sensor: `${long("factory")}/${long("meter")}`,
  field: long("field"),
  lamp: long("lamp"),
  client: long("gateway"),
  refused: long("pump"),
  consumer: long("reports"),
  bridge: long("headquarters"),
};

/** Only the freezer's alarm is raised. Lamps and doors have no temperature, so they show as unreadable. */
const ALARM_RULES = {
  freezer: { filter: DEAD, when: "temperature_C > -15", until: "temperature_C < -17" },
  frost: { filter: zigbee("+"), when: "temperature < 0", for: "10m" },
  quiet: { filter: "tele/+/SENSOR", silent: "2h" },
};

const STEP_MS = 400;
/** Each device reports about once in this many steps. */
const STEPS_A_ROUND = 10;

export class House {
  readonly url: string;
  readonly #node: Server;
  /** The bridges' remote broker. */
  readonly #cloud: Server;
  readonly #admin: Administrator;
  /** A mock endpoint for the webhook. */
  readonly #endpoint = createServer((request, response) =>
    request.resume().on("end", () => response.writeHead(204).end()),
  );
  readonly #clients: mqtt.MqttClient[] = [];
  readonly #timers: NodeJS.Timeout[] = [];

  private constructor(node: Server, cloud: Server, admin: Administrator) {
    this.url = `http://${node.http.host}:${node.http.port}`;
    this.#node = node;
    this.#cloud = cloud;
    this.#admin = admin;
  }

  /** Starts a node with `days` of readings. With 0, the node is empty. */
  static async start(directory: string, days: number): Promise<House> {
    if (days > 0) await writePast(join(directory, "house"), days);
    const node = await startServer({ dataDir: join(directory, "house") });
    const cloud = await startServer({ dataDir: join(directory, "cloud") });
    return new House(node, cloud, await Administrator.first(node.http));
  }

  get account(): Account {
    return this.#admin.account;
  }

  async logIn(page: Page): Promise<void> {
    await page.goto(this.url);
    await page.getByLabel("User").fill(this.account.name);
    await page.getByLabel("Password").fill(this.account.password);
    await page.keyboard.press("Enter");
    await page.getByRole("navigation", { name: "Views" }).waitFor();
  }

  /** Adds the users, devices, consumers and alarm rules. The devices keep publishing until `close`. */
  async fill(snapshot: Buffer): Promise<void> {
    // Apply retention now. The clock's jumps would otherwise make the node postpone it for a grace period.
    await this.#ask("POST", "/retention/apply", {});
    const devices = await this.#addUser("devices");
    await this.#addWork(HOUSE);
    for (const [name, rule] of Object.entries(ALARM_RULES)) await this.#ask("PUT", `/alarms/${name}`, rule);
    await this.#ask("PUT", `/schemas?filter=${METER}`, { type: "object", required: ["ENERGY"] });
    await once(this.#endpoint.listen(0, "127.0.0.1"), "listening");
    const to = `http://127.0.0.1:${(this.#endpoint.address() as AddressInfo).port}/hook`;
    await this.#ask("PUT", "/consumers/doorbell", { filters: [zigbee("Hall door")], to });
    await this.#ask("POST", "/topic/messages?topic=cmnd/sprinkler/POWER&delay=6h&key=evening", "ON");
    const assistant = await this.#connect("home-assistant", await this.#addUser("home-assistant"), {
      clean: false,
    });
    await assistant.subscribeAsync(["homeassistant/#", "zigbee2mqtt/#", "tele/+/SENSOR"], { qos: 1 });
    const tablet = await this.#connect("wall-tablet", devices, { clean: false, protocolVersion: 4 });
    await tablet.subscribeAsync(zigbee("+"), { qos: 1 });
    await tablet.endAsync();
    const gateway = await this.#addDevices(HOUSE, devices);
    const camera = await this.#connect("frigate", devices, { protocolVersion: 4, keepalive: 15 });
    await publish(camera, [CAMERA, snapshot]);
    const random = seededRandom(8);
    this.#every((step) => {
      const due = readingsAt(Date.now(), random).filter((_, at) => (at + step) % STEPS_A_ROUND === 0);
      return Promise.all(due.map((reading) => publish(gateway, reading)));
    });
    await delay(STEPS_A_ROUND * STEP_MS);
  }

  /** Adds a user, client, topic, consumer, bridge, rule and schema whose names have 60 characters. */
  async addLongNames(): Promise<void> {
    await this.#addWork(LONG);
    await this.#ask("PUT", `/alarms/${long("rule")}`, { filter: LONG.sensor, when: `${LONG.field} >= 0` });
    await this.#ask("PUT", `/schemas?filter=${LONG.sensor}`, { type: "object" });
    const gateway = await this.#addDevices(LONG, await this.#addUser(long("user")));
    await publish(gateway, [LONG.lamp, long("ON").repeat(3)]);
    this.#every((step) => publish(gateway, [LONG.sensor, { [LONG.field]: step % 17, note: long("text") }]));
    await delay(10 * STEP_MS);
  }

  async close(): Promise<void> {
    for (const timer of this.#timers) clearInterval(timer);
    for (const client of this.#clients) client.end(true);
    await Promise.all([this.#node, this.#cloud].map(({ child }) => child.stop("SIGKILL")));
    this.#endpoint.close();
  }

  #every(publishStep: (step: number) => Promise<unknown>): void {
    let step = 0;
    // A publish that is in flight fails when `close` is called.
    this.#timers.push(setInterval(() => publishStep(step++).catch(() => {}), STEP_MS));
  }

  async #addUser(name: string): Promise<Account> {
    const account = await this.#admin.addUser(name);
    await this.#admin.grant(name, ["read", "write"], "#");
    return account;
  }

  /** Connects and returns a gateway with a will, and lets another device fail with a wrong password. */
  async #addDevices({ client, refused, lamp }: Names, account: Account): Promise<mqtt.MqttClient> {
    const will = {
      topic: `${client}/bridge/state`,
      payload: '{"state":"offline"}',
      qos: 1,
      retain: true,
    } as const;
    const gateway = await this.#connect(client, account, { will });
    await gateway.subscribeAsync([`${client}/+/set`, `${lamp}/set`], { qos: 1 });
    await this.#connect(refused, { ...account, password: "the old password" }).catch(() => {});
    return gateway;
  }

  /** Adds a consumer with a dead letter, a failing job and a backlog, and also a bridge and a delayed message. */
  async #addWork({ consumer, bridge, sensor, lamp }: Names): Promise<void> {
    const topic = `jobs/${consumer}`;
    await this.#ask("PUT", `/consumers/${consumer}`, { filters: [topic], maxAttempts: 3 });
    const send = (to: string): Promise<unknown> =>
      this.#ask("POST", `/topic/messages?topic=${topic}`, { to, subject: "The washing is done" });
    await send("rui@example.org");
    for (let attempt = 1; attempt <= 3; attempt += 1) {
      const { messages } = (await this.#ask("POST", `/consumers/${consumer}/pull?wait=10`, {})) as Pulled;
      const retry = messages.map(({ receipt }) => ({
        receipt,
        afterSeconds: 0,
        reason: "550 mailbox is full",
      }));
      await this.#ask("POST", `/consumers/${consumer}/ack`, { retry });
    }
    await send("eva@example.org");
    const { messages } = (await this.#ask("POST", `/consumers/${consumer}/pull?wait=10`, {})) as Pulled;
    const retry = messages.map(({ receipt }) => ({
      receipt,
      afterSeconds: 3_600,
      reason: "451 try again later",
    }));
    await this.#ask("POST", `/consumers/${consumer}/ack`, { retry });
    await send("ana@example.org");
    const to = `mqtt://${this.#cloud.mqtt.host}:${this.#cloud.mqtt.port}`;
    await this.#ask("PUT", `/consumers/${bridge}`, {
      filters: [sensor],
      to,
      prefix: "house-7/",
      in: ["commands/#"],
    });
    await this.#ask(
      "POST",
      `/topic/messages?topic=${lamp}/set&delay=30m&key=${lamp.split(/[/ ]/).at(-1)}-off`,
      {
        state: "OFF",
      },
    );
  }

  async #connect(
    clientId: string,
    { name, password }: Account,
    options: mqtt.IClientOptions = {},
  ): Promise<mqtt.MqttClient> {
    const { host, port } = this.#node.mqtt;
    const login = { clientId, username: name, password, protocolVersion: 5, reconnectPeriod: 0 } as const;
    const kept = options.clean === false && { properties: { sessionExpiryInterval: 86_400 } };
    const client = await mqtt.connectAsync(`mqtt://${host}:${port}`, { ...login, ...kept, ...options });
    this.#clients.push(client);
    return client;
  }

  async #ask(method: string, path: string, body: unknown): Promise<unknown> {
    const headers = { authorization: basic(this.account), "content-type": "application/json" };
    const answer = await fetch(this.url + path, { method, headers, body: JSON.stringify(body) });
    if (!answer.ok) throw new Error(`${method} ${path}: ${await answer.text()}`);
    return answer.json();
  }
}
