/**
 * Conditions, patches, transactions, requests and schedules in an upgrade: refused without a trace while an older process is left, and then
 * good for the values and the leases of the older build too. Each method rejects for a broken promise.
 */
import { strict as assert } from "node:assert";
import { recordsOf } from "../../lib/ask-cluster.js";
import type { Cluster } from "../../lib/cluster.js";
import type { ClusterNode } from "../../lib/cluster-node.js";
import type { Answer, Request } from "../../lib/http-client.js";
import {
  bodyOf,
  committing,
  expectConflict,
  type Held,
  IDLE_TRANSACTION,
  MQTT_CONFLICT,
  type MqttAnswer,
  patching,
  readValue,
  repeatable,
  writeOverMqtt,
  writing,
} from "../../lib/retained-api.js";
import {
  addJobs,
  askAt,
  checkRequests,
  checkSchedules,
  delayedOf,
  requesting,
  scheduling,
  takeJob,
  waitForTransactions,
  withMqtt,
} from "../harness/probes.js";

const OLD = '{"old":1}';
const NEW = '{"new":2}';
/** The older build retains a value in a topic for each way to change it. These are the payloads after the changes. */
const CHANGED = { write: NEW, patch: '{"old":1,"new":2}', transaction: NEW, mqtt: NEW } as const;
type Way = keyof typeof CHANGED;
const WAYS = Object.keys(CHANGED) as Way[];
const TICKS = "shop/ticks";
const CALLS = "shop/calls";
const CONSUMER = "shop";

const topicOf = (way: Way): string => `shop/${way}`;

export class Transactions {
  readonly #cluster: Cluster;
  #isNew = true;
  readonly #versions = new Map<Way, string>();
  /** The changes over HTTP. Each is sent with one Idempotency-Key, which a refusal must not use up. */
  #changes: readonly Request[] = [];
  readonly #answers: Answer[] = [];
  #refusals = 0;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** While all nodes run the older build. */
  async begin(): Promise<void> {
    const ask = askAt(await this.#cluster.leader());
    this.#isNew = (await ask(IDLE_TRANSACTION)).status === 404;
    for (const way of WAYS) this.#versions.set(way, bodyOf(await ask(writing(topicOf(way), OLD)), 201).id);
    const done: Held[] = [];
    if ((await ask(["GET", "/consumers"])).status !== 404) {
      await addJobs(ask, CONSUMER, "shop/jobs", 1);
      done.push(await takeJob(ask, CONSUMER));
    }
    const topic = topicOf("transaction");
    this.#changes = [
      writing(topicOf("write"), NEW, this.#old("write")),
      patching(topicOf("patch"), NEW, this.#old("patch")),
      committing({
        if: [{ topic, ...this.#old("transaction") }],
        publish: [{ topic, payload: NEW, retain: true }],
        done,
      }),
    ].map(repeatable);
  }

  /** At a replaced node or edge, while an older one is left. */
  async expectRefusal(node: ClusterNode): Promise<void> {
    if (!this.#isNew) return;
    const ask = askAt(node);
    for (const request of [
      ...this.#changes,
      writing(topicOf("write"), "", { absent: false }),
      writing(topicOf("write"), NEW, { absent: true }),
      patching(topicOf("patch"), NEW),
      requesting(CALLS, "early"),
      ...scheduling(TICKS),
    ]) {
      const { status, body } = await ask(request);
      const told = `${request[0]} ${request[1]} got ${status} ${body} at node ${node.id}, though an older process is left`;
      assert(status === 503 && body.includes('"upgrade_pending"'), told);
      this.#refusals += 1;
    }
    const answer = await this.#changeOverMqtt(node);
    assert(
      answer && answer.reasonCode >= 0x80 && answer.reason.includes("upgrade"),
      `a condition over MQTT got ${JSON.stringify(answer)} at node ${node.id}`,
    );
    this.#refusals += 1;
    await this.#expectUnchanged(node);
  }

  /** When all are replaced. */
  async use(): Promise<void> {
    await waitForTransactions(this.#cluster);
    const node = this.#cluster.edges[0] ?? (await this.#cluster.follower());
    await this.#expectUnchanged(node);
    const ask = askAt(node);
    for (const request of this.#changes) {
      const answer = await ask(request);
      bodyOf(answer, request[0] === "PATCH" ? 200 : 201);
      this.#answers.push(answer);
    }
    assert(
      (await this.#changeOverMqtt(node))?.reasonCode === 0,
      "a condition over MQTT is refused after the upgrade",
    );
    for (const request of scheduling(TICKS)) bodyOf(await ask(request), 201);
    await checkRequests(this.#cluster, CALLS);
  }

  /** After a restart of every node. Resolves with a line for the log. */
  async check(): Promise<string> {
    // The links between the nodes pass through this process, and its check of the crowd can hold them up long enough for an election.
    await waitForTransactions(this.#cluster);
    const sinceMs = Date.now();
    for (const node of [...this.#cluster.nodes, ...this.#cluster.edges]) {
      const ask = askAt(node);
      assert.deepEqual(await Promise.all(this.#changes.map(ask)), this.#answers);
      assert.equal((await this.#changeOverMqtt(node))?.reasonCode, MQTT_CONFLICT);
      for (const way of WAYS) {
        const { version, payload } = await readValue(ask, topicOf(way));
        assert.equal(payload, CHANGED[way]);
        expectConflict(await ask(writing(topicOf(way), "late", this.#old(way))), { version });
      }
    }
    await checkRequests(this.#cluster, CALLS);
    await checkSchedules(this.#cluster, TICKS, sinceMs);
    return `conditions, patches, transactions, requests and schedules were refused ${this.#refusals} times, and then worked, on values of the older build`;
  }

  #old(way: Way): { readonly version: string } {
    return { version: this.#versions.get(way) ?? "" };
  }

  #changeOverMqtt(node: ClusterNode): Promise<MqttAnswer | null> {
    return withMqtt(node, (client) =>
      writeOverMqtt(client, { topic: topicOf("mqtt"), payload: NEW }, this.#old("mqtt")),
    );
  }

  async #expectUnchanged(replaced: ClusterNode): Promise<void> {
    assert.deepEqual(await delayedOf(askAt(replaced), TICKS), []);
    for (const ask of this.#cluster.nodes.map(askAt))
      for (const way of WAYS)
        assert.deepEqual(await readValue(ask, topicOf(way)), { ...this.#old(way), payload: OLD });
    for (const topic of [TICKS, CALLS]) assert.deepEqual(await recordsOf(this.#cluster, topic), []);
  }
}
