/** Counts messages against the budgets of refusing rules, and finds the writes that bring more to a full one. */
import type { OutgoingMessage } from "../../command.js";
import { bodyBytes } from "../../effects.js";
import type { TopicWrite } from "../../needs.js";
import type { State } from "../../state.js";
import type { Topic } from "../../topics/topics.js";

/** About what the store adds to a publish that is written alone, and to each message. They decide results, like a ceiling. */
const PUBLISH_BYTES = 96;
const MESSAGE_BYTES = 8;

export function chargeBudget({ retention }: State, topic: Topic, messages: readonly OutgoingMessage[]): void {
  const rule = retention.mayRefuse ? retention.current.of(topic) : undefined;
  if (rule?.whenFull !== "refuse") return;
  let bytes = PUBLISH_BYTES;
  for (const message of messages) bytes += MESSAGE_BYTES + bodyBytes(message);
  retention.charge(rule.filter, bytes);
}

export function exceedsBudget(state: State, write: TopicWrite): boolean {
  const { retention, topics, retained, timeMs } = state;
  if (!retention.mayRefuse || write.isOwed === true) return false;
  const [first, second] = write.messages;
  const topic = topics.byName(write.topic);
  const rule = topic === undefined ? retention.current.matching(write.topic)[0] : retention.current.of(topic);
  if (first === undefined || rule === undefined || !retention.isRefusing(rule)) return false;
  // An empty retained message is the only way to delete the stored one.
  const clears =
    write.delay === undefined && second === undefined && first.retain && first.payload.byteLength === 0;
  return !(clears && topic !== undefined && retained.has(topic.id, timeMs));
}
