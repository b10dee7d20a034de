/** Publishes batches on many connections, as fast as the nodes respond. */

import type { ClusterNode } from "../../lib/cluster-node.ts";
import { HttpConnection } from "../../lib/http-client.ts";
import { letters } from "../../lib/noise.ts";
import { delay } from "../../lib/support.ts";
import { isSuccess } from "../harness/publishers.ts";

const CONNECTIONS_PER_NODE = 64;
const MESSAGES_PER_BATCH = 1_000;
const MESSAGE_BYTES = 100;
const REFUSED_PAUSE_MS = 100;
const NDJSON = { "content-type": "application/x-ndjson" };

/** Floods the nodes for this long. Resolves with a sentence about the responses, which shows whether they were overloaded. */
export async function flood(nodes: readonly ClusterNode[], durationMs: number): Promise<string> {
  const body = Buffer.from(
    Array.from({ length: MESSAGES_PER_BATCH }, () => `${letters(MESSAGE_BYTES)}\n`).join(""),
  );
  const statuses = new Map<number | "none", number>();
  const connections = nodes.flatMap(({ http }) =>
    Array.from({ length: CONNECTIONS_PER_NODE }, () => new HttpConnection(http)),
  );
  let isOver = false;
  const publishers = connections.map(async (connection, at) => {
    while (!isOver) {
      const answer = await connection
        .ask("POST", `/topics/flood-${at}/messages`, body, NDJSON)
        .catch(() => null);
      if (isOver) return;
      const status = answer?.status ?? "none";
      statuses.set(status, (statuses.get(status) ?? 0) + 1);
      if (answer === null || !isSuccess(answer)) await delay(REFUSED_PAUSE_MS);
    }
  });
  await delay(durationMs);
  isOver = true;
  for (const connection of connections) connection.close();
  await Promise.all(publishers);
  const counts = [...statuses].map(([status, count]) => `${status}: ${count}`);
  return `batches by status: ${counts.sort().join(", ")}`;
}
