/**
 * Checks the publishers of the load's messages, including its wills and retained values. A message has none
 * while a process from before 1.2.0 runs, and the right one otherwise, on every member and edge.
 */

import { strict as assert } from "node:assert";
import type { Cluster } from "../../lib/cluster.js";
import type { ClusterNode } from "../../lib/cluster-node.js";
import { type HistoryRecord, HttpConnection, readHistory } from "../../lib/http-client.js";
import { bodyOf } from "../../lib/retained-api.js";
import { keyInPayload, parseKey } from "../harness/history.js";
import { askAt } from "../harness/probes.js";
import { ALL_TOPICS, RETAINED_TOPICS } from "./crowd.js";
import type { Feature } from "./feature.js";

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

/** Returns whether a node has recorded the publisher of the markers, as it does from release 1.2.0. */
async function recordsPublishers(node: ClusterNode): Promise<boolean> {
  const connection = new HttpConnection(node.http);
  const markers: HistoryRecord[] = [];
  const start = { after: null, query: "&publisher=true" };
  try {
    await readHistory(connection, MARKER_TOPIC, (record) => markers.push(record), start);
  } finally {
    connection.close();
  }
  return markers.some(({ publisher }) => Boolean(publisher));
}

export async function publishers(cluster: Cluster): Promise<Feature> {
  const everyNode = [...cluster.nodes, ...cluster.edges];
  const leader = await cluster.leader();
  /** The positions of the last message that was stored before the upgrade, and of the first after it. */
  let oldThrough = await mark(leader);
  const wasRecording = await recordsPublishers(leader);
  let newFrom = Number.POSITIVE_INFINITY;
  return {
    async midway(node) {
      oldThrough = await mark(node);
    },
    async use() {
      // A node has applied the upgrade once it acknowledges a publish. Its second publish follows all that it
      // had accepted until then.
      for (const node of [...everyNode, ...everyNode]) newFrom = await mark(node);
    },
    async check() {
      const counts = { old: 0, new: 0 };
      for (const node of everyNode) {
        const records = await recordsAt(node);
        for (const record of records) {
          const position = positionOf(record);
          const mayLack = position < newFrom && record.publisher === null;
          const lacks = !wasRecording && (position <= oldThrough || mayLack);
          const expected = lacks ? null : publisherOf(record);
          const told = `node ${node.id} has the publisher ${JSON.stringify(record.publisher)} for ${record.id} in ${record.topic}`;
          assert.deepEqual(record.publisher, expected, told);
        }
        counts.old = records.filter((record) => positionOf(record) <= oldThrough).length;
        counts.new = records.filter((record) => positionOf(record) >= newFrom).length;
        assert(counts.old > 0 && counts.new > 0, `node ${node.id} lacks old or new messages`);
      }
      if (wasRecording)
        return `${counts.old} messages from before the upgrade and ${counts.new} later ones have the right publisher`;
      return `${counts.old} messages from before the upgrade have no publisher, and ${counts.new} later ones have the right one`;
    },
  };
}
