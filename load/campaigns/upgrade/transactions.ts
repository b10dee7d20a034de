import { strict as assert } from "node:assert";
import type { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import type { Answer } from "../../lib/http-client.ts";
import {
  bodyOf,
  committing,
  expectConflict,
  MQTT_CONFLICT,
  type MqttAnswer,
  patching,
  readValue,
  repeatable,
  writeOverMqtt,
  writing,
} from "../../lib/retained-api.ts";
import {
  addJobs,
  askAt,
  checkRequests,
  checkSchedules,
  scheduling,
  takeJob,
  withMqtt,
} from "../harness/probes.ts";
import type { Feature } from "./feature.ts";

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
  const ask = askAt(await cluster.leader());
  const versions = new Map<Way, string>();
  const old = (way: Way): { readonly version: string } => ({ version: versions.get(way) ?? "" });
  for (const way of WAYS) versions.set(way, bodyOf(await ask(writing(topicOf(way), OLD)), 201).id);
  await addJobs(ask, CONSUMER, "shop/jobs", 1);
  const done = [await takeJob(ask, CONSUMER)];
  const topic = topicOf("transaction");
  // Each request keeps its Idempotency-Key when it is sent again, and must then get the same response.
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
  for (const request of scheduling(TICKS)) bodyOf(await ask(request), 201);
  return {
    async use() {
      const node = cluster.edges[0] ?? (await cluster.follower());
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
      await checkRequests(cluster, CALLS);
    },
    async check() {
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
