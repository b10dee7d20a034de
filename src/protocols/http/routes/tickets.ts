/**
 * POST /tickets gives an authenticated client a signed URL for one event stream. A web page on any site can
 * open that URL with `EventSource`, without needing other credentials.
 */
import * as z from "zod";
import type { Warn } from "../../../../common/units.ts";
import { invalid } from "../../../base/errors.ts";
import { authenticationLimits } from "../../../base/limits/limits.ts";
import type { TicketScope } from "../../../services/security/tickets.ts";
import { presenceOf } from "../../presence-rules.ts";
import { SINCE_RULE, sinceOf, timeMsOf } from "../../replay-rules.ts";
import { assertMet } from "../access/requirement.ts";
import { readableFilters } from "../access/stream-permissions.ts";
import { signingKeyChanges } from "../administration/commit.ts";
import { type HttpContext, submitted } from "../context.ts";
import { ticketAddress } from "../request/ticket-address.ts";
import { filtersOf } from "../stream/stream-plan.ts";
import { route, WRITE_ERRORS } from "./route.ts";

const SECONDS_MAX = authenticationLimits.ticketMsMax / 1_000;
const SECONDS = `must be a whole number from 1 to ${SECONDS_MAX}`;
/** How far the caller's clock may be ahead of the cluster's. */
const CLOCK_SKEW_MS = 60_000;
const FILTERS = 'must be a list of topic filters, such as ["users/17/#"]';

const presenceSchema = z
  .strictObject(
    {
      topic: z.string("must be the topic to hold"),
      info: z.string("must be text; send an object as its JSON").nullish(),
      grace: z.union([z.number(), z.string()], "must be seconds, or a time such as 2m").nullish(),
    },
    {
      error: ({ code }) => (code === "invalid_type" ? "must be a topic, or {topic, info, grace}" : undefined),
    },
  )
  .meta({ id: "TicketPresence" });

const requestSchema = z
  .strictObject({
    topics: z
      .array(z.string(), FILTERS)
      .default([])
      .describe("The topic filters to subscribe to. Required unless the ticket has a `presence`."),
    presence: z
      .preprocess((given) => (typeof given === "string" ? { topic: given } : given), presenceSchema.nullish())
      .describe(
        "The presence that the stream announces, as an object or just a topic name. If `info` or `grace` is omitted, the ticket's holder may supply it.",
      ),
    publisher: z
      .boolean("must be true or false")
      .nullish()
      .describe(
        "Whether the stream has each message's `publisher`. Requires the `publisher` permission. The ticket's holder cannot add it.",
      ),
    since: z
      .union([z.string(), z.int()], `must be ${SINCE_RULE}`)
      .optional()
      .describe(
        `Hides the messages that were stored before this time, including retained ones. It is ${SINCE_RULE}. A duration counts back from the ticket's creation.`,
      ),
    expiresSeconds: z
      .int(SECONDS)
      .min(1, SECONDS)
      .max(SECONDS_MAX, SECONDS)
      .nullish()
      .describe(
        "The ticket's lifetime. Defaults to one day. A ticket never outlasts the credentials that created it.",
      ),
  })
  .meta({ id: "TicketRequest" });

function scopeOf({ topics, presence, publisher }: z.output<typeof requestSchema>): TicketScope {
  const texts = {
    presence: presence?.topic,
    info: presence?.info ?? undefined,
    grace: presence?.grace?.toString(),
  };
  presenceOf(texts, (name) => (name === "presence" ? name : `presence.${name}`));
  if (topics.length === 0 && !presence) throw invalid(`topics: ${FILTERS}`);
  return { topics: [...new Set(topics)], ...texts, publisher: publisher || undefined };
}

/** Converts `since` to a date that is not in the future, because a live stream hides no new message. */
function sinceMsOf(since: string | number | undefined, nowMs: number, warn: Warn): number | undefined {
  if (since === undefined) return undefined;
  const sinceMs = timeMsOf(sinceOf(String(since), "since", warn), nowMs);
  if (sinceMs > nowMs + CLOCK_SKEW_MS)
    throw invalid("since is in the future; create the ticket at that time");
  return Math.min(sinceMs, nowMs);
}

/**
 * Prepares the cluster to issue signed event stream URLs (tickets), by creating the signing key if there is
 * none yet.
 */
async function prepareCluster(context: HttpContext): Promise<void> {
  const changes = signingKeyChanges(context);
  if (changes.length > 0) await submitted(context, { kind: "change-access", changes });
}

export const ticketRoute = route({
  operationId: "createTicket",
  method: "POST",
  path: "/tickets",
  tag: "access",
  summary:
    "Creates a signed URL with which a page on any site can stream the given filters, and do nothing else",
  requires: "admission",
  body: requestSchema,
  response: {
    status: 201,
    description:
      "The ticket. It becomes invalid early if the caller's credentials or permissions are revoked.",
    body: z
      .object({
        url: z
          .string()
          .describe("The URL to pass to `new EventSource(url)`. Keep it as secret as a password."),
        expires: z.int().describe("When the ticket expires, in milliseconds since 1970."),
      })
      .meta({ id: "Ticket" }),
  },
  errors: ["invalid_topic", "invalid_filter", "too_many_subscriptions", ...WRITE_ERRORS],
  async handle({ body, request, reply }, context) {
    const { gate, guard } = context;
    reply.header("Cache-Control", "no-store");
    const sinceMs = sinceMsOf(body.since, context.broker.dateMs(), context.warnings.to(reply.raw));
    const scope = { ...scopeOf(body), sinceMs };
    const filters = filtersOf(scope.topics);
    const lifetimeMs = body.expiresSeconds ? body.expiresSeconds * 1_000 : authenticationLimits.ticketMs;
    await prepareCluster(context);
    return guard.admit(request, (identity) => {
      readableFilters(gate, identity, filters, { withPublisher: scope.publisher });
      if (scope.presence !== undefined) assertMet(gate, identity, "write", scope.presence);
      const { value, expiresAtMs } = guard.tickets.write(identity, scope, lifetimeMs);
      return { url: ticketAddress(request, value), expires: expiresAtMs };
    });
  },
});
