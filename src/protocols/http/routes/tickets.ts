/**
 * POST /tickets exchanges credentials for the signed URL of one stream, which a page on any site can open
 * with `EventSource`.
 */
import * as z from "zod";
import { invalid, JangadaError } from "../../../base/errors.js";
import { loginLimits } from "../../../base/limits/limits.js";
import type { TicketScope } from "../../../services/security/tickets.js";
import { TICKETS_SINCE } from "../../../state-machine/behaviour.js";
import { presenceOf } from "../../presence-rules.js";
import { assertMet } from "../access/requirement.js";
import { readableFilters } from "../access/stream-rights.js";
import { type HttpContext, submitted } from "../context.js";
import { ticketAddress } from "../request/ticket-address.js";
import { filtersOf } from "../stream/stream-plan.js";
import { missingKey } from "./access.js";
import { route, WRITE_ERRORS } from "./route.js";

const SECONDS_MAX = loginLimits.ticketMsMax / 1_000;
const SECONDS = `must be a whole number from 1 to ${SECONDS_MAX}`;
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
      .describe("The filters. Only a ticket with a presence may have none."),
    presence: z
      .preprocess((given) => (typeof given === "string" ? { topic: given } : given), presenceSchema.nullish())
      .describe(
        "The presence that the stream holds; a topic alone will do. The holder may add `info` and `grace` where they are left out.",
      ),
    expiresSeconds: z
      .int(SECONDS)
      .min(1, SECONDS)
      .max(SECONDS_MAX, SECONDS)
      .nullish()
      .describe("A day by default. A ticket never outlasts its login."),
  })
  .meta({ id: "TicketRequest" });

function scopeOf({ topics, presence }: z.output<typeof requestSchema>): TicketScope {
  const texts = {
    presence: presence?.topic,
    info: presence?.info ?? undefined,
    grace: presence?.grace?.toString(),
  };
  presenceOf(texts, (name) => (name === "presence" ? name : `presence.${name}`));
  if (topics.length === 0 && !presence) throw invalid(`topics: ${FILTERS}`);
  return { topics: [...new Set(topics)], ...texts };
}

/**
 * Prepares the cluster for issuing a ticket, by creating the signing key if it has none yet. Throws
 * `upgrade_pending` unless all members support tickets: an older member would reject the URL, and the browser
 * would not retry.
 */
async function prepareCluster(context: HttpContext): Promise<void> {
  const { broker, guard } = context;
  if (broker.state.behaviour < TICKETS_SINCE) await guard.catchUp();
  if (broker.state.behaviour < TICKETS_SINCE) throw new JangadaError("upgrade_pending");
  const changes = missingKey(context);
  if (changes.length > 0) await submitted(context, { kind: "change-access", changes });
}

export const ticketRoute = route({
  operationId: "createTicket",
  method: "POST",
  path: "/tickets",
  tag: "access",
  summary: "Makes an address that streams these filters to a page of any site, and gives no other right",
  requires: "admission",
  body: requestSchema,
  answer: {
    status: 201,
    description: "The ticket. It also ends with the caller's login or right.",
    body: z
      .object({
        url: z.string().describe("For `new EventSource(url)`. Keep it as secret as a password."),
        expires: z.int().describe("Milliseconds since 1970."),
      })
      .meta({ id: "Ticket" }),
  },
  errors: ["invalid_topic", "invalid_filter", "too_many_subscriptions", "upgrade_pending", ...WRITE_ERRORS],
  async handle({ body, request, reply }, context) {
    const { gate, guard } = context;
    reply.header("Cache-Control", "no-store");
    const scope = scopeOf(body);
    const filters = filtersOf(scope.topics);
    const lifeMs = body.expiresSeconds ? body.expiresSeconds * 1_000 : loginLimits.ticketMs;
    await prepareCluster(context);
    return guard.admit(request, (login) => {
      readableFilters(gate, login, filters);
      if (scope.presence !== undefined) assertMet(gate, login, "write", scope.presence);
      const { value, expiresAtMs } = guard.tickets.write(login, scope, lifeMs);
      return { url: ticketAddress(request, value), expires: expiresAtMs };
    });
  },
});
