/**
 * Makes HTTP reads linearizable. Before serving a read of the management API, a node waits until it has
 * caught up with the leader, unless the request has `?consistency=local`.
 *
 * Event streams and message history normally do not wait. Instead, the `Jangada-Position` header tells the
 * client how current the response is.
 */

import * as z from "zod";
import { JangadaError } from "../../base/errors.ts";
import type { HttpContext } from "./context.ts";

/**
 * The name of the response header that carries an event id from which the client can continue reading. It
 * usually identifies the newest message that this node has applied.
 */
export const POSITION_HEADER = "Jangada-Position";

/**
 * The OpenAPI schema of the `Jangada-Position` response header, which identifies the newest message that this
 * node has applied.
 */
export const positionHeaderSchema = {
  [POSITION_HEADER]: z.string().describe("The event id of the newest message that this node has applied."),
};

/** The schema of the `?consistency=` query parameter. */
export const consistency = z
  .enum(["linearizable", "local"], "?consistency= is either local or linearizable")
  .default("linearizable")
  .describe(
    "The read consistency. `linearizable` includes every write acknowledged before the request. `local` returns this node's current state, which may lag behind the cluster.",
  );

/**
 * The parsed queries of the read requests that have already waited for this node to catch up with the leader.
 * `awaitConsistency` can be called twice for one request, before it is queued and again in its handler. This
 * set lets the second call return immediately.
 */
const AWAITED = new WeakSet<object>();

/**
 * For a linearizable read, waits until this node has applied every write acknowledged before the request.
 * Rejects with `no_leader`.
 */
export async function awaitConsistency(
  { cluster }: Pick<HttpContext, "cluster">,
  query: { readonly consistency?: z.output<typeof consistency> },
): Promise<void> {
  if (query.consistency !== "linearizable" || AWAITED.has(query)) return;
  await cluster.readBarrier();
  AWAITED.add(query);
}

/**
 * Runs `attempt`. If it fails on an unknown event id or topic, catches up with the leader and retries once,
 * because a client that comes from another node may be ahead of this one.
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

/**
 * Returns the `Jangada-Position` header, with the event id of the newest message that this node has applied.
 */
export function positionHeader({ broker }: Pick<HttpContext, "broker">): Readonly<Record<string, string>> {
  return { [POSITION_HEADER]: broker.eventId(broker.head) };
}

/**
 * Returns whether a client's event id names a message that no longer exists, because the cluster was restored
 * from a backup or recovered to an older state. `position` is where the broker will resume that client, from
 * `broker.positionOf(eventId)`.
 */
export function isLost(eventId: string, position: number): boolean {
  return Number.parseInt(eventId, 10) > position;
}
