/** Runs one bridge between a local broker and a remote mosquitto. It performs the test's steps, and records what each broker receives. */
import mqtt, { type MqttClient } from "mqtt";
import { delay, waitUntil } from "../../lib/support.ts";
import type { TcpProxy } from "../../lib/tcp-proxy.ts";
import { type Broker, PATIENCE_MS } from "./brokers.ts";
import type { Heard, Seen } from "./judge.ts";
import { ENDS, type End, fenceOf, type LineSet } from "./lines.ts";
import type { Publish, Step } from "./script.ts";

const FILTERS = ["#", "$SYS/broker/connection/#"];
const FENCE_MS = 250;
const LOOK_MS = 2;
/** How long to wait for retained messages. Jangada's bridge resends them half a second after it connects, and gives no sign if it has none. */
const RESTORE_MS = 1_000;
const OTHER = { near: "far", far: "near" } as const;

async function connect({ port }: Broker): Promise<MqttClient> {
  const client = await mqtt.connectAsync({ host: "127.0.0.1", port, protocolVersion: 5, reconnectPeriod: 0 });
  return client.on("error", () => undefined);
}

async function waitFor(what: string, condition: () => boolean): Promise<void> {
  if (!(await waitUntil(condition, PATIENCE_MS, LOOK_MS))) throw new Error(`waited in vain for ${what}`);
}

export class Pair {
  readonly #brokers: Readonly<Record<End, Broker>>;
  readonly #link: TcpProxy;
  readonly #prefixes: Readonly<Record<End, string>>;
  /** One client at each end of the bridge. It publishes there, and receives every message that arrives there. */
  readonly #clients = new Map<End, MqttClient>();
  #heard: Record<End, Heard[]> = { near: [], far: [] };
  /** For each end of the bridge, the number of its last marker message that has arrived at the other end. */
  readonly #crossed = { near: 0, far: 0 };
  #fence = 0;

  constructor(brokers: Readonly<Record<End, Broker>>, link: TcpProxy, { prefixes }: LineSet) {
    this.#brokers = brokers;
    this.#link = link;
    this.#prefixes = prefixes ?? { near: "", far: "" };
  }

  async begin(): Promise<void> {
    this.#link.set("closed");
    for (const end of ENDS) await this.#start(end, true);
    await this.#heal();
  }

  async close(): Promise<void> {
    for (const client of this.#clients.values()) client.end(true);
    this.#link.close();
    await Promise.all(ENDS.map((end) => this.#brokers[end].stop()));
  }

  async run({ fault, before, publishes }: Step): Promise<Record<End, Seen>> {
    this.#heard = { near: [], far: [] };
    if (fault === "cut" || before.length > 0) await this.#cut();
    for (const publish of before) await this.#publish(publish);
    if (fault !== null && fault !== "cut") {
      const end = fault.endsWith("near") ? "near" : "far";
      await this.#clients.get(end)?.endAsync();
      await this.#brokers[end].stop();
      await this.#cut();
      await this.#start(end, fault.startsWith("wipe"));
    }
    for (const publish of publishes) await this.#publish(publish);
    await (fault === null ? this.#settle() : this.#heal());
    const seen = async (end: End): Promise<Seen> => ({
      retained: await this.#retained(end),
      heard: this.#heard[end],
    });
    return { near: await seen("near"), far: await seen("far") };
  }

  /** Cuts the link. It then waits for a round trip to each broker, which gives the broker time to notice the closed connection. */
  async #cut(): Promise<void> {
    this.#link.set("closed");
    for (const client of this.#clients.values())
      if (client.connected) await client.publishAsync("fence/own", "", { qos: 1 });
  }

  async #heal(): Promise<void> {
    this.#link.set("open");
    await this.#settle();
    await delay(RESTORE_MS);
    await this.#settle();
  }

  async #start(end: End, isEmpty: boolean): Promise<void> {
    await this.#brokers[end].start(isEmpty);
    const client = await connect(this.#brokers[end]);
    this.#clients.set(end, client);
    client.on("message", (topic, bytes, { retain, qos }) => {
      const payload = String(bytes);
      if (topic === fenceOf(OTHER[end]))
        this.#crossed[OTHER[end]] = Math.max(this.#crossed[OTHER[end]], Number(payload));
      if (!topic.startsWith("fence/"))
        this.#heard[end].push({ topic: this.#plain(end, topic), payload, retain, qos });
    });
    await client.subscribeAsync(FILTERS, { qos: 1, rap: true, rh: 2 });
  }

  /** Removes the end's prefix from a topic. If the prefix is missing, the result is a name that matches no publish. */
  #plain(end: End, topic: string): string {
    const prefix = this.#prefixes[end];
    return topic.startsWith(prefix) ? topic.slice(prefix.length) : `unprefixed ${topic}`;
  }

  /** Publishes a message. QoS 0 has no acknowledgement, so this waits until the broker sends the message back. */
  async #publish({ end, topic, serial, qos, kind }: Publish): Promise<void> {
    const payload = kind === "deletion" ? "" : String(serial);
    const from = this.#heard[end].length;
    const options = { qos, retain: kind !== "plain" };
    await this.#clients.get(end)?.publishAsync(this.#prefixes[end] + topic, payload, options);
    await waitFor(`message ${serial} at its own broker`, () =>
      this.#heard[end].slice(from).some((one) => one.topic === topic && one.payload === payload),
    );
  }

  /**
   * Waits until the bridge is idle, by sending marker messages in both directions. The first markers show that the
   * bridge is connected and subscribed. The next markers follow the backlog and the retained messages, and the last
   * markers follow their acknowledgements.
   */
  async #settle(): Promise<void> {
    for (const end of [...ENDS, ...ENDS, ...ENDS]) {
      const first = this.#fence + 1;
      const hasCrossed = async (): Promise<boolean> => {
        this.#fence += 1;
        await this.#clients.get(end)?.publishAsync(fenceOf(end), String(this.#fence), { qos: 1 });
        return await waitUntil(() => this.#crossed[end] >= first, FENCE_MS, LOOK_MS);
      };
      if (!(await waitUntil(hasCrossed, PATIENCE_MS, 0)))
        throw new Error(`no message from the ${end} end crosses the bridge`);
    }
  }

  /** Returns a broker's retained messages, which are those that a new subscriber gets before its own message. */
  async #retained(end: End): Promise<Record<string, string>> {
    const client = await connect(this.#brokers[end]);
    const values: Record<string, string> = {};
    let isWhole = false;
    client.on("message", (topic, payload, { retain }) => {
      if (retain) values[this.#plain(end, topic)] = String(payload);
      isWhole ||= topic === "fence/reader";
    });
    try {
      await client.subscribeAsync(FILTERS, { qos: 1 });
      await client.publishAsync("fence/reader", "", { qos: 1 });
      await waitFor(`the retained messages of the ${end} end`, () => isWhole);
    } finally {
      await client.endAsync(true);
    }
    return values;
  }
}
