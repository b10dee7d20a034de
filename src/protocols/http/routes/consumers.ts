/**
 * The /consumers routes, which list, create, update and delete consumers. The routes with which clients pull
 * and acknowledge a consumer's messages are in pull.ts.
 */

import type { IncomingMessage } from "node:http";
import * as z from "zod";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { REFUSED_QUEUE } from "../../../base/topic-names/topic-name.ts";
import { forecastRedrive } from "../../../services/queues/failed-jobs.ts";
import { SKIP_COUNTS_SINCE } from "../../../state-machine/cluster-version.ts";
import type { PutConsumerCommand } from "../../../state-machine/command.ts";
import { type Consumer, isBridgeDestination } from "../../../state-machine/consumers/consumer-view.ts";
import { rotateSecret } from "../../webhook/destination.ts";
import { sendTestMessage } from "../../webhook/test-message.ts";
import { assertMet } from "../access/requirement.ts";
import { awaitConsistency, consistency } from "../consistency.ts";
import {
  consumerOfWorker,
  consumerParams,
  mayMonitor,
  notFound,
  queueParams,
} from "../consumers/consumer-access.ts";
import { type ConsumerJson, consumerJson, consumerSchema, countWaiting } from "../consumers/consumer-json.ts";
import {
  addressesOf,
  assertUserPermissions,
  describeConsumerChange,
  millisecondsOf,
  patchConsumerSettings,
  patchSchema,
  putSchema,
  type ResolvedConsumerSettings,
  replaceConsumerSettings,
  replacementWarnings,
  seconds,
  testDestination,
  testSchema,
} from "../consumers/consumer-settings.ts";
import { redriveFailure, searchOf } from "../consumers/job-search.ts";
import { redriveRefused } from "../consumers/refused-redrive.ts";
import { type HttpContext, identityOf, isExposed, submitAsAdmin } from "../context.ts";
import { keyOfCursor, nextCursor, pageOf, pageQuery } from "../request/query.ts";
import { startPositionOf } from "../stream/start-position.ts";
import { countSchema, NO_CONTENT, type Route, route, WRITE_ERRORS } from "./route.ts";

const NUMBER = /^(?:0|[1-9]\d{0,14})$/;
const GRACE_SECONDS = 86_400;
const GRACE_SECONDS_MAX = 365 * GRACE_SECONDS;
/**
 * The maximum number of attempts at an update that conflicts with concurrent updates of the same consumer.
 */
const TRIES_MAX = 8;
const ONLY_LOCAL =
  "this node requires no authentication and listens beyond loopback, so only the local administrator may set a webhook or a bridge: run `jangada consumer` on the node's machine, or add a user first";
const CHANGE_ERRORS = ["consumer_not_found", "consumer_changed", ...WRITE_ERRORS] as const;

type Change = ResolvedConsumerSettings & Partial<Pick<PutConsumerCommand, "seek" | "isPaused" | "redrives">>;

function existing(consumer: Consumer | undefined, name: string): Consumer {
  if (consumer === undefined) throw notFound(name);
  return consumer;
}

/**
 * Throws unless the client may change a consumer's webhook or bridge destination from `before` to `after`,
 * and the new URLs are allowed.
 *
 * If authentication is disabled and other machines can reach the node, only an administrator on the node's
 * machine may do so. Anyone could otherwise make the node call internal services, or obtain a destination's
 * secrets.
 */
async function assertMaySet(
  context: HttpContext,
  request: IncomingMessage,
  before: string,
  after: string,
): Promise<void> {
  if (after === "" || after === before) return;
  const { guard } = context;
  if (guard.isOpenTo(request) && isExposed(context, request) && !(await guard.hasLocalSecret(request)))
    throw new JangadaError("not_authorized", ONLY_LOCAL);
  const known = addressesOf(before);
  for (const [at, url] of addressesOf(after).entries())
    if (!known.includes(url)) await context.checkDestination(url, at === 0 ? "to" : `fallbacks.${at - 1}`);
}

/**
 * Creates or updates a consumer. `make` computes the new settings from the current ones, and is called again
 * if a concurrent update commits first. No read barrier is needed here, because authorizing the request has
 * already made this node catch up with the leader.
 */
