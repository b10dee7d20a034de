/** Checks that the members have stored every message that was acknowledged to the writers. */

import type { Cluster } from "../../lib/cluster.ts";
import type { Campaign } from "../harness/campaign.ts";
import type { StoredTopics } from "../harness/checker.ts";
import type { History } from "../harness/history.ts";
import { checkStores, readStore } from "../harness/inspect.ts";
import { WRITERS_TOPIC } from "./writers.ts";

const EQUAL_WITHIN_MS = 90_000;
const PAGE_LIMIT = 200;

/**
 * Waits until all members have caught up, and reports each difference between their stores and the history. Resolves with the
 * number of acknowledged messages that a member lacks, or with null if the members did not catch up.
 */
export async function checkStored(
  outcome: Campaign,
  cluster: Cluster,
  history: History,
): Promise<number | null> {
  const behind = await cluster.waitUntilEqual(EQUAL_WITHIN_MS);
  if (behind !== null) {
    outcome.report("stuck", `after the repair: ${behind}`);
    return null;
  }
  const stores = new Map<number, StoredTopics>();
  for (const { id, http } of cluster.nodes)
    stores.set(id, await readStore(http, [WRITERS_TOPIC], new Map(), PAGE_LIMIT));
  const found = checkStores(history, stores);
  outcome.reportAll("after the repair", found);
  return found.filter(({ kind }) => kind === "missing").length;
}
