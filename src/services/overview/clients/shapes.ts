/**
 * Schemas for the client queries between nodes, and for the responses of GET /cluster/clients and GET
 * /clients/:id.
 */
import * as z from "zod";
import { TRACE_REASONS, TRACE_STATES } from "../../trace/verdict.ts";
import { clientName, lag, rates } from "../base/report.ts";

export const STATES = ["connected", "refused", "away", "left"] as const;
export const ORDERS = ["lag", "id", "messagesIn", "bytesIn", "messagesOut", "bytesOut"] as const;

const time = z.number().describe("A timestamp in milliseconds since 1970.");
const state = z
  .enum(STATES)
  .describe(
    "The client's state. `away`: offline with a persistent session. `left`: offline without a session. `refused`: its last attempt was rejected.",
  );

const event = z.object({
  kind: z
    .enum([
      "connected",
      "disconnected",
      "connect_refused",
      "publish_refused",
      "subscribe_refused",
      "will_refused",
      "request_refused",
    ])
    .describe("The type of the event."),
  code: z
    .string()
    .describe(
      "The reason code, as used in the node's log and in docs/reference/errors.md. Empty for `connected`.",
    ),
  cause: z
    .string()
    .describe("The same as `code`, or a more specific cause of `login_failed`, such as `wrong_password`."),
  detail: z.string().describe("The details of the event, as written to the node's log."),
  topic: z
    .string()
    .describe("The topic or filter that was rejected. Empty unless the caller has permission to read it."),
  user: z.string().describe("The client's user name. Empty if it sent no credentials or an unknown name."),
  address: z
    .string()
    .describe(
      "The remote address of the most recent occurrence. Empty if the event is known only from `$clients/`.",
    ),
  count: z
    .number()
    .describe(
      "The number of times a refusal occurred between `firstAt` and `lastAt`. Each connect and disconnect is listed separately.",
    ),
  firstAt: time,
  lastAt: time,
  reasonCode: z
    .number()
    .optional()
    .describe(
      "The Reason Code of an MQTT 5 client's DISCONNECT. Omitted if it is 0 and there is no Reason String.",
    ),
  reasonString: z
    .string()
    .optional()
    .describe("The start of that packet's Reason String. The client chose this text."),
});

const advice = z.object({
  reason: z.string().describe("An explanation of what happened, in complete sentences."),
  remedy: z.string().describe("How to fix the problem. Empty if no action is needed."),
});

const explainedEvent = z.object({
  ...event.shape,
  node: z.string(),
  ...advice.shape,
  reconnectedAt: z
    .number()
    .optional()
    .describe("For a disconnect in a client report, when the client next connected."),
});

const subscription = z.object({
  filter: z.string(),
  qos: z.number().nullable().describe("The subscription's QoS level, or null for an SSE stream."),
});

const row = z.object({
  ...clientName.shape,
  named: z
    .boolean()
    .describe("Whether the client id is known. If false, `id` is the client's address or user@address."),
  state,
  node: z.string().nullable().describe("The node where the client is connected or was last seen."),
  since: time,
  subscriptions: z
    .array(z.string())
    .describe("The client's first few topic filters, omitting those that the caller may not read."),
  rates,
  ...lag.shape,
  hasSession: z.boolean(),
});

const subscriptionOptions = z.object({
  filter: z.string(),
  share: z.string(),
  qos: z.literal([0, 1, 2]),
  noLocal: z.boolean(),
  retainAsPublished: z.boolean(),
  retainHandling: z.literal([0, 1, 2]),
  subscriptionId: z.number(),
});

const nodeRow = z.object({ ...row.shape, event: event.nullable() });

const certificate = z.object({
  issuer: z.string().describe("The name of the CA that issued it."),
  serial: z.string().describe("Its serial number in hexadecimal."),
});

const connection = z.object({
  node: z.string(),
  protocol: z.string().nullable().describe("The MQTT version, or the HTTP version for an SSE stream."),
  encrypted: z
    .boolean()
    .nullable()
    .describe("Whether the connection to the node uses TLS. Null for non-MQTT clients."),
  keepAliveSeconds: z
    .number()
    .nullable()
    .describe("The MQTT Keep Alive interval, or 0 if it is disabled. Null for non-MQTT clients."),
  user: z.string(),
  certificate: certificate.optional().describe("The client certificate with which it has authenticated."),
  address: z.string(),
  connectedAt: time,
  rates,
  ...lag.shape,
});

const search = z.object({
  text: z.string(),
  state: state.optional(),
  sort: z.enum(ORDERS),
  limit: z.number(),
  /**
   * A tie-breaker for sorting the search results: clients that the broker has rejected since this time come
   * first.
   */
  recentSince: z.number(),
});

/** The messages of one topic that exceeded a client's Maximum Packet Size. The other fields describe the newest. */
const oversized = z.object({
  topic: z.string(),
  isCertain: z.boolean(),
  count: z.number(),
  position: z.number(),
  timestampMs: z.number(),
});

const cleanSearch = z.object({ topic: z.string(), limit: z.number() });

const nodeClient = z.object({
  connection: connection.nullable(),
  subscriptions: z.array(subscription),
  subscriptionCount: z.number(),
  /** The client's recorded events, newest first. */
  events: z.array(event),
  oversized: z.array(oversized),
});

