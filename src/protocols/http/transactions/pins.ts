/**
 * The /pins routes, which save and load the list of charts that a user has pinned to the dashboard. Each
 * user's list is stored as the retained message of an internal topic, which only these routes write.
 */

import * as z from "zod";
import type { Identity, Permission } from "../../../base/access/model.ts";
import { invalid } from "../../../base/errors.ts";
import { pinsTopicOf } from "../../../base/topic-names/topic-name.ts";
import type { Gate } from "../../../services/security/gate.ts";
import { createMessage } from "../../../state-machine/message.ts";
import { accessError } from "../access/requirement.ts";
import { identityOf, submitted } from "../context.ts";
import { withinRate } from "../publish/publish-guard.ts";
import { NO_CONTENT, type Route, route, WRITE_ERRORS } from "../routes/route.ts";

const PINS_MAX = 100;
const BYTES_MAX = 32 * 1024;

const pins = z.array(z.string()).max(PINS_MAX);
const BOTH = { path: "/pins", tag: "access", requires: "admission" } as const;

/** Throws if a deny rule covers the caller's pins, which otherwise need no grant. */
function assertNotDenied(gate: Gate, identity: Identity, right: Permission): void {
  const topic = pinsTopicOf(identity.user);
  if (gate.permissionsOf(identity).denialOf(right, topic) !== undefined)
    throw accessError(identity, `${right} ${JSON.stringify(topic)}`, "a deny rule forbids it");
}

export const pinRoutes: readonly Route[] = [
  route({
    ...BOTH,
    operationId: "showPins",
    method: "GET",
    summary: "Lists the charts that the caller has pinned on the dashboard",
    response: {
      status: 200,
      description: "The pins, read from this node's local state. Null if the caller has never stored any.",
      body: z.object({ pins: pins.nullable() }).meta({ id: "Pins" }),
    },
    async handle({ request }, context) {
      const identity = await identityOf(context, request);
      const { user } = identity;
      assertNotDenied(context.gate, identity, "read");
      const [stored] =
        user === "" && !context.gate.isOpen ? [] : context.broker.messages.retained(pinsTopicOf(user));
      return { pins: stored === undefined ? null : JSON.parse(Buffer.from(stored.payload).toString()) };
    },
  }),

  route({
    ...BOTH,
    operationId: "setPins",
    method: "PUT",
    summary: "Replaces the caller's pinned charts",
    body: z.strictObject({ pins }).meta({ id: "NewPins" }),
    response: NO_CONTENT,
    errors: ["too_many_topics", "retained_full", ...WRITE_ERRORS],
    async handle({ body, request }, context) {
      const identity = await identityOf(context, request);
      // Reject anonymous clients. Pinned dashboard charts are stored per user name, so all anonymous clients
      // would overwrite the same list.
      if (identity.user === "" && !context.gate.isOpen) throw accessError(identity, "keep pins on the node");
      assertNotDenied(context.gate, identity, "write");
      const payload = Buffer.from(JSON.stringify(body.pins));
      if (payload.length > BYTES_MAX) throw invalid(`all pins together have at most ${BYTES_MAX} bytes`);
      await withinRate(context, identity, 1, payload.length);
      const message = createMessage({ payload, contentType: "application/json", retain: true });
      await submitted(
        context,
        {
          ...{ kind: "publish", topic: pinsTopicOf(identity.user), autoCreate: true },
          ...{ idempotency: null, sessionNumber: 0, receipt: null },
          messages: [message],
        },
        identity,
      );
    },
  }),
];
