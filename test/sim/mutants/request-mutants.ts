/** Deliberate bugs in request-reply, each of which the simulator must detect. */
import { calling, edit, type Mutant } from "./mutant.ts";

const SERVICE = "src/services/requests/requests.ts";
const OWN_REPLY = "a request gets its own reply";

export const REQUESTS: readonly Mutant[] = [
  {
    name: "requests: a reply that finds no caller goes to another",
    rule: OWN_REPLY,
    nodes: 3,
    conditions: calling(),
    edits: edit(SERVICE, "this.#byTopic.get(topic) ?? []", "this.#byTopic.get(topic) ?? this.#waiting"),
    shows: /of another request/,
  },
  {
    name: "requests: Correlation Data is ignored on a shared topic",
    rule: OWN_REPLY,
    nodes: 1,
    conditions: calling(),
    edits: edit("src/services/requests/topic-reply.ts", "toLatin1(correlationData)", '""'),
    shows: /of another request/,
  },
  {
    name: "requests: a request outlives its timeout",
    rule: "no request is delivered after no_reply",
    nodes: 1,
    conditions: calling(),
    edits: edit(SERVICE, "{ ...message, expiresAtMs }", "message"),
    shows: /can still be delivered/,
  },
];