async function change<Made extends Change>(
  context: HttpContext,
  request: IncomingMessage,
  name: string,
  make: (before: Consumer | undefined) => Made | Promise<Made>,
): Promise<Made> {
  for (let tries = 1; ; tries += 1) {
    const before = context.consumers.byName(name);
    const revision = before?.revision ?? 0;
    const made = await make(before);
    const { settings, seek = null, isPaused = null, redrives = false } = made;
    await assertMaySet(context, request, before?.settings.destination ?? "", settings.destination);
    const skipped =
      context.broker.state.clusterVersion >= SKIP_COUNTS_SINCE && before !== undefined
        ? await context.monitoring.overview.skipped.ofConsumer({
            name,
            filters: settings.filters,
            seek: seek ?? 0,
          })
        : 0;
    try {
      await submitAsAdmin(context, request, {
        kind: "put-consumer",
        name,
        revision,
        settings,
        seek,
        isPaused,
        redrives,
        ...(skipped > 0 && { skipped }),
      });
      return made;
    } catch (error) {
      if (!(error instanceof JangadaError && error.code === "consumer_changed") || tries === TRIES_MAX)
        throw error;
    }
  }
}

/** Returns the response to a consumer update: the consumer, with its secret if one was just generated. */
async function changed(
  context: HttpContext,
  request: IncomingMessage,
  name: string,
  { secret }: ResolvedConsumerSettings,
): Promise<ConsumerJson> {
  const consumer = existing(context.consumers.byName(name), name);
  const lags = await countWaiting(context, [consumer]);
  const json = consumerJson(context, await identityOf(context, request), consumer, lags);
  return secret === null ? json : { ...json, secret };
}

