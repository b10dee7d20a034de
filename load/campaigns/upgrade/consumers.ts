/**
 * Consumers and delays in an upgrade. If the older build has them, they work throughout. Otherwise they are refused while it is there, and
 * afterwards good for the messages of before too.
 */
import mqtt from "mqtt";
import type { Cluster } from "../../lib/cluster.js";
import type { ClusterNode } from "../../lib/cluster-node.js";
import { askJson, finish, JSON_BODY, pull } from "../../lib/consumer-api.js";
import {
  type Answer,
  askOnce,
  type HistoryRecord,
  HttpConnection,
  readHistory,
} from "../../lib/http-client.js";
import { waitUntil } from "../../lib/support.js";
import { readStore } from "../harness/inspect.js";
import { TOPICS } from "./crowd.js";

const CONSUMER = "archive";
const DELAYED_TOPIC = "later";
/** It waits through a restart or two. */
const DELAY_SECONDS = 5;
const PATIENCE_MS = 120_000;
const POLL_MS = 200;

function putConsumer({ http }: ClusterNode): Promise<Answer> {
  const settings = JSON.stringify({ filters: TOPICS, from: "earliest" });
  return askOnce(http, "PUT", `/consumers/${CONSUMER}`, settings, JSON_BODY);
}

function postDelayed({ http }: ClusterNode, payload: string): Promise<Answer> {
  return askOnce(http, "POST", `/topic/messages?topic=${DELAYED_TOPIC}&delay=${DELAY_SECONDS}`, payload);
}

/** The reason string of the PUBACK to a delayed publish; `undefined` for none. */
async function mqttRefusal(node: ClusterNode): Promise<string | undefined> {
  const client = await mqtt.connectAsync({ ...node.mqtt, protocolVersion: 5, reconnectPeriod: 0 });
  let reason: string | undefined;
  client.on("packetreceive", (packet) => {
    if (packet.cmd === "puback" && (packet.reasonCode ?? 0) >= 0x80) reason = packet.properties?.reasonString;
  });
  await client.publishAsync(`$delayed/1/${DELAYED_TOPIC}`, "refused", { qos: 1 }).catch(() => undefined);
  await client.endAsync();
  return reason;
}

export class ConsumersAndDelays {
  readonly #cluster: Cluster;
  readonly #report: (detail: string) => void;
  #isNew = true;
  #storedByOld = 0;
  /** A delayed message's payload is its place in this list. */
  readonly #dueMs: number[] = [];
  /** The ids of the pulled messages. */
  readonly #pulled: string[] = [];

  constructor(cluster: Cluster, report: (detail: string) => void) {
    this.#cluster = cluster;
    this.#report = report;
  }

  /** While all nodes run the older build. */
  async begin(): Promise<void> {
    const leader = await this.#cluster.leader();
    this.#isNew = (await askOnce(leader.http, "GET", "/consumers")).status === 404;
    this.#storedByOld = (await this.#storedIds(leader)).length;
    if (this.#storedByOld === 0) throw new Error("the older build has stored nothing");
    if (!this.#isNew) await this.#useAt(leader);
  }

  /** At a replaced node, while an older one is left. An older node would stop at a command that it does not know. */
  async tryMidway(node: ClusterNode): Promise<void> {
    if (!this.#isNew) return this.#useAt(node);
    const answers = { "a consumer": await putConsumer(node), "a delay": await postDelayed(node, "refused") };
    for (const [what, { status, body }] of Object.entries(answers)) {
      if (status !== 503 || !body.includes('"upgrade_pending"'))
        this.#report(`${what} got ${status} ${body} at node ${node.id}, though an older member is left`);
    }
    const reason = await mqttRefusal(node);
    if (!reason?.includes("upgrade"))
      this.#report(
        `a delay over MQTT got the reason ${reason} at node ${node.id}, though an older member is left`,
      );
  }

  /** When all nodes are replaced. */
  async use(): Promise<void> {
    await this.#useAt(await this.#cluster.follower());
  }

  /** Puts the consumer, finishes some jobs, and delays a message. */
  async #useAt(node: ClusterNode): Promise<void> {
    let made: Answer | undefined;
    const isDecided = async (): Promise<boolean> => {
      made = await putConsumer(node);
      return made.status !== 503;
    };
    await waitUntil(isDecided, PATIENCE_MS, POLL_MS);
    if (made?.status !== (this.#dueMs.length === 0 ? 201 : 200))
      throw new Error(`no consumer at node ${node.id}: ${made?.status} ${made?.body}`);
    await this.#work(node, Math.ceil(this.#storedByOld / 2));
    const { status, body } = await postDelayed(node, String(this.#dueMs.length));
    if (status !== 201) throw new Error(`no delay at node ${node.id}: ${status} ${body}`);
    this.#dueMs.push((JSON.parse(body) as { due: number }).due);
  }

  /** With the load stopped. Resolves with a line for the log. */
  async check(): Promise<string> {
    const node = await this.#cluster.follower();
    while ((await this.#work(node, 1000)) > 0);
    const stored = await this.#storedIds(node);
    if (String(stored.sort()) !== String(this.#pulled.sort()))
      this.#report(
        `the consumer got ${this.#pulled.length} messages, which are not the ${stored.length} stored ones`,
      );
    const connection = new HttpConnection(node.http);
    const isOver = async (): Promise<boolean> =>
      (await askJson<{ delayed: unknown[] }>(connection, "GET", "/delayed")).delayed.length === 0;
    await waitUntil(isOver, PATIENCE_MS, POLL_MS);
    const records: HistoryRecord[] = [];
    await readHistory(connection, DELAYED_TOPIC, (record) => records.push(record));
    connection.close();
    const isRight = ({ payload, timestamp }: HistoryRecord, at: number): boolean =>
      payload === String(at) && new Date(timestamp).getTime() >= Number(this.#dueMs[at]);
    if (records.length !== this.#dueMs.length || !records.every(isRight))
      this.#report(
        `delayed messages were due at ${this.#dueMs}, but their topic has ${JSON.stringify(records)}`,
      );
    return `a consumer got ${this.#pulled.length} messages, ${this.#storedByOld} from before the first restart; delayed messages: ${records.length}`;
  }

  /** Resolves with the number of finished jobs. */
  async #work({ http }: ClusterNode, max: number): Promise<number> {
    const connection = new HttpConnection(http);
    try {
      const pulled = await pull(connection, CONSUMER, `max=${max}&wait=1`);
      this.#pulled.push(...pulled.messages.map(({ id }) => id));
      if (pulled.messages.length > 0) await finish(connection, CONSUMER, pulled);
      return pulled.messages.length;
    } finally {
      connection.close();
    }
  }

  async #storedIds({ http }: ClusterNode): Promise<string[]> {
    return [...(await readStore(http, TOPICS)).values()].flat().map(({ id }) => id);
  }
}
