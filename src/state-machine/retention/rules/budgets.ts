/**
 * Enforces retention rules that reject publishes once their topics reach a byte limit. It adds each publish
 * to the rule's estimated disk usage, and tells whether a new publish must be rejected.
 */

import type { OutgoingMessage } from "../../message.js";
import { bodyBytes } from "../../message.js";
import type { TopicWrite } from "../../needs.js";
import { type Publisher, publisherBytes } from "../../publisher.js";
import type { State } from "../../state.js";
import type { Topic } from "../../topics/topics.js";

/**
 * The estimated bytes on disk that a publish takes beyond its payloads and properties. Each of its messages
 * adds `MESSAGE_BYTES`. The estimates decide when a retention rule rejects publishes, so they must be the
 * same on all nodes.
 */
const PUBLISH_BYTES = 96;
const MESSAGE_BYTES = 8;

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

export function exceedsBudget(state: State, write: TopicWrite): boolean {
  const { retention, topics, retained, timeMs } = state;
  if (!retention.mayRefuse || write.isBrokerInitiated === true) return false;
  const [first, second] = write.messages;
  const topic = topics.byName(write.topic);
  const rule = topic === undefined ? retention.current.matching(write.topic)[0] : retention.current.of(topic);
  if (first === undefined || rule === undefined || !retention.isRefusing(rule)) return false;
  // Accept an empty retained message even though the topic has reached its retention byte limit. It is the
  // only way to delete the topic's retained message.
  const clears =
    write.delay === undefined && second === undefined && first.retain && first.payload.byteLength === 0;
  return !(clears && topic !== undefined && retained.has(topic.id, timeMs));
}
