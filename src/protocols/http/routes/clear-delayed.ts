/**
 * DELETE /delayed/all cancels delayed messages in bulk. It submits ordinary commands in small batches, so
 * that other commands can run in between.
 */

import type { IncomingMessage } from "node:http";
import * as z from "zod";
import { systemScheduler } from "../../../../common/scheduler.ts";
import { ANONYMOUS, type Identity } from "../../../base/access/model.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { filterMatches, isTopicFilter, isWildcard } from "../../../base/topic-names/topic-name.ts";
import type { DelayedView } from "../../../state-machine/delays/delay-view.ts";
import { controlledBy } from "../../../state-machine/delays/owners.ts";
import { accessError, assertMet } from "../access/requirement.ts";
import { type HttpContext, identityOf, submitted } from "../context.ts";
import { flag, Query } from "../request/query.ts";
import { countSchema, type Route, route, WRITE_ERRORS } from "./route.ts";

const CANCELLED_PER_STEP = 1_000;

export const selectionQuery = {
  topic: z.string().optional().describe("Selects the delayed messages for this topic or topic filter."),
  user: z
    .string()
    .min(1)
    .optional()
    .describe(
      "Selects the delayed messages of this publisher, or @anonymous for unauthenticated clients. Only an administrator may name another user.",
    ),
};

export interface DelayedSelection {
  /** The topic whose delayed messages are selected, or `null` if they may belong to any topic. */
  readonly topic: string | null;
  has(waiting: DelayedView): boolean;
}

/**
 * Returns a filter that selects, among the delayed messages that the client controls, those that match the
 * request's `topic` (a topic filter) and `user` (their publisher). Throws `invalid_filter` for a malformed
 * `topic`, and an authorization error if the client may not select that user.
 */
export function selectionOf(
  context: HttpContext,
  identity: Identity,
  query: { readonly topic?: string | undefined; readonly user?: string | undefined },
): DelayedSelection {
  const { topic: filter } = query;
  if (filter !== undefined && !isTopicFilter(filter)) throw new JangadaError("invalid_filter");
  const user = query.user && userNamed(query.user);
  if (user !== undefined && user !== identity.user) assertMaySelectOthers(context, identity);
  const isControlled = controlledBy(context.broker.state, identity);
  return {
    topic: filter === undefined || isWildcard(filter) ? null : filter,
    has: (waiting) =>
      isControlled(waiting) &&
      (user === undefined || waiting.user === user) &&
      (filter === undefined || filterMatches(filter, waiting.topic)),
  };
}

/** Returns the user that the parameter `user` names, which is "" for anonymous clients. */
export function userNamed(name: string): string {
  return name === ANONYMOUS ? "" : name;
}

function assertMaySelectOthers({ gate }: HttpContext, identity: Identity): void {
  if (gate.permissionsOf(identity).isAdmin) return;
  throw accessError(identity, "select the delayed messages of another user", "that needs a user in @admins");
}

/** Cancels one user's delayed message. Rejects with `delayed_not_found` if the client controls no such message. */
export function cancelOfUser(
  context: HttpContext,
  identity: Identity,
  { topic, key, user }: Pick<DelayedView, "topic" | "key" | "user">,
): Promise<unknown> {
  return submitted(context, { kind: "cancel-delay", topic, key, user }, identity);
}

class Sum {
  messages = 0;
  bytes = 0;

  add({ count, payloadBytes }: DelayedView): void {
    this.messages += count;
    this.bytes += payloadBytes;
  }
}

export const clearDelayedRoute: Route = route({
  operationId: "clearDelayed",
  method: "DELETE",
  path: "/delayed/all",
  tag: "messages",
  summary:
    "Cancels the user's delayed messages, or anybody's for an administrator, by filter, user or both; a failure may leave some uncancelled",
  requires: "delay",
  query: { ...selectionQuery, preview: flag.describe("Counts the messages without cancelling them.") },
  response: {
    status: 200,
    description: "The number of messages, and their total payload size in bytes.",
    body: z.object({ messages: countSchema, bytes: countSchema }).meta({ id: "ClearedDelayed" }),
  },
  errors: ["invalid_filter", "not_authorized", ...WRITE_ERRORS],
  before: assertSelects,
  async handle({ query, request }, context) {
    const { audit, broker, cluster, gate } = context;
    await cluster.readBarrier();
    const identity = await identityOf(context, request);
    const { topic, has } = selectionOf(context, identity, query);
    const permissions = gate.permissionsOf(identity);
    const isChosen = (waiting: DelayedView): boolean => has(waiting) && permissions.mayWrite(waiting.topic);
    const found = new Sum();
    let newest = 0;
    await systemScheduler.each(broker.state.delayed(topic), (waiting) => {
      if (!isChosen(waiting)) return;
      found.add(waiting);
      newest = Math.max(newest, waiting.number);
    });
    if (query.preview || newest === 0) return found;
    audit.note(request, [
      `cancel ${found.messages} delayed messages of ${JSON.stringify({ topic: query.topic, user: query.user })}`,
    ]);
    const end = audit.begin(request, identity);
    const cancelled = new Sum();
    try {
      // Cancel only the delayed messages that existed during the scan above. Otherwise a publisher that keeps
      // adding more could keep this request running forever.
      await cancelAll(
        context,
        request,
        { topic, has: (it) => it.number <= newest && isChosen(it) },
        cancelled,
      );
    } catch (error) {
      end(error instanceof JangadaError ? error.code : "internal");
      if (!(error instanceof JangadaError)) throw error;
      const outcome = `cancelled at least ${cancelled.messages} of ${found.messages} messages`;
      throw new JangadaError(error.code, `${error.message}; ${outcome}: repeat the request for the rest`);
    }
    end("done");
    return cancelled;
  },
});

/** Requires a `topic` or `user` parameter, so that forgetting it does not cancel every delayed message. */
function assertSelects({ url = "" }: IncomingMessage): void {
  if (!new Query(url).names().some((name) => name === "topic" || name === "user"))
    throw invalid("this route needs ?topic=FILTER, ?user=NAME or both; write # as %23");
}

async function cancelAll(
  context: HttpContext,
  request: IncomingMessage,
  { topic, has }: DelayedSelection,
  cancelled: Sum,
): Promise<void> {
  const step: DelayedView[] = [];
  const submitStep = async (): Promise<void> => {
    await context.guard.admit(request, (identity) => {
      for (const waiting of step) assertMet(context.gate, identity, "write", waiting.topic);
      return Promise.all(step.map((waiting) => cancel(context, identity, waiting, cancelled)));
    });
    step.length = 0;
  };
  for (const waiting of context.broker.state.delayed(topic)) {
    if (has(waiting) && step.push(waiting) === CANCELLED_PER_STEP) await submitStep();
    else if (systemScheduler.isDue()) await systemScheduler.nextTurn();
  }
  await submitStep();
}

async function cancel(
  context: HttpContext,
  identity: Identity,
  waiting: DelayedView,
  cancelled: Sum,
): Promise<void> {
  const { topic, key, user, dueMs } = waiting;
  // A `dueMs` of 0 means that the delayed message is no longer pending. Skip it, because cancelling by its
  // key could hit a newer message that reuses the key.
  if (dueMs === 0) return;
  try {
    await cancelOfUser(context, identity, { topic, key, user });
    cancelled.add(waiting);
  } catch (error) {
    if (!(error instanceof JangadaError && error.code === "delayed_not_found")) throw error;
  }
}