export const consumerRoutes: readonly Route[] = [
  route({
    operationId: "listConsumers",
    method: "GET",
    path: "/consumers",
    tag: "consumers",
    summary: "Lists the consumers, oldest first",
    requires: "monitor",
    query: { ...pageQuery, consistency },
    response: {
      status: 200,
      description: "A page of consumers.",
      body: z.object({ consumers: z.array(consumerSchema), next: nextCursor }).meta({ id: "ConsumerPage" }),
    },
    errors: ["no_leader"],
    async handle({ query, request }, context) {
      const after = Number(keyOfCursor(query.cursor, (key) => NUMBER.test(key)));
      await awaitConsistency(context, query);
      const later = context.broker.state.consumers.page(after, query.limit + 1);
      const { rows, next } = pageOf(later, query.limit, ({ number }) => String(number));
      const lags = await countWaiting(context, rows);
      const identity = await identityOf(context, request);
      return { consumers: rows.map((consumer) => consumerJson(context, identity, consumer, lags)), next };
    },
  }),

  route({
    operationId: "showConsumer",
    method: "GET",
    path: "/consumers/:name",
    tag: "consumers",
    summary: "Shows a consumer; requires permission to read $SYS/# or to pull from the consumer",
    requires: "admission",
    params: consumerParams,
    query: { consistency },
    response: { status: 200, description: "The consumer.", body: consumerSchema },
    errors: ["not_authorized", "consumer_not_found", "no_leader"],
    async handle({ params: { name }, query, request }, context) {
      await awaitConsistency(context, query);
      const identity = await identityOf(context, request);
      const find = (): Consumer =>
        mayMonitor(context.gate, identity)
          ? existing(context.consumers.byName(name), name)
          : consumerOfWorker(context, identity, name, "see");
      const lags = await countWaiting(context, [find()]);
      // Look the consumer up again, which rechecks the client's permission to see it. That may have been
      // revoked while the consumer's lag was being counted.
      return consumerJson(context, identity, find(), lags);
    },
  }),

  route({
    operationId: "putConsumer",
    method: "PUT",
    path: "/consumers/:name",
    tag: "consumers",
    summary:
      "Creates a consumer or replaces its settings; an existing consumer keeps its cursor, paused state and secret, and its `as` and `workers` unless they are given",
    requires: "admin",
    params: consumerParams,
    query: {
      replace: z
        .boolean()
        .default(true)
        .describe(
          "If false, an existing consumer is left unchanged and the request fails with `consumer_exists`.",
        ),
    },
    body: putSchema,
    bodyBytesMax: limits.consumerBodyBytesMax,
    response: { status: 201, description: "The consumer was created.", body: consumerSchema },
    otherResponses: [
      { status: 200, description: "The existing consumer was updated.", body: consumerSchema },
    ],
    errors: ["invalid_filter", "invalid_cursor", "consumer_exists", "too_many_consumers", ...CHANGE_ERRORS],
    async handle({ params: { name }, query, body, request, reply }, context) {
      const { audit, broker } = context;
      const made = await change(context, request, name, async (before) => {
        if (before !== undefined && !query.replace) throw new JangadaError("consumer_exists");
        const { settings, secret } = replaceConsumerSettings(name, before?.settings, body);
        audit.note(request, describeConsumerChange(body, settings));
        assertUserPermissions(broker.state.access, settings);
        const isNew = before === undefined;
        const from = body.from ?? "latest";
        const seek = isNew ? await startPositionOf(context, reply.raw, settings.filters, "from", from) : null;
        const warnings = isNew ? [] : replacementWarnings(settings, body);
        return { settings, secret, isNew, seek, warnings };
      });
      made.warnings.forEach(context.warnings.to(reply.raw));
      if (!made.isNew) reply.code(200);
      return changed(context, request, name, made);
    },
  }),

  route({
    operationId: "changeConsumer",
    method: "PATCH",
    path: "/consumers/:name",
    tag: "consumers",
    summary:
      "Updates, pauses or resumes a consumer, or moves its cursor; null removes `to`, `as`, `workers`, `preset`, `headers`, `maxRate` or a bridge setting, and resets a retry setting to its default",
    requires: "admin",
    params: consumerParams,
    body: patchSchema,
    bodyBytesMax: limits.consumerBodyBytesMax,
    response: { status: 200, description: "The updated consumer.", body: consumerSchema },
    errors: ["invalid_filter", "invalid_cursor", ...CHANGE_ERRORS],
    async handle({ params: { name }, body, request, reply }, context) {
      const { audit, broker } = context;
      const made = await change(context, request, name, async (before) => {
        const { settings, secret } = patchConsumerSettings(name, existing(before, name).settings, body);
        audit.note(request, describeConsumerChange(body, settings));
        // Check that the user on whose behalf the consumer runs may access its topics, but only if this
        // update sets that user or those topics. A consumer whose user has lost access can thus still be
        // paused or repositioned.
        if (
          [body.as, body.filters, body.in, body.mappings, body.publisher].some((field) => field !== undefined)
        )
          assertUserPermissions(broker.state.access, settings);
        const seek =
          body.seek === undefined
            ? null
            : await startPositionOf(context, reply.raw, settings.filters, "seek", body.seek);
        return { settings, secret, seek, isPaused: body.paused ?? null };
      });
      return changed(context, request, name, made);
    },
  }),

  route({
    operationId: "deleteConsumer",
    method: "DELETE",
    path: "/consumers/:name",
    tag: "consumers",
    summary: "Deletes a consumer, but not its source topics or its dead-letter topic",
    requires: "admin",
    params: consumerParams,
    response: NO_CONTENT,
    errors: ["consumer_not_found", ...WRITE_ERRORS],
    async handle({ params: { name }, request }, context) {
      const { number } = existing(context.consumers.byName(name), name);
      const skipped = await context.monitoring.overview.skipped.ofConsumer({ name, filters: null });
      await submitAsAdmin(context, request, { kind: "delete-consumer", consumer: number });
      if (skipped > 0) context.metrics.dropped("skipped", skipped);
    },
  }),

  route({
    operationId: "redrive",
    method: "POST",
    path: "/consumers/:name/redrive",
    tag: "consumers",
    summary: "Redrives a consumer's dead letters, so that they are delivered again",
    requires: "admin",
    atOnce: limits.httpReadsAtOnce,
    params: queueParams,
    response: {
      status: 200,
      description: "The number of redriven dead letters. The consumer can deliver all of them.",
      body: z.object({ redriven: countSchema }).meta({ id: "Redriven" }),
    },
    errors: ["job_undeliverable", ...CHANGE_ERRORS],
    async handle(call, context) {
      const { name } = call.params;
      const search = searchOf(context, call);
      if (name === REFUSED_QUEUE) {
        const done = await redriveRefused(context, call.request, search);
        const failure = redriveFailure(done);
        if (failure !== null) throw failure;
        return { redriven: done.deliverable };
      }
      const forecast = await forecastRedrive(search);
      const failure = redriveFailure(forecast);
      if (failure !== null && forecast.deliverable === 0) throw failure;
      const { redriven } = await change(context, call.request, name, (before) => {
        const { settings, counts } = existing(before, name);
        return { settings, secret: null, redrives: true, redriven: counts.dead };
      });
      if (failure !== null) throw failure;
      return { redriven };
    },
  }),

  route({
    operationId: "testWebhook",
    method: "POST",
    path: "/consumers/:name/test",
    tag: "consumers",
    summary: "Sends a test message to a webhook, or to the address in the body; saves nothing",
    requires: "admin",
    params: consumerParams,
    query: {
      saved: z
        .boolean()
        .default(true)
        .describe("Whether the settings that the body omits are taken from the consumer, if it exists."),
    },
    body: testSchema.optional(),
    bodyBytesMax: limits.consumerBodyBytesMax,
    response: {
      status: 200,
      description: "The result of the test.",
      body: z
        .object({
          delivered: z.boolean().describe("Whether the endpoint accepted the message."),
          error: z.string().nullable().describe("Why the message was not delivered."),
        })
        .meta({ id: "WebhookTestResult" }),
    },
    errors: ["consumer_not_found", "no_leader"],
    async handle({ params: { name }, query, body = {}, request }, context) {
      const { audit, broker } = context;
      const saved = query.saved ? context.consumers.byName(name) : undefined;
      if (query.saved && body.to === undefined) existing(saved, name);
      const destination = testDestination(saved?.settings.destination ?? "", body);
      audit.note(request, describeConsumerChange(body, { destination }));
      await assertMaySet(context, request, "", destination);
      // Check the permission again, because it may have been revoked while the host name was being resolved.
      assertMet(context.gate, await identityOf(context, request), "admin");
      const webhook = { consumer: name, destination, dates: broker.state.calendar };
      const outcome = await sendTestMessage(context.consumers.sender, webhook, broker.nowMs());
      return outcome.kind === "done"
        ? { delivered: true, error: null }
        : { delivered: false, error: outcome.reason };
    },
  }),

  route({
    operationId: "rotateSecret",
    method: "POST",
    path: "/consumers/:name/rotate",
    tag: "consumers",
    summary: "Rotates a webhook's signing secret",
    requires: "admin",
    params: consumerParams,
    body: z
      .strictObject({
        graceSeconds: seconds(0, GRACE_SECONDS_MAX)
          .optional()
          .describe(
            `How long requests are also signed with the old secret. Defaults to ${GRACE_SECONDS} seconds.`,
          ),
      })
      .meta({ id: "SecretRotation" })
      .optional(),
    response: { status: 200, description: "The consumer, with its new `secret`.", body: consumerSchema },
    errors: CHANGE_ERRORS,
    async handle({ params: { name }, body, request }, context) {
      const graceSeconds = body?.graceSeconds ?? GRACE_SECONDS;
      context.audit.note(request, [`graceSeconds ${graceSeconds}`]);
      const made = await change(context, request, name, (before) => {
        const { settings } = existing(before, name);
        if (settings.destination === "")
          throw invalid("workers pull this consumer, so it has no secret: only a consumer with `to` has one");
        if (isBridgeDestination(settings.destination))
          throw invalid(
            "a bridge signs nothing; to change its credentials, set `password`, or `cert` and `key`",
          );
        const { destination, secret } = rotateSecret(
          settings.destination,
          millisecondsOf(graceSeconds),
          context.broker.nowMs(),
        );
        return { settings: { ...settings, destination }, secret };
      });
      return changed(context, request, name, made);
    },
  }),
];
