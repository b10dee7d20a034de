/**
 * Enforces retention rules that reject publishes once their topics reach a byte limit. It adds each publish
 * to the rule's estimated disk usage, and tells whether a new publish must be rejected, by such a rule or by
 * a consumer whose backlog is full.
 */

import type { Failed } from "../../effects.ts";
import type { OutgoingMessage } from "../../message.ts";
import { bodyBytes } from "../../message.ts";
import type { TopicWrite } from "../../needs.ts";
import { type Publisher, publisherBytes } from "../../publisher.ts";
import type { State } from "../../state.ts";
import type { Topic } from "../../topics/topics.ts";

/**
 * The estimated bytes on disk that a publish takes beyond its payloads and properties. Each of its messages
 * adds `MESSAGE_BYTES`. The estimates decide when a retention rule rejects publishes, so they must be the
 * same on all nodes.
 */
const PUBLISH_BYTES = 96;
const MESSAGE_BYTES = 8;
const BUDGET_FULL: Failed = Object.freeze({ kind: "failed", code: "retention_full" });

export function chargeBudget(
  { retention }: State,
  topic: Topic,
  messages: readonly OutgoingMessage[],
  publisher: Publisher | null,
): void {
  const rule = retention.mayRefuse ? retention.current.of(topic) : undefined;
  if (rule?.whenFull !== "refuse") return;
  let bytes = PUBLISH_BYTES + publisherBytes(publisher);
  for (const message of messages) bytes += MESSAGE_BYTES + bodyBytes(message);
  retention.charge(rule.filter, bytes);
}

/** Returns the error for a write that a full budget or a consumer's full backlog refuses, or else `null`. */
export function retentionRefusal(state: State, write: TopicWrite): Failed | null {
  const { retention, topics, retained, timeMs } = state;
  if (!retention.mayRefuse || write.isBrokerInitiated === true) return null;
  const [first, second] = write.messages;
  if (first === undefined) return null;
  const topic = topics.byName(write.topic);
  // Accept an empty retained message even at a limit. It is the only way to delete the topic's retained
  // message.
  const clears =
    write.delay === undefined && second === undefined && first.retain && first.payload.byteLength === 0;
  if (clears && topic !== undefined && retained.has(topic.id, timeMs)) return null;
  const rule = topic === undefined ? retention.current.matching(write.topic)[0] : retention.current.of(topic);
  if (rule !== undefined && retention.isRefusing(rule)) return BUDGET_FULL;
  const consumer = write.cannotBeTold ? undefined : retention.fullBacklogs.blocking(write.topic);
  if (consumer === undefined) return null;
  const detail = `the backlog of consumer ${consumer} is full, so its topics take no new messages; start its workers, or see \`jangada consumer show ${consumer}\``;
  return { ...BUDGET_FULL, detail };
}