export const questions = {
  search: { name: "clients-search", question: search, answer: z.array(nodeRow) },
  /** The query that fetches the rows of MQTT clients by client id. */
  rows: { name: "clients-rows", question: z.array(z.string()), answer: z.array(nodeRow) },
  client: { name: "clients-one", question: clientName.pick({ id: true, edge: true }), answer: nodeClient },
  /** The query that fetches the first ids of the connected clean sessions that are subscribed to a topic. */
  cleanSessions: { name: "clients-clean-sessions", question: cleanSearch, answer: z.array(z.string()) },
  /** The query that fetches all subscriptions of a connected MQTT client by its id. */
  subscriptions: {
    name: "clients-subscriptions",
    question: z.string(),
    answer: z.array(subscriptionOptions),
  },
};

const asked = {
  nodeId: z.string().describe("The node that served this request."),
  unanswered: z
    .array(z.string())
    .describe(
      "The nodes and edges that did not respond because they, or one of their workers, are down or timed out. Only session data is available for their clients.",
    ),
};

export const clientList = z.object({
  clients: z.array(
    z.object({
      ...row.shape,
      event: explainedEvent
        .nullable()
        .describe(
          "The event that explains why the client is not connected, or its latest rejection since it connected.",
        ),
      sharedId: z.boolean().describe("Whether several devices are using this client id."),
    }),
  ),
  more: z.boolean().describe("Whether more than `limit` clients match."),
  ...asked,
});

const will = z.object({
  topic: z
    .string()
    .nullable()
    .describe(
      "The will message's topic. Both this and `payload` are null unless the caller may read the topic.",
    ),
  payload: z.string().nullable().describe("The first 256 bytes of the will message, decoded as UTF-8."),
  qos: z.number(),
  retain: z.boolean(),
  delaySeconds: z.number(),
});

const traced = {
  count: z.number().describe("The number of messages."),
  countExact: z.boolean().describe("Whether all of them were counted. If false, there may be more."),
  reason: z.enum(TRACE_REASONS),
  explanation: z.string(),
  remedy: z.string().nullable(),
};

const messageRow = z.object({
  id: z
    .string()
    .nullable()
    .describe("The event id of the newest message. Null, like `topic`, if none is stored any more."),
  topic: z.string().nullable(),
  timestamp: time.describe("When the newest message was published or, if none is stored, dropped."),
  state: z.enum(TRACE_STATES).describe("The state in a trace. It is never `acknowledged` here."),
  ...traced,
});

const discardedSession = z.object({ endedAt: time, ...traced });

export const clientReport = z.object({
  ...clientName.pick({ id: true, edge: true }).shape,
  state: z
    .enum([...STATES, "unknown"])
    .describe("The client's state. `unknown` means that no responding node has a record of the client id."),
  diagnosis: z.object({ ...advice.shape, isProblem: z.boolean() }),
  connection: connection.nullable(),
  session: z
    .object({
      user: z.string(),
      node: z
        .string()
        .nullable()
        .describe("The node that the client is connected to, or null if it is offline."),
      certificate: certificate
        .optional()
        .describe("The client certificate with which the session was last opened."),
      kept: z.boolean().describe("Whether this is a persistent session."),
      since: time,
      expirySeconds: z
        .number()
        .nullable()
        .describe("How long the session persists after its connection closes, or null if it never expires."),
      endsAt: time.nullable(),
      inFlight: z.number(),
      ...lag.shape,
    })
    .nullable(),
  subscriptions: z
    .array(subscription)
    .describe(
      "The client's first 1,000 subscriptions, omitting filters that the caller may not read in full.",
    ),
  subscriptionCount: z
    .number()
    .describe("The total number of subscriptions if the caller may read `#`, otherwise the number listed."),
  will: will.nullable(),
  events: z.array(explainedEvent).describe("The client's recent events from all nodes, newest first."),
  messages: z
    .array(messageRow)
    .optional()
    .describe(
      "An MQTT client's recent pending and missed messages, newest first, with one item for each topic and reason. It omits what is pending or lost in shared subscriptions, and topics that the caller may not read.",
    ),
  discardedSessions: z
    .array(discardedSession)
    .optional()
    .describe("Its recent sessions that ended with a backlog, newest first."),
  deliveryWarning: advice
    .optional()
    .describe("Present if the client's session or subscriptions keep no messages while it is offline."),
  history: z
    .object({
      durable: z
        .boolean()
        .describe("Whether `events` includes the connects and disconnects stored under `$clients/`."),
      remedy: z.string().describe("How to make the history durable. Empty if it is."),
    })
    .optional()
    .describe("Present for an MQTT client."),
  ...asked,
});

export type RecordedClientEvent = z.infer<typeof event>;
export type EventAtNode = RecordedClientEvent & { readonly node: string };
export type ExplainedEvent = z.infer<typeof explainedEvent>;
export type MessageRow = z.infer<typeof messageRow>;
export type DiscardedSessionRow = z.infer<typeof discardedSession>;
export type ClientAdvice = z.infer<typeof advice>;
export type ClientSearch = z.infer<typeof search>;
export type OversizedMessages = z.infer<typeof oversized>;
export type CleanSessionSearch = z.infer<typeof cleanSearch>;
export type NodeRow = z.infer<typeof nodeRow>;
export type NodeClient = z.infer<typeof nodeClient>;
export type ClientList = z.infer<typeof clientList>;
export type ClientReport = z.infer<typeof clientReport>;
