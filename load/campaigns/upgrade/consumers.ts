/** Tests that consumers and delayed messages work throughout an upgrade, also with messages from before it. */

import { strict as assert } from "node:assert";
import { recordsOf } from "../../lib/ask-cluster.ts";
import type { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { finish, pull } from "../../lib/consumer-api.ts";
import { type HistoryRecord, HttpConnection, type Request } from "../../lib/http-client.ts";
import { bodyOf } from "../../lib/retained-api.ts";
import { until, untilEqual } from "../harness/campaign.ts";
import { readStore } from "../harness/inspect.ts";
import { askAt, delayedOf } from "../harness/probes.ts";
import { TOPICS } from "./crowd.ts";
import { type Feature, putting } from "./feature.ts";

const CONSUMER = "archive";
const DELAYED_TOPIC = "later";
/** The delay of the test messages, which is long enough to span one or two restarts. */
const DELAY_SECONDS = 5;
const PUT_CONSUMER = putting(`/consumers/${CONSUMER}`, { filters: TOPICS, from: "earliest" });

function delaying(payload: string): Request {
  return ["POST", `/topic/messages?topic=${DELAYED_TOPIC}&delay=${DELAY_SECONDS}`, payload];
}

async function storedIds({ http }: ClusterNode): Promise<string[]> {
  return [...(await readStore(http, TOPICS)).values()].flat().map(({ id }) => id);
}

export async function consumersAndDelays(cluster: Cluster): Promise<Feature> {
  const storedByOld = (await storedIds(await cluster.leader())).length;
  assert(storedByOld > 0, "the older build has stored nothing");
  /** The due time of each delayed message. A message's payload is its index in this list. */
  const dueMs: number[] = [];
  const pulledIds: string[] = [];
  /** Resolves with the number of finished jobs. */
  const work = async ({ http }: ClusterNode, max: number): Promise<number> => {
    const connection = new HttpConnection(http);
    const pulled = await pull(connection, CONSUMER, `max=${max}&wait=1`);
    pulledIds.push(...pulled.messages.map(({ id }) => id));
    if (pulled.messages.length > 0) await finish(connection, CONSUMER, pulled);
    connection.close();
    return pulled.messages.length;
  };
  const useAt = async (node: ClusterNode): Promise<void> => {
    const ask = askAt(node);
    await until(`node ${node.id} takes a consumer`, async () => {
      const answer = await ask(PUT_CONSUMER);
      if (answer.status !== 503) bodyOf(answer, dueMs.length === 0 ? 201 : 200);
      return answer.status !== 503;
    });
    await work(node, Math.ceil(storedByOld / 2));
    dueMs.push(bodyOf<{ due: number }>(await ask(delaying(String(dueMs.length))), 201).due);
  };
  await useAt(await cluster.leader());
  return {
    midway: useAt,
    use: async () => useAt(await cluster.follower()),
    async check() {
      const node = await cluster.follower();
      while ((await work(node, 1000)) > 0);
      assert.deepEqual(
        pulledIds.sort(),
        (await storedIds(node)).sort(),
        "the jobs are not the stored messages",
      );
      await untilEqual("the waiting messages", () => delayedOf(askAt(node), DELAYED_TOPIC), []);
      const records = await recordsOf(cluster, DELAYED_TOPIC);
      const isRight = ({ payload, timestamp }: HistoryRecord, at: number): boolean =>
        payload === String(at) && new Date(timestamp).getTime() >= Number(dueMs[at]);
      assert(
        records.length === dueMs.length && records.every(isRight),
        `delayed messages were due at ${dueMs}, but their topic has ${JSON.stringify(records)}`,
      );
      return `a consumer got ${pulledIds.length} messages, ${storedByOld} from before the first restart; delayed messages: ${records.length}`;
    },
  };
}
