/**
 * The schemas of GET /overview. They validate responses from peers and document the route in /openapi.json.
 */
import * as z from "zod";
import { toleranceSchema } from "../members/tolerance.ts";

export const rates = z
  .object({ messagesIn: z.number(), bytesIn: z.number(), messagesOut: z.number(), bytesOut: z.number() })
  .describe(
    "Rates per second, averaged over the last 5 to 10 seconds. `In` counts publishes, and `Out` deliveries.",
  );

export const lag = z.object({
  lag: z.number().describe("The number of matching stored messages that are not yet sent or acknowledged."),
  lagExact: z.boolean().describe("Whether `lag` is exact. If false, it is an estimate."),
  lagTrend: z.number().nullable().describe("The change in lag, in messages per second, or null if unknown."),
});

export const clientName = z.object({
  id: z.string(),
  edge: z.enum(["mqtt", "sse", "http"]),
  user: z.string(),
  address: z.string(),
});

const clientRow = z.object({
  node: z.string(),
  ...clientName.shape,
  rates,
  ...lag.shape,
  slowedRatio: z
    .number()
    .optional()
    .describe(
      "The fraction of the last 5 to 10 seconds for which a busy node has made its writes wait. It can be absent during a rolling upgrade.",
    ),
});

const problem = z.object({
  kind: z.string(),
  severity: z.enum(["critical", "warning"]),
  node: z.string().nullable().describe("The affected node, or null for a cluster-wide problem."),
  subject: z
    .string()
    .describe("The affected client, shared subscription, consumer, user or limit. May be empty."),
  edge: clientName.shape.edge.optional().describe("The protocol of the client, if the subject is one."),
  cause: z.string(),
  remedy: z.string(),
  topics: z.array(z.string()).describe("The affected topics that the caller may read."),
});

const latency = z.number().nullable();

const point = z.object({
  at: z.number(),
  published: z
    .number()
    .describe("Messages published per second in the whole cluster. All other fields describe a single node."),
  ...rates.shape,
  refused: z.number(),
  clients: z.number(),
  memoryBytes: z.number(),
  heapBytes: z.number(),
  publishP50Ms: latency,
  publishP99Ms: latency,
  deliveryP99Ms: latency,
  diskP50Ms: latency,
  diskP99Ms: latency,
});

const build = z.object({
  version: z.string(),
  behaviour: z.number().describe("The highest cluster version that this build supports."),
});

const reportedBuild = build
  .optional()
  .describe("The node's software version. Omitted if the node did not respond.");

const nodeReport = z.object({
  build,
  /** The URL on which the process listens for HTTP. It is absent until the process does. */
  url: z.string().optional(),
  now: point,
  problems: z.array(problem),
  /** The node's clients with the most traffic, and those with the most undelivered messages. */
  clients: z.array(clientRow),
  /** The number of clients, including HTTP publishers. */
  clientCount: z.number(),
});

/**
 * The states of a retention rule. Besides "ok", they are:
 *
 * - "filling": at the current rate, the rule will hit its size limit before messages reach its age limit.
 * - "cut_short": in the last hour, the rule's or the node's size limit forced messages out early.
 * - "refusing": the rule has reached its size limit and rejects publishes.
 */
export const RULE_STATES = ["ok", "filling", "cut_short", "refusing"] as const;

export const CONSUMER_STATES = ["active", "paused", "down", "unauthorized"] as const;

const consumerRow = z.object({
  name: z.string(),
  state: z.string().describe(`The consumer's state: one of ${CONSUMER_STATES.join(", ")}.`),
  ...lag.shape,
  open: z.number(),
  dead: z.number().describe("The number of dead letters that have not been redriven."),
});

const ruleRow = z.object({
  filter: z.string(),
  ageMs: z
    .number()
    .nullable()
    .describe("The maximum message age. Null means no limit, as it does for `bytes` and `last`."),
  bytes: z.number().nullable(),
  last: z.number().nullable(),
  whenFull: z
    .string()
    .describe("What happens when the budget is full: `drop` the oldest messages, or `refuse` new ones."),
  state: z.string().describe(`The rule's state: one of ${RULE_STATES.join(", ")}.`),
  topics: z.number(),
  messages: z.number(),
  usedBytes: z.number().describe("The disk space that the rule's messages use on this node."),
  reachMs: z.number().nullable().describe("The age of the rule's oldest message, or null if it has none."),
  budgetReachMs: z
    .number()
    .nullable()
    .describe("How much history the rule's budget can hold at the publish rate so far."),
});

