import { strict as assert } from "node:assert";
import { recordsOf } from "../../lib/ask-cluster.js";
import type { Cluster } from "../../lib/cluster.js";
import type { ClusterNode } from "../../lib/cluster-node.js";
import type { Answer } from "../../lib/http-client.js";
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
import { expectPending, type Feature, lacks } from "./feature.js";

const OLD = '{"old":1}';
const NEW = '{"new":2}';
/** The expected payload after each way of changing a value. Each way has its own topic, which the older build has already written to. */
const CHANGED = { write: NEW, patch: '{"old":1,"new":2}', transaction: NEW, mqtt: NEW } as const;
type Way = keyof typeof CHANGED;
const WAYS = Object.keys(CHANGED) as Way[];
const TICKS = "shop/ticks";
const CALLS = "shop/calls";
const CONSUMER = "shop";

const topicOf = (way: Way): string => `shop/${way}`;

export async function transactions(cluster: Cluster): Promise<Feature> {
  const isNew = await lacks(cluster, ...IDLE_TRANSACTION);
  const ask = askAt(await cluster.leader());
  const versions = new Map<Way, string>();
  const old = (way: Way): { readonly version: string } => ({ version: versions.get(way) ?? "" });
  for (const way of WAYS) versions.set(way, bodyOf(await ask(writing(topicOf(way), OLD)), 201).id);
  const done: Held[] = [];
  if ((await ask(["GET", "/consumers"])).status !== 404) {
    await addJobs(ask, CONSUMER, "shop/jobs", 1);
    done.push(await takeJob(ask, CONSUMER));
  }
  const topic = topicOf("transaction");
  // Each request keeps its Idempotency-Key when it is sent again, which checks that a refusal does not use the key up.
  const changes = [
    writing(topicOf("write"), NEW, old("write")),
    patching(topicOf("patch"), NEW, old("patch")),
    committing({
      if: [{ topic, ...old("transaction") }],
      publish: [{ topic, payload: NEW, retain: true }],
      done,
    }),
  ].map(repeatable);
  const answers: Answer[] = [];
  const changeOverMqtt = (node: ClusterNode): Promise<MqttAnswer | null> =>
    withMqtt(node, (client) => writeOverMqtt(client, { topic: topicOf("mqtt"), payload: NEW }, old("mqtt")));
  const expectUnchanged = async (replaced: ClusterNode): Promise<void> => {
    assert.deepEqual(await delayedOf(askAt(replaced), TICKS), []);
    for (const ask of cluster.nodes.map(askAt))
      for (const way of WAYS)
        assert.deepEqual(await readValue(ask, topicOf(way)), { ...old(way), payload: OLD });
    for (const topic of [TICKS, CALLS]) assert.deepEqual(await recordsOf(cluster, topic), []);
  };
  return {
    isServedByEdges: true,
    async midway(node) {
      if (!isNew) return;
      await expectPending(node, [
        ...changes,
        writing(topicOf("write"), "", { absent: false }),
        writing(topicOf("write"), NEW, { absent: true }),
        patching(topicOf("patch"), NEW),
        requesting(CALLS, "early"),
        ...scheduling(TICKS),
      ]);
      const answer = await changeOverMqtt(node);
      assert(
        answer && answer.reasonCode >= 0x80 && answer.reason.includes("upgrade"),
        `a condition over MQTT got ${JSON.stringify(answer)} at node ${node.id}`,
      );
      await expectUnchanged(node);
    },
    async use() {
      await waitForTransactions(cluster);
      const node = cluster.edges[0] ?? (await cluster.follower());
      await expectUnchanged(node);
      const ask = askAt(node);
      for (const request of changes) {
        const answer = await ask(request);
        bodyOf(answer, request[0] === "PATCH" ? 200 : 201);
        answers.push(answer);
      }
      assert(
        (await changeOverMqtt(node))?.reasonCode === 0,
        "a condition over MQTT is refused after the upgrade",
      );
      for (const request of scheduling(TICKS)) bodyOf(await ask(request), 201);
      await checkRequests(cluster, CALLS);
    },
    async check() {
      // Wait for the cluster, because this process relays the nodes' traffic, and its checks can block it long enough to cause an election.
      await waitForTransactions(cluster);
      const sinceMs = Date.now();
      for (const node of [...cluster.nodes, ...cluster.edges]) {
        const ask = askAt(node);
        assert.deepEqual(await Promise.all(changes.map(ask)), answers);
        assert.equal((await changeOverMqtt(node))?.reasonCode, MQTT_CONFLICT);
        for (const way of WAYS) {
          const { version, payload } = await readValue(ask, topicOf(way));
          assert.equal(payload, CHANGED[way]);
          expectConflict(await ask(writing(topicOf(way), "late", old(way))), { version });
        }
      }
      await checkRequests(cluster, CALLS);
      await checkSchedules(cluster, TICKS, sinceMs);
      return "conditions, patches, transactions, requests and schedules work, on values of the older build";
    },
  };
}
