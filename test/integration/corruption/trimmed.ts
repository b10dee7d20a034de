/**
 * Makes the nodes write `.trims` files, so that the campaign can damage them. These files record which messages
 * retention has removed, so this module overfills a topic. The campaign's checks do not read that topic.
 */

import { readdirSync } from "node:fs";
import type { Course } from "../../../load/campaigns/harness/scenario.ts";
import type { ClusterNode } from "../../../load/lib/cluster-node.ts";
import { HttpConnection, topicPath } from "../../../load/lib/http-client.ts";
import { waitUntil } from "../../../load/lib/support.ts";
import { FILE_KINDS } from "./damage.ts";

const TOPIC = "trimmed";
const KEPT_BYTES = 1_000;
const MESSAGES = 40;
const BODY = "x".repeat(500);
/** Retention is applied every ten seconds. */
const TRIMMED_TIMEOUT_MS = 30_000;

/** Publishes more than the topic retains, and waits until every node has a `.trims` file or the timeout passes. */
export async function trimOnAll({ cluster }: Course): Promise<void> {
  const leader = await cluster.leader();
  const connection = new HttpConnection(leader.http);
  try {
    const topic = JSON.stringify({ name: TOPIC, retention: { bytes: KEPT_BYTES } });
    // In later rounds the topic already exists, so the result is ignored.
    await connection.ask("POST", "/topics", topic, { "content-type": "application/json" });
    for (let nth = 0; nth < MESSAGES; nth += 1) {
      const { status, body } = await connection.ask("POST", `${topicPath(TOPIC)}/messages`, BODY);
      if (status >= 300) throw new Error(`${TOPIC} takes nothing: ${status} ${body}`);
    }
  } finally {
    connection.close();
  }
  await waitUntil(() => cluster.nodes.every(hasTrimmed), TRIMMED_TIMEOUT_MS);
}

function hasTrimmed({ place }: ClusterNode): boolean {
  return readdirSync(place.dataDir, { recursive: true, encoding: "utf8" }).some((name) =>
    FILE_KINDS["list of trims"].test(name),
  );
}
