/** GET /tree lists the topics as a paginated tree with their last values, or searches their names. */
import * as z from "zod";
import type { Permissions } from "../../../base/access/permissions.ts";
import { limits } from "../../../base/limits/limits.ts";
import { importedTopicOf } from "../../../base/topic-names/imported-topic.ts";
import { awaitConsistency, consistency } from "../consistency.ts";
import { requestPermissionsOf } from "../context.ts";
import { timestamp } from "../message/envelope.ts";
import type { ValuesOf } from "../request/query.ts";
import { NO_VALUE, previewSchema } from "../tree/last-values.ts";
import { flatOutlineOf, outlineOf, type Row } from "../tree/outline.ts";
import { rangeOf, type TreeSelection } from "../tree/selection.ts";
import { countSchema, type Json, positive, type Route, type RouteContext, route } from "./route.ts";

const ROWS_MAX = 500;
/**
 * The highest row number at which a page of the topic tree may start. It is far above the number of topics
 * that a node can hold.
 */
const OFFSET_MAX = 2 ** 31;
const NAMES_MAX = 500;
const UNFOLD_MAX = 1_000;
/**
 * How many topics' last messages are read concurrently to preview them in the topic tree. The number is small
 * to limit memory, because each read may load a maximum-size payload.
 */
const READS_AT_ONCE = 8;

const names = (parameter: string): z.ZodType<string[]> =>
  z.array(z.string()).max(NAMES_MAX, `?${parameter}= is given at most ${NAMES_MAX} times`).default([]);

const treeQuery = {
  branch: z
    .string()
    .optional()
    .describe("The branch whose contents to list. Defaults to the root of the tree."),
  search: z
    .string()
    .max(limits.topicBytesMax, `?search= has at most ${limits.topicBytesMax} characters`)
    .default("")
    .describe(
      "Lists the topics whose names contain all of these words, ignoring case, or match this topic filter.",
    ),
  pins: z
    .boolean()
    .default(true)
    .describe("Whether to list the topics under `$pins/`, which store the dashboard's pinned charts."),
  open: names("open").describe("A branch to expand, together with its ancestors; may be repeated."),
  closed: names("closed").describe("A branch to keep collapsed; may be repeated."),
  unfold: z
    .int()
    .min(0)
    .max(UNFOLD_MAX)
    .default(0)
    .describe(
      "Fully expands top-level branches as long as their combined topic count stays within this number. Branches of device discovery topics stay collapsed.",
    ),
  offset: z.int().min(0).max(OFFSET_MAX).default(0).describe("The index of the first row to return."),
  around: z
    .string()
    .optional()
    .describe("Centres the page on the row with this name. It overrides `offset`."),
  limit: z
    .int()
    .min(1)
    .max(ROWS_MAX)
    .default(limits.listLimitDefault)
    .describe("The maximum number of rows to return."),
  consistency,
};

const rowSchema = z
  .object({
    name: z.string(),
    label: z
      .string()
      .describe("The name relative to the parent row. Levels with a single child are merged into one row."),
    depth: countSchema.describe("The row's nesting depth: the number of its ancestor rows."),
    index: countSchema.describe("The row's index among its siblings, from 0."),
    siblings: countSchema.describe("The number of children of the row's parent."),
    isTopic: z.boolean(),
    topics: countSchema.describe("The number of topics under this row. It is greater than 0 for a branch."),
    open: z.boolean(),
    published: countSchema.describe(
      "The number of messages ever published to this topic and the topics under it.",
    ),
    retained: z.boolean().describe("Whether the topic has a retained message."),
    imported: positive.optional().describe("The number of imported readings. Absent if there are none."),
    value: previewSchema
      .nullable()
      .describe("A preview of the newest stored message, or else of the retained message."),
  })
  .meta({ id: "TreeRow" });

const treeSchema = z
  .object({
    rows: z.array(rowSchema),
    offset: countSchema.describe("The index of the first row of this page."),
    total: countSchema.describe("The total number of rows in all pages."),
    topics: countSchema.describe("The number of topics in the branch, or in the search results."),
    now: timestamp,
  })
  .meta({ id: "TreePage" });

async function rowJson(
  { tree, broker }: RouteContext,
  selection: TreeSelection,
  row: Row,
): Promise<Json<typeof rowSchema>> {
  const { name, label, depth, place: index, siblings, isOpen: open, beneath } = row;
  const isTopic = row.topic !== undefined;
  const published = await selection.published(row);
  const last = isTopic ? await tree.values.of(name) : NO_VALUE;
  return {
    name,
    label,
    depth,
    index,
    siblings,
    isTopic,
    topics: beneath.end - beneath.start,
    open,
    published,
    imported: broker.topics.get(importedTopicOf(name))?.messages || undefined,
    ...last,
  };
}

async function treePage(
  context: RouteContext,
  permissions: Permissions,
  query: ValuesOf<typeof treeQuery>,
): Promise<Json<typeof treeSchema>> {
  const { search, open, unfold, around, limit } = query;
  const selection = await context.tree.selections.of(
    permissions,
    search,
    query.consistency === "local",
    query.pins,
  );
  const prefix = query.branch === undefined ? "" : `${query.branch}/`;
  const range = rangeOf(selection.topics, prefix);
  const outline =
    search === ""
      ? await outlineOf(selection, prefix, { open, closed: new Set(query.closed), unfold })
      : flatOutlineOf(selection, range);
  const offset =
    around === undefined ? query.offset : Math.max(0, outline.offsetOf(around) - Math.floor(limit / 2));
  const found = outline.rows(offset, limit);
  const rows: Json<typeof rowSchema>[] = [];
  for (let at = 0; at < found.length; at += READS_AT_ONCE) {
    const some = found.slice(at, at + READS_AT_ONCE);
    rows.push(...(await Promise.all(some.map((row) => rowJson(context, selection, row)))));
  }
  return {
    rows,
    offset,
    total: outline.rowCount,
    topics: range.end - range.start,
    now: context.broker.dateMs(),
  };
}

export const treeRoutes: readonly Route[] = [
  route({
    operationId: "topicTree",
    method: "GET",
    path: "/tree",
    tag: "topics",
    summary: "Lists or searches the topics as a tree, with their last values",
    requires: "admission",
    query: treeQuery,
    response: {
      status: 200,
      description: "A page of rows, limited to the topics that the client may read.",
      body: treeSchema,
    },
    errors: ["no_leader"],
    async handle({ query, request }, context) {
      await awaitConsistency(context, query);
      for (;;) {
        const permissions = (await requestPermissionsOf(context, request))();
        const page = await treePage(context, permissions, query);
        // Rebuild the page if the client's read permissions changed while it was being built.
        if ((await requestPermissionsOf(context, request))().readKey === permissions.readKey) return page;
      }
    },
  }),
];
