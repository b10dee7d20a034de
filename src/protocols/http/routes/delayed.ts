/** The /delayed routes, which list and cancel pending delayed messages. */

import * as z from "zod";
import { systemScheduler } from "../../../../common/scheduler.ts";
import { RANKED_PER_CHECK, TopN } from "../../../../common/top-n.ts";
import type { Identity } from "../../../base/access/model.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { isTopicName } from "../../../base/topic-names/topic-name.ts";
import { nextRunMs } from "../../../services/schedules/next-run.ts";
import { type DelayedView, STOP_REASONS } from "../../../state-machine/delays/delay-view.ts";
import { controlledBy, controlsAll } from "../../../state-machine/delays/owners.ts";
import { isDelayKey, KEY_RULE } from "../../delay-rules.ts";
import { assertMet } from "../access/requirement.ts";
import { awaitConsistency, consistency } from "../consistency.ts";
import { submitted } from "../context.ts";
import { delayKey, due, scheduleFields, scheduleJson } from "../request/delay.ts";
import { flag, keyOfCursor, nextCursor, pageOf, pageQuery } from "../request/query.ts";
import {
  cancelOfUser,
  clearDelayedRoute,
  type DelayedSelection,
  selectionOf,
  selectionQuery,
  userNamed,
} from "./clear-delayed.ts";
import {
  countSchema,
  NO_CONTENT,
  positive,
  type Route,
  type RouteContext,
  route,
  WRITE_ERRORS,
} from "./route.ts";

type DueOrderKey = Pick<DelayedView, "dueMs" | "number">;
/**
 * A delayed message to be listed, with a copy of the due time and number by which the list is sorted. The
 * copy is needed because the message may be published while the list is being built. That changes its own
 * `dueMs`, which would break the sort order.
 */
type Found = DueOrderKey & { readonly waiting: DelayedView };

/** The error's text does not depend on whether another user has the key, which would reveal that message. */
const NONE_OF_USER =
  "you have no delayed message with this topic and key; to cancel another user's, authenticate as that user or as an administrator";

const CURSOR_KEY = /^\d{1,15}\/\d{1,15}$/;

const waitingSchema = z
  .object({
    topic: z.string(),
    key: delayKey,
    due,
    ...scheduleFields,
    stopped: z
      .enum(STOP_REASONS)
      .optional()
      .describe(
        "Why the message will be dropped when it is due, unless the cause is fixed: its publisher may not write the topic, or the topic does not exist and is not created automatically.",
      ),
    count: positive.describe("The number of messages, which is more than 1 for a batch."),
    bytes: countSchema.describe("The total payload size in bytes."),
    user: z
      .string()
      .nullable()
      .describe(
        "The publisher's user name, or empty if it was unauthenticated. During a rolling upgrade, null if it is another user and the client may not read $SYS/#.",
      ),
  })
  .meta({ id: "DelayedMessage" });

/** A page is first looked for among this many of the earliest publishes for each of its rows. */
const EARLIEST_PER_ROW = 4;

function byDueTime(one: DueOrderKey, other: DueOrderKey): number {
  return one.dueMs - other.dueMs || one.number - other.number;
}

function parseCursor(cursor: string | undefined): DueOrderKey {
  const key = keyOfCursor(cursor, (text) => CURSOR_KEY.test(text)) ?? "0/0";
  const [dueMs = 0, number = 0] = key.split("/").map(Number);
  return { dueMs, number };
}

/**
 * Returns one page of up to `limit` delayed messages, ordered by due time. `after` is the sort key at which
 * the previous page ended. Only topics that the client may read or write are included.
 */
async function firstAfter(
  { broker, gate }: RouteContext,
  identity: Identity,
  {
    selection,
    after,
    limit,
  }: { readonly selection: DelayedSelection; readonly after: DueOrderKey; readonly limit: number },
): Promise<readonly Found[]> {
  const permissions = gate.permissionsOf(identity);
  const first = new TopN<Found>(limit, byDueTime);
  const nowMs = broker.nowMs();
  const isListed = (found: Found): boolean => {
    const { topic } = found.waiting;
    const isWanted = byDueTime(found, after) > 0 && selection.has(found.waiting);
    return isWanted && (permissions.mayWrite(topic) || permissions.mayRead(topic));
  };
  const offer = (waiting: DelayedView): void =>
    first.offer(
      { number: waiting.number, dueMs: nextRunMs(broker.state, waiting, nowMs), waiting },
      isListed,
    );
  // If the publishes that are due first fill the page, only a schedule can come between them.
  const { delays } = broker.state;
  const earliest = selection.topic === null ? delays.earliest(EARLIEST_PER_ROW * limit) : [];
  const fillsPage =
    earliest.filter((waiting) => isListed({ number: waiting.number, dueMs: waiting.dueMs, waiting }))
      .length >= limit;
  const candidates = fillsPage
    ? [earliest, delays.schedules.values()]
    : [broker.state.delayed(selection.topic)];
  for (const some of candidates) await systemScheduler.each(some, offer, RANKED_PER_CHECK);
  return first.sorted();
}

