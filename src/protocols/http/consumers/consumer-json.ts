/** The JSON representation of a consumer in HTTP responses. */
import * as z from "zod";
import type { Login } from "../../../base/access/model.js";
import { limits } from "../../../base/limits/limits.js";
import { readBridge } from "../../../services/consumers/bridge/bridge-settings.js";
import { stateOf } from "../../../services/overview/consumers.js";
import { type LagTable, NO_LAG } from "../../../services/overview/lags.js";
import { CONSUMER_STATES } from "../../../services/overview/report.js";
import { type Consumer, hasOwnRetries, isBridge } from "../../../state-machine/consumers/consumer-view.js";
import type { Dates } from "../../../state-machine/stream/calendar.js";
import { describeBridge } from "../../bridge/destination.js";
import { describeDestination, type ShownDestination } from "../../webhook/destination.js";
import { mayName } from "../access/readable-topics.js";
import type { HttpContext } from "../context.js";
import { timestamp } from "../message/envelope.js";
import { bridgeFields, bridgeState } from "./bridge-fields.js";
import { isWorker } from "./consumer-access.js";
import { retryFields } from "./retries.js";

/** The placeholder that replaces a value which the client may not see. */
const HIDDEN = "***";

const count = z.int().min(0);

export const consumerSchema = z
  .object({
    name: z.string(),
    filters: z
      .array(z.string())
      .describe("Those that the client may read wholly; all for the consumer's workers."),
    to: z
      .string()
      .nullable()
      .describe(
        `The address, with all that may be secret masked; \`${HIDDEN}\` for a client that is no administrator; null if workers pull.`,
      ),
    body: z
      .enum(["record", "payload"])
      .describe("What a webhook sends: the JSON record, or the bare payload."),
    headers: z
      .record(z.string(), z.string())
      .optional()
      .describe(`A webhook's own headers, for administrators; each value is \`${HIDDEN}\`.`),
    maxRate: z.number().nullish().describe("The most messages a second, if that is set; for administrators."),
    as: z
      .string()
      .nullable()
      .describe("The user with whose rights it reads. Without one it reads everything."),
    workers: z.array(z.string()).optional().describe("The users and groups that may pull, if it names them."),
    order: z
      .enum(["none", "topic"])
      .describe("With `topic`, the messages of each topic are handled one at a time."),
    maxOpen: count.describe("How many messages may be leased or pushed at a time."),
    ackWaitSeconds: z
      .number()
      .describe("The length of a lease, and the time that an endpoint has to answer."),
    maxAttempts: count.describe("After so many failed attempts, a job becomes a dead letter."),
    backoffSeconds: z.array(z.number()).describe("The waits before the retries; the last one repeats."),
    ownRetries: retryFields.ownRetries,
    giveUpSeconds: z.number().optional().describe("Only a webhook or a bridge has it."),
    paused: z.boolean(),
    state: z
      .enum(CONSUMER_STATES)
      .describe(
        "`down`: its endpoint does not answer, or its link cannot be made. `unauthorized`: its user may read none of its filters.",
      ),
    node: z.string().nullable().describe("The node that pushes it."),
    lag: count.describe("Messages that are not finished, the open ones among them."),
    lagExact: z.boolean().describe("False for an estimate."),
    open: count.describe("Messages that are leased to a worker, or being pushed."),
    waitingPulls: count,
    done: count,
    retried: count.describe("Failed attempts that were followed by another."),
    lost: count.describe("Messages that retention removed while they waited for an attempt."),
    dead: count.describe("Dead letters that were neither redriven nor discarded."),
    lastError: z
      .object({ message: z.string(), at: timestamp })
      .nullable()
      .describe(
        `The message is \`${HIDDEN}\` but for administrators, and for the workers that pull the consumer.`,
      ),
    createdAt: timestamp,
    ...bridgeState,
    ...bridgeFields,
    secret: z.string().optional().describe("The key of the signatures; only in the answer that made it."),
  })
  .meta({ id: "Consumer" });

export type ConsumerJson = z.output<typeof consumerSchema>;

export function consumerJson(
  context: HttpContext,
  login: Login,
  consumer: Consumer,
  lags: LagTable,
): ConsumerJson {
  const { name, settings, counts, lastError } = consumer;
  const rights = context.gate.rightsOf(login);
  const pushed = pushOf(settings.destination);
  const isOwn = isWorker(context, login, consumer);
  const { lag, lagExact } = lags.get(name) ?? NO_LAG;
  // Show the error of a webhook or bridge only to administrators. It may quote a message or the destination
  // URL, whose path can be a secret.
  const maySeeError = rights.isAdmin || (isOwn && pushed === null);
  const { calendar } = context.broker.state;
  return {
    name,
    filters: settings.filters.filter((filter) => isOwn || mayName(rights, filter)),
    to: pushed && (rights.isAdmin ? pushed.to : HIDDEN),
    body: pushed?.body ?? "record",
    as: settings.user === "" ? null : settings.user,
    ...(settings.workers && pushed === null && { workers: [...settings.workers] }),
    order: settings.order,
    maxOpen: settings.maxOpen,
    ackWaitSeconds: settings.ackWaitMs / 1_000,
    maxAttempts: settings.maxAttempts,
    backoffSeconds: settings.backoffMs.map((ms) => ms / 1_000),
    ...(pushed && !isBridge(settings.destination) && { ownRetries: hasOwnRetries(settings) }),
    ...(pushed && { giveUpSeconds: (settings.giveUpMs ?? limits.giveUpMs) / 1_000 }),
    paused: consumer.isPaused,
    state: stateOf(consumer),
    node: consumer.owner?.node ?? null,
    lag,
    lagExact,
    open: consumer.open.size,
    waitingPulls: consumer.waitingPulls(context.broker.nowMs()),
    done: counts.done,
    retried: counts.retried,
    lost: counts.lost,
    dead: counts.dead,
    lastError: lastError && {
      message: maySeeError ? lastError.message : HIDDEN,
      at: calendar.dateOf(lastError.atMs),
    },
    createdAt: calendar.dateOf(consumer.createdAtMs),
    ...(isBridge(settings.destination) && linkOf(consumer, calendar)),
    ...(rights.isAdmin && pushed),
  };
}

/** Returns the webhook or bridge settings that administrators see, or `null` for a pull consumer. */
function pushOf(destination: string): Pick<ShownDestination, "to" | "body"> | null {
  if (isBridge(destination)) return { ...describeBridge(readBridge(destination)), body: "payload" };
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
