/** Checks the publishers of the load's messages, including its wills and retained values, on every member and edge. */

import { strict as assert } from "node:assert";
import type { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { type HistoryRecord, HttpConnection, readHistory } from "../../lib/http-client.ts";
import { bodyOf } from "../../lib/retained-api.ts";
import { keyInPayload, parseKey } from "../harness/history.ts";
import { askAt } from "../harness/probes.ts";
import { ALL_TOPICS, RETAINED_TOPICS } from "./crowd.ts";
import type { Feature } from "./feature.ts";

const MARKER_TOPIC = "markers/publishers";

const positionOf = ({ id }: HistoryRecord): number => Number.parseInt(id, 10);

/** Publishes a message at a node, and resolves with its position. */
async function mark(node: ClusterNode): Promise<number> {
  const answer = await askAt(node)(["POST", `/topic/messages?topic=${MARKER_TOPIC}`, "marker"]);
  return positionOf(bodyOf<HistoryRecord>(answer, 201));
}

/** Returns the true publisher of a message of the load. The cluster has no users, so an HTTP client has no name. */
function publisherOf({ payload = "" }: HistoryRecord): object {
  const name = parseKey(keyInPayload(payload))?.publisher ?? "";
  return name.startsWith("http-") ? {} : { clientId: name };
}

async function recordsAt(node: ClusterNode): Promise<HistoryRecord[]> {
  const connection = new HttpConnection(node.http);
  const records: HistoryRecord[] = [];
  const start = { after: null, query: "&publisher=true" };
  try {
    for (const topic of ALL_TOPICS)
      await readHistory(connection, topic, (record) => records.push(record), start);
  } finally {
    connection.close();
  }
  const filter = encodeURIComponent("upgrade/#");
  const answer = await askAt(node)(["GET", `/retained?topic=${filter}&publisher=true`]);
  const { messages } = bodyOf<{ messages: HistoryRecord[] }>(answer, 200);
  assert.equal(messages.length, RETAINED_TOPICS.length, `node ${node.id} lacks a retained value`);
  return [...records, ...messages];
}

export async function publishers(cluster: Cluster): Promise<Feature> {
  /** The position of the last message that was stored before the upgrade. */
  let oldThrough = await mark(await cluster.leader());
  return {
    async midway(node) {
      oldThrough = await mark(node);
    },
    async check() {
      const counts = { old: 0, new: 0 };
      for (const node of [...cluster.nodes, ...cluster.edges]) {
        const records = await recordsAt(node);
        for (const record of records) {
          const told = `node ${node.id} has the publisher ${JSON.stringify(record.publisher)} for ${record.id} in ${record.topic}`;
          assert.deepEqual(record.publisher, publisherOf(record), told);
        }
        counts.old = records.filter((record) => positionOf(record) <= oldThrough).length;
        counts.new = records.length - counts.old;
        assert(counts.old > 0 && counts.new > 0, `node ${node.id} lacks old or new messages`);
      }
      return `${counts.old} messages from before the upgrade and ${counts.new} later ones have the right publisher`;
    },
  };
}
