/** The JSON with which HTTP responses describe a shared subscription, which is also called a group. */
import * as z from "zod";
import { LISTED_MAX } from "../../../services/overview/clients/shares.ts";
import { READABLE_PARTS } from "../../../services/shared-subscriptions/group-status.ts";
import { SHARE_ORDERS } from "../../../state-machine/shared-subscriptions/commands.ts";
import { END_REASONS } from "../../../state-machine/shared-subscriptions/shared-group.ts";
import { timestamp } from "../message/envelope.ts";

const count = z.int().min(0);

export const orderSchema = z
  .enum(SHARE_ORDERS)
  .describe(
    "With `topic`, the messages of each key go to one worker, in order. With `none`, the workers take turns.",
  );

export const settingsSchema = z
  .object({
    order: orderSchema,
    levels: z
      .int()
      .min(1)
      .nullable()
      .describe("The number of leading topic levels that form a key. Null for the whole topic name."),
  })
  .meta({ id: "ShareSettings" });

const dropsSchema = z
  .object({
    total: count,
    backlogFull: count.describe(
      "Messages that were dropped because the backlog was full, so that retention removed them.",
    ),
    noWorker: count.describe(
      "Messages that no worker could take, and that were not queued because they or all workers had QoS 0.",
    ),
    workerLeft: count.describe(
      "The backlog that the group had when it ended, and unacknowledged messages that could not go to another worker.",
    ),
    undeliverable: count.describe(
      "Messages that had expired or been deleted, that their worker could not receive, or that an operator discarded while they were failing.",
    ),
    skipped: count.describe("Waiting messages that an operator skipped with a seek."),
  })
  .meta({ id: "ShareDrops" });

const workerSchema = z
  .object({
    clientId: z.string(),
    connected: z.boolean(),
    qos: count.max(2),
    inFlight: count.describe(
      "The number of messages that are assigned to the worker. It may not have been sent all of them yet.",
    ),
    mayRead: z
      .enum(READABLE_PARTS)
      .nullable()
      .describe("How many of the group's topics the worker may get. Null while it is offline."),
  })
  .meta({ id: "ShareWorker" });

const endSchema = z
  .object({
    at: timestamp,
    reason: z
      .enum(END_REASONS)
      .describe(
        "The last worker unsubscribed, its session expired, it connected with a clean start, or its session was removed; or an operator `removed` the group.",
      ),
  })
  .meta({ id: "ShareEnd" });

export const groupSchema = z
  .object({
    filter: z.string().describe("The topic filter, without `$share/NAME/`."),
    connected: count.describe("The number of connected workers."),
    offline: count.describe("The number of workers that are offline and have a persistent session."),
    restricted: count.describe("The number of connected workers that may read only some of the topics."),
    unauthorized: count.describe(
      "The number of connected workers that may read none of the topics, or are not among `namedWorkers`.",
    ),
    workers: z
      .array(workerSchema)
      .describe(`Up to ${LISTED_MAX} workers, those with the most unacknowledged messages first.`),
    namedWorkers: z
      .array(z.string())
      .describe(
        "The users and @groups that may be workers, besides administrators. If empty, any reader may.",
      ),
    timeoutSeconds: count
      .nullable()
      .describe(
        "How long a worker may hold messages without acknowledging any, before it is disconnected if another is idle. Null for no limit.",
      ),
    permanent: z
      .boolean()
      .describe("Whether an operator has created the group, so that it lasts without workers."),
    ended: endSchema.nullable().describe("When and why the group ended. Null while it collects messages."),
    backlog: count.describe("The number of messages that wait for a worker."),
    backlogExact: z.boolean().describe("False while `backlog` is an estimate, which it is during a replay."),
    withheld: count.describe(
      "How many messages of `backlog` are known to wait because no connected worker may read them.",
    ),
    inFlight: count.describe("The number of messages that workers have not acknowledged."),
    failing: count.describe(
      "The number of unfinished messages at which workers have repeatedly disconnected.",
    ),
    dead: count.describe("The number of dead letters that have not been redriven or discarded."),
    deadTopic: z.string().describe("The topic of the group's dead letters."),
    drops: dropsSchema.describe(
      "The messages that the group has dropped since it began. A message that was passed to a worker at QoS 0 is not tracked.",
    ),
  })
  .meta({ id: "ShareGroup" });

export const groupDetailsSchema = z
  .object({
    name: z.string().describe("The group, as in `$share/NAME/FILTER`."),
    ...settingsSchema.shape,
    ...groupSchema.shape,
  })
  .meta({ id: "ShareGroupDetails" });
