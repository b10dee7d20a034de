/** Commits changes to the access rules, and declares what the routes that make them have in common. */
import type { IncomingMessage } from "node:http";
import * as z from "zod";
import { systemScheduler } from "../../../../common/scheduler.ts";
import type { AccessChange } from "../../../base/access/model.ts";
import { newSigningKey } from "../../../services/security/cookies.ts";
import { assertApplicable, describeAccessChange } from "../access/changes.ts";
import { type HttpContext, submitAsAdmin } from "../context.ts";

/**
 * Returns a change to the access rules that creates the key with which the cluster signs login cookies and
 * stream tickets. Returns an empty list if that key already exists.
 */
export function signingKeyChanges({ broker }: HttpContext): readonly AccessChange[] {
  return broker.state.access.key === "" ? [{ op: "set-key", key: newSigningKey() }] : [];
}

export const closedFlag = z
  .boolean()
  .describe("Whether this request turned on authentication for the cluster.");

/**
 * Commits access changes atomically. In the result, `closed` is true if they made the cluster start requiring
 * authentication.
 */
export async function commitAccessChanges(
  context: HttpContext,
  request: IncomingMessage,
  changes: readonly AccessChange[],
): Promise<{ readonly closed: boolean }> {
  const { audit, broker } = context;
  // Yield to the event loop between the following steps, so that Raft heartbeats are not held up. With many
  // changes, each step blocks for tenths of a second.
  await systemScheduler.nextTurn();
  assertApplicable(changes);
  if (changes.length === 0) return { closed: false };
  audit.note(request, changes.map(describeAccessChange));
  await systemScheduler.nextTurn();
  const removed = changes.flatMap((change) => (change.op === "remove-user" ? change.name : []));
  const ending = broker.state.sessions
    .ofUsers(new Set(removed))
    .filter(({ identity }) => identity.by === "password");
  const skipped = ending.length === 0 ? 0 : await context.monitoring.overview.skipped.ofSessions(ending);
  const wasClosed = broker.state.access.isClosed;
  await submitAsAdmin(context, request, {
    kind: "change-access",
    changes: [...signingKeyChanges(context), ...changes],
  });
  if (skipped > 0) context.metrics.dropped("skipped", skipped);
  return { closed: !wasClosed && broker.state.access.isClosed };
}

export const warningList = z
  .array(z.string())
  .optional()
  .describe("Warnings about changes that are valid but probably unintended.");

/**
 * The errors of routes that read access rules. They include `no_leader`, because these reads wait for a
 * leader.
 */
export const READ_ERRORS = ["invalid_request", "no_leader"] as const;
