/** POST /removals/count counts what an action would remove, so that a client can ask its user first. */

import type { ServerResponse } from "node:http";
import * as z from "zod";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { NO_REMOVALS, type Removals } from "../../../base/texts/removals.ts";
import { isTopicFilter } from "../../../base/topic-names/topic-name.ts";
import type { BacklogRelease } from "../../../services/retention/control.ts";
import {
  removedWithImports,
  removedWithTopic,
  removedWithUsers,
} from "../../../services/retention/removals.ts";
import {
  patchConsumerSettings,
  patchSchema,
  putSchema,
  replaceConsumerSettings,
} from "../consumers/consumer-settings.ts";
import type { HttpContext } from "../context.ts";
import { assertStored } from "../request/topic-path.ts";
import { findGroup, parseGroup } from "../shared-subscriptions/group-access.ts";
import { startPositionOf, startSchema } from "../stream/start-position.ts";
import { countSchema, positive, type Route, route } from "./route.ts";

export const removalsShape = {
  topics: countSchema.describe("The number of topics that are deleted or lose messages."),
  messages: countSchema.describe("The number of stored messages, including imported readings."),
  bytes: countSchema.describe("The total payload size of `messages` in bytes."),
  imported: positive.optional().describe("How many of `messages` are imported readings, if any."),
  retained: positive
    .optional()
    .describe("The number of retained messages, if any. Each may also be one of `messages`."),
  deadLetters: positive
    .optional()
    .describe(
      "The number of dead letters that lose their payload with the topic that they came from, if any.",
    ),
  delayed: positive.optional().describe("The number of delayed messages that are cancelled, if any."),
  incomplete: z
    .boolean()
    .optional()
    .describe("True if more may be removed, because the member could not read its stored messages."),
};

export const removalsSchema = z
  .object({
    ...removalsShape,
    skipped: positive
      .optional()
      .describe("The number of waiting messages that a session, consumer or group will not get, if any."),
    endedGroups: z
      .array(z.string())
      .readonly()
      .optional()
      .describe(
        "The shared subscriptions that end with their last worker's session and skip messages, if any.",
      ),
  })
  .meta({ id: "Removals" })
  .describe("What an action removes for good, or skips.");

const SUBJECTS = ["topic", "imported", "user", "session", "connection", "consumer", "group"] as const;

const actionSchema = z
  .strictObject({
    topic: z.string().optional().describe("Counts for deleting this topic."),
    imported: z.string().optional().describe("Counts for removing the imported readings of this filter."),
    user: z.string().optional().describe("Counts for removing this user."),
    session: z.string().optional().describe("Counts for deleting the session with this client id."),
    connection: z.string().optional().describe("Counts for disconnecting the MQTT client with this id."),
    consumer: z
      .string()
      .optional()
      .describe("Counts for deleting this consumer, or for changing it if `patch` or `put` is given."),
    patch: patchSchema.optional(),
    put: putSchema.optional(),
    group: z
      .string()
      .optional()
      .describe(
        "Counts for removing this shared subscription, `$share/NAME/FILTER`, or for moving it if `seek` is given.",
      ),
    seek: startSchema.optional().describe("Where `group` would continue."),
  })
  .meta({ id: "RemovingAction" });

type Action = z.output<typeof actionSchema>;

export const countRemovalsRoute: Route = route({
  operationId: "countRemovals",
  method: "POST",
  path: "/removals/count",
  // Limit concurrency, because a request may scan all topics, sessions or dead letters.
  atOnce: 2,
  tag: "topics",
  summary:
    "Counts the messages that would go with a topic, imported readings, a user, a session, a connection, a consumer or a group; changes nothing",
  requires: "admin",
  body: actionSchema,
  bodyBytesMax: limits.consumerBodyBytesMax,
  response: {
    status: 200,
    description:
      "What the action would remove, as counted by this member. A session, consumer or group takes along the messages that are past their retention and are kept only for it.",
    body: removalsSchema,
  },
  errors: ["invalid_topic", "invalid_filter", "invalid_cursor", "no_leader"],
  async handle({ body, reply }, context) {
    if (SUBJECTS.filter((subject) => body[subject] !== undefined).length !== 1)
      throw invalid(`give exactly one of ${SUBJECTS.join(", ")}`);
    const changes = [body.patch, body.put].filter((change) => change !== undefined);
    if (changes.length > (body.consumer === undefined ? 0 : 1))
      throw invalid("give at most one of patch and put, and only with consumer");
    if (body.seek !== undefined && body.group === undefined) throw invalid("give seek only with group");
    await context.cluster.readBarrier();
    return count(context, reply.raw, body);
  },
});

/** Counts the messages that a change of backlogs skips, and those that retention then removes. */
export async function previewRelease(context: HttpContext, release: BacklogRelease): Promise<Removals> {
  const removes = await context.ofMember().retention.previewRelease(release);
  return { ...removes, ...(await context.monitoring.overview.skipped.of(release)) };
}

async function count(context: HttpContext, response: ServerResponse, action: Action): Promise<Removals> {
  const { broker } = context;
  const preview = (release: BacklogRelease): Promise<Removals> => previewRelease(context, release);
  const { topic, imported, user, session, connection, consumer: name = "", patch, put } = action;
  if (topic !== undefined) {
    assertStored(topic);
    return removedWithTopic(broker, topic);
  }
  if (imported !== undefined) {
    if (!isTopicFilter(imported)) throw new JangadaError("invalid_filter");
    return removedWithImports(broker, imported);
  }
  if (user !== undefined) return removedWithUsers(broker, preview, new Set([user]));
  // A session without an expiry ends with its connection.
  if (connection !== undefined && broker.state.sessions.byClientId(connection)?.expirySeconds !== 0)
    return NO_REMOVALS;
  const id = session ?? connection;
  if (id !== undefined) return preview({ endsSession: ({ clientId }) => clientId === id });
  if (action.group !== undefined) {
    const group = findGroup(context, parseGroup(action.group));
    if (group === undefined) return NO_REMOVALS;
    const { number, filter } = group;
    const seek =
      action.seek === undefined
        ? undefined
        : await startPositionOf(context, response, [filter], "seek", action.seek);
    return preview({ group: { number, seek } });
  }

  const before = context.consumers.byName(name)?.settings;
  if (before === undefined) return NO_REMOVALS;
  const after = patch
    ? patchConsumerSettings(name, before, patch)
    : put && replaceConsumerSettings(name, before, put);
  const filters = after?.settings.filters ?? null;
  const seek =
    patch?.seek === undefined
      ? undefined
      : await startPositionOf(context, response, filters ?? [], "seek", patch.seek);
  if (seek === undefined && filters !== null && before.filters.every((filter) => filters.includes(filter)))
    return NO_REMOVALS;
  return preview({ consumer: { name, filters, seek } });
}
