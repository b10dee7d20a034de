/** Estimates the memory of the retained messages for presence and client events. See footprint.ts. */
import type { Identity } from "../../base/access/model.ts";
import { clientTopicOf } from "../../base/topic-names/topic-name.ts";
import { COSTS, newTopicCost, textCost } from "../footprint.ts";
import { certificatesCost } from "../sessions/costs.ts";
import type { RetainedMessages } from "../topics/retained.ts";
import type { Topics } from "../topics/topics.ts";

/**
 * The fixed bytes of memory for a retained message in which the broker reports whether a client is online. It
 * includes the entry in the topic tree. Strings of variable length in the payload, such as the user name, are
 * counted separately.
 */
export const MESSAGE_COST = COSTS.retained + COSTS.leaf + COSTS.branch + 200;

/**
 * Returns the bytes of memory needed to publish a client's status under `$clients/`, or 0 if the message only
 * replaces an earlier one.
 */
export function announcementCost(
  state: {
    readonly topics: Topics;
    readonly retained: RetainedMessages;
    costOfName(name: string): number;
  },
  clientId: string,
  user: string,
): number {
  const name = clientTopicOf(clientId);
  const topic = state.topics.byName(name);
  if (topic !== undefined && state.retained.bytesOf(topic.id) > 0) return 0;
  return (
    (topic === undefined ? newTopicCost(name) + state.costOfName(name) : 0) +
    MESSAGE_COST +
    announcedBytes(clientId, user)
  );
}

export function announcedBytes(clientId: string, user: string): number {
  return 100 + Buffer.byteLength(JSON.stringify([clientId, user]));
}

/** The memory of an identity without groups and grants, including its token's id and time. */
const TOKEN_COST = 300;

/** Returns the bytes of memory in which a presence remembers a client's token or certificate. */
export function tokenCost(token: Identity | null): number {
  return token === null
    ? 0
    : TOKEN_COST + textCost(token.user) + textCost(token.issuer) + certificatesCost(token.certificates);
}
