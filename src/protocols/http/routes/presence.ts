/**
 * The /presence/clients routes, which control whether each MQTT client's connection state is published to
 * `$clients/ID`.
 */
import * as z from "zod";
import { awaitConsistency, consistency } from "../consistency.ts";
import { submitAsAdmin } from "../context.ts";
import { type Route, route, WRITE_ERRORS } from "./route.ts";

const setting = z.strictObject({ enabled: z.boolean() }).meta({ id: "ClientPresence" });

export const presenceRoutes: readonly Route[] = [
  route({
    operationId: "showClientPresence",
    method: "GET",
    path: "/presence/clients",
    tag: "sessions",
    summary: "Shows whether MQTT client connects and disconnects are published under $clients/",
    requires: "monitor",
    query: { consistency },
    response: { status: 200, description: "The current setting.", body: setting },
    errors: ["no_leader"],
    async handle({ query }, context) {
      await awaitConsistency(context, query);
      return { enabled: context.broker.state.presences.announcesClients };
    },
  }),

  route({
    operationId: "setClientPresence",
    method: "PUT",
    path: "/presence/clients",
    tag: "sessions",
    summary: "Turns client presence messages under $clients/ on or off for the whole cluster",
    requires: "admin",
    body: setting,
    response: { status: 200, description: "The new setting.", body: setting },
    errors: WRITE_ERRORS,
    async handle({ body: { enabled }, request }, context) {
      context.audit.note(request, [enabled ? "on" : "off"]);
      await submitAsAdmin(context, request, { kind: "announce-clients", isOn: enabled });
      return { enabled };
    },
  }),
];
