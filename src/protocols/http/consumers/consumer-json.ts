/** The JSON representation of a consumer in HTTP responses. */
import * as z from "zod";
import type { Identity } from "../../../base/access/model.ts";
import { limits } from "../../../base/limits/limits.ts";
import { PRESET_NAMES } from "../../../base/texts/notification-presets.ts";
import { readBridge } from "../../../services/consumers/bridge/bridge-settings.ts";
import { CONSUMER_STATES } from "../../../services/overview/base/report.ts";
import { stateOf } from "../../../services/overview/health/consumers.ts";
import { type LagTable, NO_LAG } from "../../../services/overview/statistics/lags.ts";
import { deniedAmong } from "../../../state-machine/consumers/consumer-permissions.ts";
import {
  type Consumer,
  hasOwnRetries,
  isBridgeDestination,
} from "../../../state-machine/consumers/consumer-view.ts";
import type { Dates } from "../../../state-machine/stream/calendar.ts";
import { describeBridge } from "../../bridge/destination.ts";
import { describeDestination, type ShownDestination } from "../../webhook/destination.ts";
import { mayName } from "../access/readable-topics.ts";
import type { HttpContext } from "../context.ts";
import { timestamp } from "../message/envelope.ts";
import { bridgeFields, bridgeState } from "./bridge-fields.ts";
import { isAuthorizedWorker } from "./consumer-access.ts";
import { retryFields } from "./retries.ts";

/** The placeholder that replaces a value which the client may not see. */
const HIDDEN = "***";

const count = z.int().min(0);

export const consumerSchema = z
  .object({
    name: z.string(),
    filters: z
      .array(z.string())
      .describe(
        "The consumer's topic filters. Its workers see those that are not denied to them; other clients see only those that they may read in full.",
      ),
    to: z
      .string()
      .nullable()
      .describe(
        `The URL of the webhook or bridge, with possible secrets masked. Non-administrators see \`${HIDDEN}\`. Null for a pull consumer.`,
      ),
    body: z
      .enum(["record", "payload"])
      .describe("What a webhook sends: the JSON record, or the raw payload."),
    preset: z
      .enum(PRESET_NAMES)
      .optional()
      .describe("The webhook's notification service, if it has one. Shown only to administrators."),
    chat: z.string().optional().describe("The Telegram chat. Shown only to administrators."),
    publisher: z
      .boolean()
      .optional()
      .describe("True if the webhook sends each message's publisher. Shown only to administrators."),
    headers: z
      .record(z.string(), z.string())
      .optional()
      .describe(
        `The webhook's custom headers, shown only to administrators. Each value is masked as \`${HIDDEN}\`.`,
      ),
    maxRate: z
      .number()
      .nullish()
      .describe("The rate limit in messages per second, if one is set. Shown only to administrators."),
    as: z
      .string()
      .nullable()
      .describe("The user whose permissions the consumer reads with. If null, it may read all topics."),
    workers: z
      .array(z.string())
      .optional()
      .describe("The users and groups that may pull, if the consumer has such a list."),
    order: z
      .enum(["none", "topic"])
      .describe(
        "The ordering guarantee. With `topic`, the messages of each topic are processed one at a time.",
      ),
    maxOpen: count.describe("The maximum number of messages that are leased or being pushed at a time."),
    ackWaitSeconds: z
      .number()
      .describe("The duration of a worker's lease, or the timeout for an endpoint's response."),
    maxAttempts: count.describe("The number of failed attempts after which a job becomes a dead letter."),
    backoffSeconds: z
      .array(z.number())
      .describe("The delay before each retry. The last value applies to all further retries."),
    ownRetries: retryFields.ownRetries,
    giveUpSeconds: z
      .number()
      .optional()
      .describe(
        "How long a webhook or bridge may deliver nothing before one repeatedly failing message becomes a dead letter. Absent for a pull consumer.",
      ),
    whenFull: z
      .enum(["refuse", "drop"])
      .optional()
      .describe(
        "Whether a full backlog refuses publishes to the consumer's topics, or loses its oldest messages. Absent for a webhook or a bridge, which always drops.",
      ),
    refusing: z
      .boolean()
      .optional()
      .describe("Whether publishes are being refused because the backlog is full. Absent unless it is true."),
    paused: z.boolean(),
    state: z
      .enum(CONSUMER_STATES)
      .describe(
        "The consumer's state. `down`: the webhook does not respond, or the bridge cannot connect. `unauthorized`: the consumer's user may read none of its filters.",
      ),
    node: z.string().nullable().describe("The node that runs the webhook or bridge."),
    lag: count.describe("The number of messages that are not yet completed, including those in progress."),
    lagExact: z.boolean().describe("Whether `lag` is exact rather than an estimate."),
    withheld: count
      .optional()
      .describe(
        "The number of messages that wait until the consumer's user or its workers may read them. They count as `lag` only in the state `unauthorized`. Absent if there are none.",
      ),
    open: count.describe("The number of messages that are leased to a worker or being pushed."),
    waitingPulls: count,
    done: count,
    retried: count.describe("The number of failed attempts that were retried."),
    lost: count.describe(
      "The number of messages that retention removed while they were waiting for delivery.",
    ),
    skipped: count.describe("The number of waiting messages that a seek or a change of the filters skipped."),
    dead: count.describe("The number of dead letters that have not been redriven or discarded."),
    lastError: z
      .object({ message: z.string(), at: timestamp })
      .nullable()
      .describe(
        `The most recent error. Its message is masked as \`${HIDDEN}\`, except for administrators and the workers of a pull consumer that have no deny rule on its topics.`,
      ),
    createdAt: timestamp,
    ...bridgeState,
    ...bridgeFields,
    secret: z
      .string()
      .optional()
      .describe("The webhook's signing secret. It is returned only by the request that generated it."),
  })
  .meta({ id: "Consumer" });

