/** The /shares routes, which list MQTT shared subscriptions and set the order that they keep. */
import * as z from "zod";
import { invalid } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { isShareName } from "../../../base/topic-names/topic-name.ts";
import {
  describeShare,
  groupsByName,
  LISTED_MAX,
  settingsOf,
} from "../../../services/overview/clients/shares.ts";
import { maySeeGroup } from "../access/readable-topics.ts";
import { awaitConsistency, consistency } from "../consistency.ts";
import { requestPermissionsOf, submitAsAdmin } from "../context.ts";
import { keyOfCursor, nextCursor, pageOf, pageQuery } from "../request/query.ts";
import { groupSchema, orderSchema, settingsSchema } from "../shared-subscriptions/group-json.ts";
import { countSchema, positive, type Route, route, WRITE_ERRORS } from "./route.ts";

const shareSchema = settingsSchema
  .extend({
    name: z.string().describe("The share name, as in `$share/NAME/FILTER`."),
    groups: z
      .array(groupSchema)
      .describe(`The name's shared subscriptions, one for each filter, with the longest backlog first.`),
    unlistedGroups: countSchema.describe(
      `The number of groups that are left out, because the client may not read their filter or there are more than ${LISTED_MAX}.`,
    ),
    warnings: z.array(z.string()).describe("What weakens the order of an ordered name, with the remedy."),
  })
  .meta({ id: "Share" });

const SUBSCRIPTION = /^\$share\/([^/]*)(?:\/(.*))?$/s;

/** Returns the share name in `NAME`, `$share/NAME` or `$share/NAME/FILTER`, and the filter if there is one. */
function parseName(text: string): { readonly name: string; readonly filter: string } {
  const [, name = text, filter = ""] = SUBSCRIPTION.exec(text) ?? [];
  if (isShareName(name)) return { name, filter };
  // A shell replaces an unquoted `$share` with nothing.
  const cause = text.startsWith("/") ? "; in a shell, $share needs single quotes" : "";
  throw invalid(
    `${JSON.stringify(text)} is not a share name, which has no /, + or #: for $share/ingest/devices/#, give ingest${cause}`,
  );
}

export const shareRoutes: readonly Route[] = [
  route({
    operationId: "listShares",
    method: "GET",
    path: "/shares",
    atOnce: 2,
    tag: "sessions",
    summary: "Lists MQTT shared subscriptions by share name, with their order, workers, backlog and drops",
    requires: "monitor",
    query: { ...pageQuery, consistency },
    response: {
      status: 200,
      description:
        "A page of the share names that have an order, or a group whose filter the client may read, sorted by name.",
      body: z.object({ shares: z.array(shareSchema), next: nextCursor }).meta({ id: "SharePage" }),
    },
    errors: ["no_leader"],
    async handle({ query, request }, context) {
      const after = keyOfCursor(query.cursor, isShareName) ?? "";
      const permissions = await requestPermissionsOf(context, request);
      await awaitConsistency(context, query);
      const byName = await groupsByName(context.broker.state);
      const { state } = context.broker;
      const current = permissions();
      const mayRead = (filter: string): boolean => maySeeGroup(current, filter);
      const isVisible = (name: string): boolean =>
        state.shares.settings.byName.has(name) ||
        (byName.get(name) ?? []).some(({ filter }) => mayRead(filter));
      const names = [...byName.keys()].filter((name) => name > after && isVisible(name)).sort();
      const { rows, next } = pageOf(names, query.limit, (name) => name);
      return {
        shares: rows.map((name) => describeShare(state, name, byName.get(name) ?? [], mayRead)),
        next,
      };
    },
  }),

  route({
    operationId: "setShare",
    method: "PUT",
    path: "/shares",
    atOnce: 2,
    tag: "sessions",
    summary: "Sets the order that the MQTT shared subscriptions with one share name keep",
    requires: "admin",
    query: {
      name: z
        .string()
        .min(1)
        .describe("The share name, which need not be in use yet. `$share/NAME/FILTER` stands for its NAME."),
    },
    body: z
      .strictObject({
        order: orderSchema,
        levels: positive
          .max(limits.topicLevelsMax)
          .nullish()
          .describe("The number of leading topic levels that form a key. By default, the whole name does."),
      })
      .meta({ id: "NewShareSettings" }),
    response: {
      status: 200,
      description: "The share name with its new settings.",
      body: shareSchema.extend({ previous: settingsSchema }).meta({ id: "ShareChange" }),
    },
    errors: WRITE_ERRORS,
    async handle({ query, body, request }, context) {
      const { name, filter } = parseName(query.name);
      const settings = { name, order: body.order, levels: body.levels ?? 0 };
      if (settings.order === "none" && settings.levels > 0)
        throw invalid("levels apply only to the order topic; leave them out for the order none");
      context.audit.note(request, [`set share ${JSON.stringify({ name, ...body })}`]);
      await context.cluster.readBarrier();
      const { broker } = context;
      const previous = settingsOf(broker.state, name);
      await submitAsAdmin(context, request, { kind: "set-share", ...settings });
      const groups = (await groupsByName(broker.state)).get(name) ?? [];
      const share = describeShare(broker.state, name, groups, () => true);
      const scope =
        filter === "" ? [] : [`The setting applies to all filters of ${name}, not only to ${filter}.`];
      return { ...share, warnings: [...scope, ...share.warnings], previous };
    },
  }),
];