const overview = z.object({
  nodeId: z.string(),
  at: z.number(),
  behaviour: z.number().describe("The current cluster version."),
  problems: z.array(problem).describe("The current problems, most severe first."),
  tolerance: toleranceSchema,
  lastBackupAt: z
    .number()
    .nullable()
    .describe(
      "When the last good backup was completed, in milliseconds since 1970, or null if none is known.",
    ),
  now: point,
  history: z.object({ stepMs: z.number(), points: z.array(point) }),
  nodes: z.array(
    z.object({
      id: z.string(),
      role: z.string(),
      alive: z.boolean(),
      build: reportedBuild,
      url: z
        .string()
        .optional()
        .describe(
          "The member's base URL, without regard to proxies and port mappings. Omitted until the member has reported it to this node.",
        ),
      now: point
        .nullable()
        .describe(
          "The node's current statistics. Null if it did not respond, in which case its clients are omitted.",
        ),
    }),
  ),
  edges: z
    .array(
      z.object({
        id: z.string(),
        build: reportedBuild,
        now: point.nullable().describe("The edge's current statistics, or null if it did not respond."),
      }),
    )
    .describe("The cluster's edges, identified by name."),
  publishers: z.array(clientRow),
  subscribers: z.array(clientRow),
  slow: z.array(clientRow),
  slowed: z
    .array(clientRow)
    .optional()
    .describe(
      "The publishers that send more than their share of a busy node. It can be absent during a rolling upgrade.",
    ),
  shares: z
    .array(z.object({ name: z.string(), ...lag.shape }))
    .describe("The shared subscriptions with the highest lag."),
  consumers: z
    .array(consumerRow)
    .describe(
      "The consumers that most need attention: those that are inactive or have dead letters first, then by lag.",
    ),
  retention: z
    .array(ruleRow)
    .describe(
      "The retention rules whose filters the caller may read, starting with those that have problems.",
    ),
  topics: z.array(z.object({ name: z.string(), rates: rates.pick({ messagesIn: true, bytesIn: true }) })),
});

export const shapes = { overview };

/** The queries that nodes send each other to build the overview. They take no parameters. */
export const overviewQuestions = {
  report: { name: "overview", question: z.undefined(), answer: nodeReport },
  /** Like `report`, but cheaper: the lags may be older, and clients that are only a little behind are omitted. */
  scrape: { name: "overview-scrape", question: z.undefined(), answer: nodeReport },
  lags: { name: "lags", question: z.undefined(), answer: z.array(z.tuple([z.string(), lag])) },
};

/** The queries with which workers and edges fetch the data for `$SYS` topics from their member. */
export const sysQuestions = {
  topics: { name: "sys-topics", question: z.undefined(), answer: z.array(z.tuple([z.string(), z.string()])) },
  stored: {
    name: "sys-stored",
    question: z.undefined(),
    answer: z.object({ storedMessages: z.number(), storedBytes: z.number() }),
  },
};

export type Rates = z.infer<typeof rates>;
export type Lag = z.infer<typeof lag>;
export type ClientName = z.infer<typeof clientName>;
export type ClientRow = z.infer<typeof clientRow>;
export type ConsumerRow = z.infer<typeof consumerRow>;
export type RuleRow = z.infer<typeof ruleRow>;
export type OverviewProblem = z.infer<typeof problem>;
export type HistoryPoint = z.infer<typeof point>;
export type NodeReport = z.infer<typeof nodeReport>;
export type OverviewReport = z.infer<typeof overview>;

export function addedRates(one: Rates, other: Rates): Rates {
  const sum = (figure: keyof Rates): number => Math.round(100 * (one[figure] + other[figure])) / 100;
  return {
    messagesIn: sum("messagesIn"),
    bytesIn: sum("bytesIn"),
    messagesOut: sum("messagesOut"),
    bytesOut: sum("bytesOut"),
  };
}

/**
 * Returns a unique key for a client from its id and protocol. The newline separator is unambiguous because
 * client ids contain no control characters.
 */
export function clientKey({ id, edge }: Pick<ClientName, "id" | "edge">): string {
  return `${id}\n${edge}`;
}

/**
 * The warnings, and any other fields, that one of a node's services contributes to GET /overview.
 */
export type OverviewSection = Pick<OverviewReport, "problems"> &
  Partial<Pick<OverviewReport, "retention" | "lastBackupAt">>;
