/** The /schemas routes, which set, list and remove the JSON Schemas of topics, and try one on stored messages. */

import type { IncomingMessage } from "node:http";
import * as z from "zod";
import { systemScheduler } from "../../../../common/scheduler.ts";
import { limits } from "../../../base/limits/limits.ts";
import { PlannedChange } from "../../../services/schemas/conflicts.ts";
import { SchemaTrial, STORED_KINDS } from "../../../services/schemas/trial.ts";
import { compileNew, newCompiler } from "../../../services/schemas/validators.ts";
import { STRICT_SCHEMAS_SINCE } from "../../../state-machine/cluster-version.ts";
import type { ChangeSchemasCommand } from "../../../state-machine/schemas/commands.ts";
import { isSameSchema, type Refusal } from "../../../state-machine/schemas/schemas.ts";
import { awaitConsistency, consistency } from "../consistency.ts";
import { type HttpContext, requestPermissionsOf, submitAsAdmin } from "../context.ts";
import { timestamp } from "../message/envelope.ts";
import { entryLimit } from "../request/json-body.ts";
import { countSchema, type Json, NO_CONTENT, type Route, route, WRITE_ERRORS } from "./route.ts";

const filter = z
  .string("?filter= is missing: /schemas?filter=trucks/%2B/position")
  .min(1, "?filter= is empty; the # of a filter is written %23")
  .describe("The schema's topic filter. Encode `+` as `%2B`, and `#` as `%23`.");

const force = z
  .boolean()
  .default(false)
  .describe(
    "Makes the change even if retained values become invalid, or waiting delayed messages or schedules do not match. None is removed.",
  );

const jsonSchema = z
  .unknown()
  .refine((value) => value !== undefined, "a JSON Schema is missing")
  .describe("A JSON Schema of draft 2020-12, or of the draft that its `$schema` names: 2019-09, 7, 6 or 4.")
  .meta({ id: "JsonSchema" });

const warnings = z
  .array(z.string())
  .describe("The parts of a schema that have no effect, such as an unknown keyword.");

const refusalSchema = z
  .object({
    at: timestamp,
    topic: z.string(),
    reason: z.string().describe("Names the field and what is wrong with it."),
    user: z.string().optional(),
    clientId: z.string().optional().describe("The MQTT client id."),
    bridge: z.string().optional(),
  })
  .meta({ id: "SchemaRefusal" });

const listedSchema = z
  .object({
    filter: z.string(),
    schema: jsonSchema,
    refused: countSchema.describe("The number of invalid publishes and wills since this schema was set."),
    lastRefusal: refusalSchema
      .nullable()
      .describe("Null if there was none, or if its topic is denied to the client."),
  })
  .meta({ id: "TopicSchema" });

const changeSchema = z
  .object({
    changed: z.array(z.string()).describe("The filters whose schemas are new or different."),
    warnings,
  })
  .meta({ id: "SchemaChange" });

const trialSchema = z
  .object({
    checked: countSchema,
    invalid: countSchema,
    examples: z
      .array(
        z.object({
          kind: z.enum(STORED_KINDS),
          topic: z.string(),
          id: z.string().describe("The event id, the key of a delayed message, or the client id of a will."),
          reason: z.string(),
        }),
      )
      .describe("The first invalid message for each reason, up to 20."),
    next: z
      .string()
      .nullable()
      .describe("The `from` with which to check the rest of the history. Null at the end."),
    warnings,
  })
  .meta({ id: "SchemaTrial" });

/** A body has white space that the limit of a schema does not count. */
const ONE_BODY_BYTES_MAX = 4 * limits.schemaBytesMax;
const BODY_OBJECTS_MAX = 50_000;
const WITH_SCHEMA = {
  tag: "topics",
  requires: "admin",
  atOnce: 2,
  // Compiling takes long enough to hold up other routes' bodies.
  hasOwnBodyQueue: true,
  bodyBytesMax: ONE_BODY_BYTES_MAX,
  bodyEntries: () => entryLimit(BODY_OBJECTS_MAX, "so set fewer or smaller schemas at once"),
} as const;
const CHANGE_ERRORS = ["schema_conflict", ...WRITE_ERRORS] as const;
const SET_ERRORS = ["invalid_filter", "invalid_schema", "too_many_schemas", ...CHANGE_ERRORS] as const;

interface ChangeCall {
  readonly request: IncomingMessage;
  readonly query: { readonly force: boolean };
}

/** Call this after a read barrier, so that it sees the messages that were accepted before the request. */
async function change(
  context: HttpContext,
  { request, query }: ChangeCall,
  command: ChangeSchemasCommand,
): Promise<void> {
  const permissions = await requestPermissionsOf(context, request);
  const mayRead = (topic: string): boolean => permissions().mayRead(topic);
  if (!query.force) await new PlannedChange(context.broker, command, mayRead).assertNoConflict();
  await submitAsAdmin(context, request, command);
}

/** Call this after a read barrier too, so that it knows the cluster version. */
function setsStrictSchemas({ broker }: HttpContext): boolean {
  return broker.state.clusterVersion >= STRICT_SCHEMAS_SINCE;
}

