/**
 * The schemas of GET /overview. They validate responses from peers and document the route in /openapi.json.
 */
import * as z from "zod";

export const rates = z
  .object({ messagesIn: z.number(), bytesIn: z.number(), messagesOut: z.number(), bytesOut: z.number() })
  .describe("Per second, over the last 5 to 10 seconds. `In` is published, `Out` is delivered.");

export const lag = z.object({
  lag: z.number().describe("Kept messages that match and are not yet sent or acknowledged."),
  lagExact: z.boolean().describe("False for an estimate."),
  lagTrend: z.number().nullable().describe("The lag's growth in messages a second; null while unknown."),
});

export const clientName = z.object({
  id: z.string(),
  edge: z.enum(["mqtt", "sse", "http"]),
  user: z.string(),
  address: z.string(),
});

const clientRow = z.object({ node: z.string(), ...clientName.shape, rates, ...lag.shape });

const problem = z.object({
  kind: z.string(),
  severity: z.enum(["critical", "warning"]),
  node: z.string().nullable().describe("Null for the whole cluster."),
  subject: z.string().describe("The client, share, consumer, user or ceiling; may be empty."),
  cause: z.string(),
  remedy: z.string(),
  topics: z.array(z.string()).describe("Affected topics that the user may read."),
});

const latency = z.number().nullable();

const point = z.object({
  at: z.number(),
  published: z.number().describe("Messages a second in the whole cluster; all else is of one node."),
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

const build = z
  .object({ version: z.string(), behaviour: z.number().describe("The newest that this build knows.") })
  .optional()
  .describe("Left out without an answer, and by a release before 1.0.");

const nodeReport = z.object({
  build,
  now: point,
  problems: z.array(problem),
  /** The node's top clients by rate and by lag. */
  clients: z.array(clientRow),
  /** The number of clients, including HTTP publishers. */
  clientCount: z.number(),
});

/**
 * The states of a retention rule. "filling" means that, at the rate so far, the rule's byte budget will fill
 * up before its age limit is reached. "cut_short" means that in the last hour the budget or the node's limit
 * removed messages that the rule would have kept.
 */
export const RULE_STATES = ["ok", "filling", "cut_short", "refusing"] as const;

export const CONSUMER_STATES = ["active", "paused", "down", "unauthorized"] as const;

const consumerRow = z.object({
  name: z.string(),
  state: z.string().describe(`One of ${CONSUMER_STATES.join(", ")}.`),
  ...lag.shape,
  open: z.number(),
  dead: z.number().describe("Dead letters that have not been redriven."),
});

const ruleRow = z.object({
  filter: z.string(),
  ageMs: z.number().nullable().describe("Null for no limit, as in `bytes` and `last`."),
  bytes: z.number().nullable(),
  last: z.number().nullable(),
  whenFull: z.string().describe("drop or refuse."),
  state: z.string().describe(`One of ${RULE_STATES.join(", ")}.`),
  topics: z.number(),
  messages: z.number(),
  usedBytes: z.number().describe("On this node's disk."),
  reachMs: z.number().nullable().describe("The age of the oldest message; null without one."),
  budgetReachMs: z.number().nullable().describe("How far back a full budget would reach at the rate so far."),
});

const overview = z.object({
  nodeId: z.string(),
  at: z.number(),
  behaviour: z.number().optional().describe("The rules that the cluster follows now. Left out before 1.0."),
  problems: z.array(problem).describe("The worst first."),
  now: point,
  history: z.object({ stepMs: z.number(), points: z.array(point) }),
  nodes: z.array(
    z.object({
      id: z.string(),
      role: z.string(),
      alive: z.boolean(),
      build,
      now: point.nullable().describe("Null without an answer; the node's clients are then left out."),
    }),
  ),
  edges: z
    .array(
      z.object({
        id: z.string(),
        build,
        now: point.nullable().describe("Null without an answer, as for a node."),
      }),
    )
    .optional()
    .describe("By name. An older release leaves the field out."),
  publishers: z.array(clientRow),
  subscribers: z.array(clientRow),
  slow: z.array(clientRow),
  shares: z.array(z.object({ name: z.string(), ...lag.shape })),
  consumers: z
    .array(consumerRow)
    .optional()
    .describe(
      "Those that are not active or have dead letters first, then by lag. An older release leaves the field out.",
    ),
  retention: z
    .array(ruleRow)
    .optional()
    .describe(
      "The rules whose filters the user may read, those in trouble first. An older release leaves the field out.",
    ),
  topics: z.array(z.object({ name: z.string(), rates: rates.pick({ messagesIn: true, bytesIn: true }) })),
});

export const shapes = { overview };

/** The queries that nodes send each other to build the overview. They take no parameters. */
export const overviewQuestions = {
  report: { name: "overview", question: z.undefined(), answer: nodeReport },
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
export type Problem = z.infer<typeof problem>;
export type Point = z.infer<typeof point>;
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

/** What a service adds to the overview. */
export type OverviewSection = Pick<OverviewReport, "problems"> & Partial<Pick<OverviewReport, "retention">>;