export type ConsumerJson = z.output<typeof consumerSchema>;

/** The figures of some consumers that take a count of stored messages. */
interface Waiting {
  readonly lags: LagTable;
  readonly withheld: LagTable;
}

export async function countWaiting(
  { monitoring }: HttpContext,
  consumers: readonly Consumer[],
): Promise<Waiting> {
  const { lags } = monitoring.overview;
  return { lags: await lags.ofConsumers(consumers), withheld: await lags.withheldOf(consumers) };
}

export function consumerJson(
  context: HttpContext,
  identity: Identity,
  consumer: Consumer,
  waiting: Waiting,
): ConsumerJson {
  const { name, settings, counts, lastError } = consumer;
  const permissions = context.gate.permissionsOf(identity);
  const pushed = pushOf(settings.destination);
  const isOwn = isAuthorizedWorker(context, identity, consumer);
  const { lag, lagExact } = waiting.lags.get(name) ?? NO_LAG;
  const withheld = waiting.withheld.get(name)?.lag ?? 0;
  // Show the error of a webhook or bridge only to administrators. It may quote a message or the destination
  // URL, whose path can be a secret. A worker's error may quote a job that is denied to this client.
  const maySeeError =
    permissions.isAdmin ||
    (isOwn && pushed === null && deniedAmong(permissions, settings.filters).length === 0);
  const { calendar } = context.broker.state;
  const { workers } = settings;
  return {
    name,
    filters: settings.filters.filter(
      (filter) => (isOwn && !permissions.hides(filter)) || mayName(permissions, filter),
    ),
    to: pushed && (permissions.isAdmin ? pushed.to : HIDDEN),
    body: pushed?.body ?? "record",
    as: settings.user === "" ? null : settings.user,
    ...(workers !== undefined && workers.length > 0 && pushed === null && { workers: [...workers] }),
    order: settings.order,
    maxOpen: settings.maxOpen,
    ackWaitSeconds: settings.ackWaitMs / 1_000,
    maxAttempts: settings.maxAttempts,
    backoffSeconds: settings.backoffMs.map((ms) => ms / 1_000),
    ...(pushed && !isBridgeDestination(settings.destination) && { ownRetries: hasOwnRetries(settings) }),
    ...(pushed && { giveUpSeconds: (settings.giveUpMs ?? limits.giveUpMs) / 1_000 }),
    ...(pushed === null && {
      whenFull: context.broker.state.consumers.isLossless(consumer) ? "refuse" : "drop",
    }),
    ...(consumer.isFull && { refusing: true }),
    paused: consumer.isPaused,
    state: stateOf(consumer),
    node: consumer.owner?.node ?? null,
    lag,
    lagExact,
    ...(withheld > 0 && { withheld }),
    open: consumer.open.size,
    waitingPulls: consumer.waitingPulls(context.broker.nowMs()),
    done: counts.done,
    retried: counts.retried,
    lost: counts.lost,
    skipped: counts.skipped,
    dead: counts.dead,
    lastError: lastError && {
      message: maySeeError ? lastError.message : HIDDEN,
      at: calendar.dateOf(lastError.atMs),
    },
    createdAt: calendar.dateOf(consumer.createdAtMs),
    ...(isBridgeDestination(settings.destination) && linkOf(consumer, calendar)),
    ...(permissions.isAdmin && pushed),
  };
}

/** Returns the webhook or bridge settings that administrators see, or `null` for a pull consumer. */
function pushOf(destination: string): Pick<ShownDestination, "to" | "body"> | null {
  if (isBridgeDestination(destination))
    return { ...describeBridge(readBridge(destination)), body: "payload" };
  return destination === "" ? null : describeDestination(destination);
}

function linkOf(
  { link, downSinceMs, counts }: Consumer,
  dates: Dates,
): Pick<ConsumerJson, keyof typeof bridgeState> {
  const since = link?.sinceMs ?? (downSinceMs || null);
  return {
    link: { connected: link !== null, since: since && dates.dateOf(since), protocol: link?.protocol ?? null },
    received: counts.received,
    refused: counts.refused,
  };
}