export const delayedRoutes: readonly Route[] = [
  route({
    operationId: "listDelayed",
    method: "GET",
    path: "/delayed",
    tag: "messages",
    summary:
      "Lists the user's delayed messages and schedules by due time, or everybody's for an administrator",
    requires: "delay",
    query: {
      ...selectionQuery,
      stopped: flag.describe("Lists only the entries that have a `stopped` reason."),
      ...pageQuery,
      consistency,
    },
    response: {
      status: 200,
      description: "A page of delayed messages and schedules.",
      body: z.object({ delayed: z.array(waitingSchema), next: nextCursor }).meta({ id: "DelayedPage" }),
    },
    errors: ["invalid_filter", "not_authorized", "no_leader"],
    async handle({ query, request }, context) {
      const { cursor, limit } = query;
      const after = parseCursor(cursor);
      await awaitConsistency(context, query);
      const identity = await context.guard.admit(request, (known) => known);
      const { broker } = context;
      const stopOf = (waiting: DelayedView) =>
        waiting.stopReason(broker.state.access, broker.topics.get(waiting.topic) !== undefined);
      const { topic, has } = selectionOf(context, identity, query);
      const found = await firstAfter(context, identity, {
        selection: { topic, has: (waiting) => has(waiting) && (!query.stopped || stopOf(waiting) !== null) },
        after,
        limit: limit + 1,
      });
      const { rows, next } = pageOf(found, limit, ({ dueMs, number }) => `${dueMs}/${number}`);
      // Check the client's permissions again, because they may have changed while the delayed messages
      // were being searched.
      const permissions = context.gate.permissionsOf(identity);
      const isControlled = controlledBy(broker.state, identity);
      const delayed = rows
        .filter(({ waiting }) => isControlled(waiting))
        .filter(({ waiting: { topic } }) => permissions.mayWrite(topic) || permissions.mayRead(topic))
        .map(({ dueMs, waiting }) => {
          const { topic, key, count, payloadBytes, user, schedule } = waiting;
          const named = [identity.user, ""].includes(user) || permissions.mayRead("$SYS/#") ? user : null;
          return {
            topic,
            key,
            due: context.broker.state.calendar.dateOf(dueMs),
            ...scheduleJson(schedule),
            stopped: stopOf(waiting) ?? undefined,
            count,
            bytes: payloadBytes,
            user: named,
          };
        });
      return { delayed, next };
    },
  }),

  route({
    operationId: "cancelDelayed",
    method: "DELETE",
    path: "/delayed",
    tag: "messages",
    summary:
      "Cancels the user's delayed message or schedule by topic and key, or everybody's for an administrator; requires permission to write the topic",
    requires: "delay",
    query: {
      topic: z.string().min(1).describe("The topic to which the message would be published."),
      key: z.string().min(1).describe("The key of the delayed message or the schedule."),
      user: z
        .string()
        .min(1)
        .optional()
        .describe("Cancels only this user's message; use @anonymous for unauthenticated clients."),
    },
    response: NO_CONTENT,
    errors: ["invalid_topic", "not_authorized", "delayed_not_found", ...WRITE_ERRORS],
    async handle({ query: { topic, key, user }, request }, context) {
      if (!isTopicName(topic)) throw new JangadaError("invalid_topic");
      if (!isDelayKey(key)) throw invalid(`?key= is ${KEY_RULE}`);
      await context.guard.admit(request, async (identity) => {
        assertMet(context.gate, identity, "write", topic);
        try {
          if (user === undefined) await submitted(context, { kind: "cancel-delay", topic, key }, identity);
          else await cancelOfUser(context, identity, { topic, key, user: userNamed(user) });
        } catch (error) {
          const isMissing = error instanceof JangadaError && error.code === "delayed_not_found";
          if (!isMissing || controlsAll(context.broker.state, identity)) throw error;
          throw new JangadaError("delayed_not_found", NONE_OF_USER);
        }
      });
    },
  }),

  clearDelayedRoute,
];
