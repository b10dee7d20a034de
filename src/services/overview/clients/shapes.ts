/**
 * Schemas for the client queries between nodes, and for the responses of GET /cluster/clients and GET
 * /clients/:id.
 */
import * as z from "zod";
import { clientName, lag, rates } from "../report.js";

export const STATES = ["connected", "refused", "away", "left"] as const;
export const ORDERS = ["lag", "id", "messagesIn", "bytesIn", "messagesOut", "bytesOut"] as const;

const time = z.number().describe("Milliseconds since 1970.");
const state = z
  .enum(STATES)
  .describe(
    "`away`: its session waits for it. `left`: it has no session. `refused`: its last attempt failed.",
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
    .describe("What happened."),
  code: z.string().describe("The code of the log and of docs/errors.md; empty for `connected`."),
  cause: z.string().describe("The code, or a finer cause of `login_failed` such as `wrong_password`."),
  detail: z.string().describe("What the log says."),
  topic: z.string().describe("The refused topic or filter; empty unless the login may read it."),
  user: z.string().describe("Empty without a login, and for a name that is no user's."),
  address: z.string().describe("Of the last time."),
  count: z.number().describe("How often it happened between `firstAt` and `lastAt`."),
  firstAt: time,
  lastAt: time,
});

const advice = z.object({
  reason: z.string().describe("In whole sentences."),
  remedy: z.string().describe("Empty if there is nothing to do."),
});

const toldEvent = z.object({ ...event.shape, node: z.string(), ...advice.shape });

const subscription = z.object({
  filter: z.string(),
  qos: z.number().nullable().describe("Null for a stream."),
});

const row = z.object({
  ...clientName.shape,
  named: z
    .boolean()
    .describe("False where no client id is known: `id` is then the address, or user@address."),
  state,
  node: z.string().nullable().describe("Where it is connected, or was last seen."),
  since: time,
  subscriptions: z.array(z.string()).describe("The first few, if the login may read them."),
  rates,
  ...lag.shape,
  hasSession: z.boolean(),
});

const nodeRow = z.object({ ...row.shape, event: event.nullable() });

const connection = z.object({
  node: z.string(),
  protocol: z.string().nullable().describe("The version of MQTT, or that of HTTP for a stream."),
  encrypted: z.boolean().nullable().describe("Whether it reaches the node by TLS; null except for MQTT."),
  keepAliveSeconds: z.number().nullable().describe("0 if it is switched off; null except for MQTT."),
  user: z.string(),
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
  /** Clients rejected after this timestamp are listed first among rows that otherwise sort equally. */
  recentSince: z.number(),
});

const nodeClient = z.object({
  connection: connection.nullable(),
  subscriptions: z.array(subscription),
  subscriptionCount: z.number(),
  /** The client's recorded events, newest first. */
  events: z.array(event),
});

export const questions = {
  search: { name: "clients-search", question: search, answer: z.array(nodeRow) },
  /** The query that fetches the rows of MQTT clients by client id. */
  rows: { name: "clients-rows", question: z.array(z.string()), answer: z.array(nodeRow) },
  client: { name: "clients-one", question: clientName.pick({ id: true, edge: true }), answer: nodeClient },
};

const asked = {
  nodeId: z.string().describe("The node that gave this answer."),
  unanswered: z
    .array(z.string())
    .describe(
      "Nodes and edges that are down, late or of an older release, and nodes with such a worker. Only the sessions of their clients are known.",
    ),
};

export const clientList = z.object({
  clients: z.array(
    z.object({
      ...row.shape,
      event: toldEvent
        .nullable()
        .describe("Why it is not connected, or what was refused since it connected."),
    }),
  ),
  more: z.boolean().describe("More clients match than `limit`."),
  ...asked,
});

const will = z.object({
  topic: z.string().nullable().describe("Null, like `payload`, unless the login may read the topic."),
  payload: z.string().nullable().describe("Its first 256 bytes, read as UTF-8."),
  qos: z.number(),
  retain: z.boolean(),
  delaySeconds: z.number(),
});

export const clientReport = z.object({
  ...clientName.pick({ id: true, edge: true }).shape,
  state: z.enum([...STATES, "unknown"]).describe("`unknown`: no node that answered remembers the id."),
  diagnosis: z.object({ ...advice.shape, isProblem: z.boolean() }),
  connection: connection.nullable(),
  session: z
    .object({
      user: z.string(),
      node: z.string().nullable().describe("Null while its client is away."),
      kept: z.boolean(),
      since: time,
      expirySeconds: z.number().nullable().describe("How long it outlives its connection; null for ever."),
      endsAt: time.nullable(),
      inFlight: z.number(),
      ...lag.shape,
    })
    .nullable(),
  subscriptions: z.array(subscription).describe("Of the first 1,000, those that the login may read wholly."),
  subscriptionCount: z.number().describe("Of all for a login that may read `#`, otherwise of those shown."),
  will: will.nullable(),
  events: z.array(toldEvent).describe("Of all nodes, the newest first."),
  ...asked,
});

export type ClientEvent = z.infer<typeof event>;
export type ToldEvent = z.infer<typeof toldEvent>;
export type Advice = z.infer<typeof advice>;
export type Search = z.infer<typeof search>;
export type NodeRow = z.infer<typeof nodeRow>;
export type NodeClient = z.infer<typeof nodeClient>;
export type ClientList = z.infer<typeof clientList>;
export type ClientReport = z.infer<typeof clientReport>;
