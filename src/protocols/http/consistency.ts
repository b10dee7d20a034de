/**
 * Read consistency. A follower may lag behind writes that another node has acknowledged, so management reads wait until
 * it has caught up, unless `?consistency=local` is given. Streams and history do not wait; they report their position.
 */

import * as z from "zod";
import { JangadaError } from "../../base/errors.js";
import type { HttpContext } from "./context.js";

/** The event id of the newest message that this node has applied. */
export const POSITION_HEADER = "Jangada-Position";

/** The schema of the header that `positionHeader` makes. */
export const positionHeaderSchema = {
  [POSITION_HEADER]: z.string().describe("The newest message that this node has applied, as an event id."),
};

/** The parameter `?consistency=`. */
export const consistency = z
  .enum(["linearizable", "local"], "?consistency= is either local or linearizable")
  .default("linearizable")
  .describe("`local`: what this node knows now, which may be a moment behind the cluster.");

/** The queries of the requests that have waited. A request that takes turns waits before its turn, and need not do so again. */
const AWAITED = new WeakSet<object>();

/** Resolves when everything acknowledged before the request can be read here. Rejects with `no_leader`. */
export async function awaitConsistency(
  { cluster }: Pick<HttpContext, "cluster">,
  query: { readonly consistency?: z.output<typeof consistency> },
): Promise<void> {
  if (query.consistency !== "linearizable" || AWAITED.has(query)) return;
  await cluster.readBarrier();
  AWAITED.add(query);
}

/**
 * Runs `attempt`, and once more after catching up if it finds an unknown event id or topic: a client that switches
 * nodes may be ahead of this one.
 */
export async function caughtUp<Result>(
  { cluster }: Pick<HttpContext, "cluster">,
  attempt: () => Result,
): Promise<Result> {
  try {
    return attempt();
  } catch (error) {
    if (!mayBeDueToLag(error)) throw error;
  }
  await cluster.readBarrier();
  return attempt();
}

function mayBeDueToLag(error: unknown): boolean {
  return (
    error instanceof JangadaError && (error.code === "invalid_cursor" || error.code === "topic_not_found")
  );
}

/** The header that tells how far this node is. */
export function positionHeader({ broker }: Pick<HttpContext, "broker">): Readonly<Record<string, string>> {
  return { [POSITION_HEADER]: broker.eventId(broker.head) };
}

/** Whether an event id was resolved to an earlier position than its own: the reader has seen messages that a restore or a recovery lost. */
export function isLost(eventId: string, position: number): boolean {
  return Number.parseInt(eventId, 10) > position;
}
