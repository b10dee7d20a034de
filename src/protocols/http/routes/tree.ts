/** GET /tree lists the topics as a paginated tree with their last values, or searches their names. */
import * as z from "zod";
import type { Rights } from "../../../base/access/rights.js";
import { limits } from "../../../base/limits/limits.js";
import { awaitConsistency, consistency } from "../consistency.js";
import { rightsOf } from "../context.js";
import { timestamp } from "../message/envelope.js";
import type { ValuesOf } from "../request/query.js";
import { NO_VALUE, previewSchema } from "../tree/last-values.js";
import { listOf, outlineOf, type Row } from "../tree/outline.js";
import { rangeOf, type Selection } from "../tree/selection.js";
import { keyOfRights } from "../tree/selections.js";
import { count, type Json, type Route, type RouteContext, route } from "./route.js";

const ROWS_MAX = 500;
/** The maximum row offset, which is far above the number of topics that a node can hold. */
const OFFSET_MAX = 2 ** 31;
const NAMES_MAX = 500;
const UNFOLD_MAX = 1_000;
/** The number of rows whose last values are read concurrently. Each read may hold a maximum-size payload. */
const READS_AT_ONCE = 8;

const names = (parameter: string): z.ZodType<string[]> =>
  z.array(z.string()).max(NAMES_MAX, `?${parameter}= is given at most ${NAMES_MAX} times`).default([]);

const treeQuery = {
  branch: z.string().optional().describe("Lists what is beneath this name. Without it, the top of the tree."),
  search: z
    .string()
    .max(limits.topicBytesMax, `?search= has at most ${limits.topicBytesMax} characters`)
    .default("")
    .describe("Lists the topics whose names contain all these words, in any case, or match this filter."),
  open: names("open").describe("A branch to unfold, with those above it; may be repeated."),
  closed: names("closed").describe("A branch that stays folded; may be repeated."),
  unfold: z
    .int()
    .min(0)
    .max(UNFOLD_MAX)
    .default(0)
    .describe(
      "Unfolds branches at the top whole, as long as they have at most so many topics together. Branches of discovery topics stay folded.",
    ),
  offset: z.int().min(0).max(OFFSET_MAX).default(0).describe("The number of the first row."),
  around: z.string().optional().describe("In place of `offset`: the page has this name in its middle."),
  limit: z
    .int()
    .min(1)
    .max(ROWS_MAX)
    .default(limits.listLimitDefault)
    .describe("The most rows in the answer."),
  consistency,
};

const rowSchema = z
  .object({
    name: z.string(),
    label: z.string().describe("The end of the name. Levels with a single child are joined into one row."),
    depth: count.describe("The number of unfolded rows above this one in the tree."),
    index: count.describe("The place among its siblings, from 0."),
    siblings: count.describe("The number of children of its parent."),
    isTopic: z.boolean(),
    topics: count.describe("The topics beneath it; above 0 for a branch."),
    open: z.boolean(),
    published: count.describe("Messages ever published to it and to the topics beneath it."),
    retained: z.boolean().describe("Whether the topic has a retained message."),
    value: previewSchema.nullable().describe("The newest kept message, or else the retained one."),
  })
  .meta({ id: "TreeRow" });

const treeSchema = z
  .object({
    rows: z.array(rowSchema),
    offset: count.describe("The number of the first row."),
    total: count.describe("The rows of all pages."),
    topics: count.describe("The topics in the branch, or those that the search found."),
    now: timestamp,
  })
  .meta({ id: "TreePage" });

async function rowJson(
  { tree }: RouteContext,
  selection: Selection,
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
    ...last,
  };
}

async function treePage(
  context: RouteContext,
  rights: Rights,
  query: ValuesOf<typeof treeQuery>,
): Promise<Json<typeof treeSchema>> {
  const { search, open, unfold, around, limit } = query;
  const selection = await context.tree.selections.of(rights, search, query.consistency === "local");
  const prefix = query.branch === undefined ? "" : `${query.branch}/`;
  const range = rangeOf(selection.topics, prefix);
  const outline =
    search === ""
      ? await outlineOf(selection, prefix, { open, closed: new Set(query.closed), unfold })
      : listOf(selection, range);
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
    answer: { status: 200, description: "A page of rows, within the reader's grants.", body: treeSchema },
    errors: ["no_leader"],
    async handle({ query, request }, context) {
      await awaitConsistency(context, query);
      for (;;) {
        const rights = (await rightsOf(context, request))();
        const page = await treePage(context, rights, query);
        // Rebuild the page if the client's read permissions changed while it was being built.
        if (keyOfRights((await rightsOf(context, request))()) === keyOfRights(rights)) return page;
      }
    },
  }),
];