async function setSchemas(
  context: HttpContext,
  call: ChangeCall,
  given: readonly { readonly filter: string; readonly schema: unknown }[],
): Promise<Json<typeof changeSchema>> {
  const set = given.map(({ filter, schema }) => ({ filter, text: JSON.stringify(schema) }));
  await context.cluster.readBarrier();
  const isStrict = setsStrictSchemas(context);
  const compiler = newCompiler();
  const warnings: string[] = [];
  await systemScheduler.each(set, (schema) => {
    for (const warning of compileNew(compiler, { ...schema, isStrict }).warnings)
      warnings.push(`${schema.filter}: ${warning}`);
  });
  const { schemas } = context.broker.state;
  const changed = set
    .filter(({ filter, text }) => !isSameSchema(schemas.get(filter), { text, isStrict }))
    .map(({ filter }) => filter);
  context.audit.note(
    call.request,
    changed.map((filter) => `set schema ${filter}`),
  );
  await change(context, call, { kind: "change-schemas", set, remove: [] });
  return { changed, warnings };
}

function refusalJson(
  { broker }: HttpContext,
  { atMs, topic, reason, user, clientId, bridge }: Refusal,
): Json<typeof refusalSchema> {
  const at = broker.state.calendar.dateOf(atMs);
  return {
    at,
    topic,
    reason,
    ...(user && { user }),
    ...(clientId && { clientId }),
    ...(bridge && { bridge }),
  };
}

export const schemaRoutes: readonly Route[] = [
  route({
    operationId: "listSchemas",
    method: "GET",
    path: "/schemas",
    tag: "topics",
    summary: "Lists the schemas, each with the count and the last of the publishes that it has refused",
    requires: "monitor",
    query: {
      filter: z.string().optional().describe("Returns only the schema with exactly this filter."),
      topic: z.string().optional().describe("Returns only the schema that applies to this topic."),
      consistency,
    },
    response: {
      status: 200,
      description:
        "The schemas, sorted by filter. Those whose topics are all denied to the client are omitted.",
      body: z.object({ schemas: z.array(listedSchema) }).meta({ id: "TopicSchemas" }),
    },
    errors: ["no_leader"],
    async handle({ query, request }, context) {
      await awaitConsistency(context, query);
      const permissions = (await requestPermissionsOf(context, request))();
      const stored = context.broker.state.schemas;
      const schemas = (query.topic === undefined ? stored.all() : [stored.of(query.topic) ?? []].flat())
        .filter(({ filter }) => (query.filter ?? filter) === filter && !permissions.hides(filter))
        .map(({ filter, text, refused, lastRefusal: last }) => ({
          filter,
          schema: JSON.parse(text),
          refused,
          lastRefusal: last !== null && permissions.mayRead(last.topic) ? refusalJson(context, last) : null,
        }));
      return { schemas };
    },
  }),

  route({
    ...WITH_SCHEMA,
    operationId: "setSchema",
    method: "PUT",
    path: "/schemas",
    summary: "Creates or replaces the schema for a topic filter",
    query: { filter, force },
    body: jsonSchema,
    response: {
      status: 200,
      description: "No node accepts an invalid publish from now on.",
      body: changeSchema,
    },
    errors: SET_ERRORS,
    handle: (call, context) => setSchemas(context, call, [{ filter: call.query.filter, schema: call.body }]),
  }),

  route({
    ...WITH_SCHEMA,
    operationId: "setSchemas",
    method: "POST",
    path: "/schemas",
    summary: "Creates or replaces several schemas atomically, and leaves the others as they are",
    query: { force },
    body: z
      .strictObject({
        schemas: z.array(z.strictObject({ filter: z.string(), schema: jsonSchema })).max(limits.schemasMax),
      })
      .meta({ id: "NewSchemas" }),
    bodyBytesMax: 4 * ONE_BODY_BYTES_MAX,
    response: {
      status: 200,
      description: "No node accepts an invalid publish from now on.",
      body: changeSchema,
    },
    errors: SET_ERRORS,
    handle: (call, context) => setSchemas(context, call, call.body.schemas),
  }),

  route({
    operationId: "removeSchema",
    method: "DELETE",
    path: "/schemas",
    tag: "topics",
    summary: "Removes a schema; its topics fall back to the next matching schema, if there is one",
    requires: "admin",
    query: { filter, force },
    response: NO_CONTENT,
    errors: ["schema_not_found", ...CHANGE_ERRORS],
    async handle(call, context) {
      const { filter } = call.query;
      context.audit.note(call.request, [`remove schema ${filter}`]);
      await context.cluster.readBarrier();
      await change(context, call, { kind: "change-schemas", set: [], remove: [filter] });
    },
  }),

  route({
    ...WITH_SCHEMA,
    operationId: "checkSchema",
    method: "POST",
    path: "/schemas/check",
    summary: "Tries a schema on the stored messages of a topic filter, and changes nothing",
    query: {
      filter,
      from: z.string().optional().describe("The `next` of the previous response."),
    },
    body: jsonSchema,
    response: {
      status: 200,
      description:
        "The result for a part of the history. The first response also covers retained messages, delayed messages and wills. Topics that have a more specific schema are left out.",
      body: trialSchema,
    },
    errors: ["invalid_filter", "invalid_schema", "invalid_cursor", "no_leader", "not_ready"],
    async handle({ query: { filter, from }, body, request }, context) {
      const { broker, cluster } = context;
      await cluster.readBarrier();
      const schema = { filter, text: JSON.stringify(body), isStrict: setsStrictSchemas(context) };
      const { validate, warnings } = compileNew(newCompiler(), schema);
      const permissions = await requestPermissionsOf(context, request);
      const trial = new SchemaTrial(broker, filter, validate, (topic) => permissions().mayRead(topic));
      if (from === undefined) await trial.checkWaiting();
      const next = await trial.checkHistory(from === undefined ? 0 : broker.positionOf(from));
      const { checked, invalid, examples } = trial;
      return { checked, invalid, examples, next: next === null ? null : broker.eventId(next), warnings };
    },
  }),
];
