/** Picks a few messages from all parts of a topic, since each import may have brought other fields. */
import type { NodeBroker, TopicView } from "../../../replica/broker.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";

const READS_MAX = 32;
const MESSAGES_PER_READ = 3;
const BYTES_MAX = 256 * 1024;

/** A range of positions that has not been sampled, and the offsets of the topic's messages in it. */
interface Unsampled {
  readonly after: number;
  readonly through: number;
  readonly firstOffset: number;
  readonly endOffset: number;
}

const countOf = ({ firstOffset, endOffset }: Unsampled): number => endOffset - firstOffset;

/**
 * Returns a few messages from all parts of a topic, in stored order. A topic's messages are spread unevenly
 * over stream positions, so this repeatedly bisects the range that has the most unsampled messages.
 */
export async function sampleOf(
  broker: Pick<NodeBroker, "messages">,
  topic: TopicView,
): Promise<StoredMessage[]> {
  const { newestPosition, nextOffset } = topic;
  const ranges: Unsampled[] = [
    { after: 0, through: newestPosition, firstOffset: nextOffset - topic.messages, endOffset: nextOffset },
  ];
  const sample: StoredMessage[] = [];
  let bytes = 0;
  for (let reads = 0; reads < READS_MAX && bytes < BYTES_MAX; reads += 1) {
    const range = ranges.sort((a, b) => countOf(a) - countOf(b)).pop();
    if (range === undefined || countOf(range) <= 0) break;
    // The first two reads take the oldest and the newest messages.
    const start = [range.after, range.through - 1][reads] ?? Math.floor((range.after + range.through) / 2);
    const { messages } = await broker.messages.history(topic, start, MESSAGES_PER_READ, range.through);
    ranges.push({ ...range, through: start, endOffset: messages[0]?.offset ?? range.endOffset });
    const last = messages.at(-1);
    if (last !== undefined) ranges.push({ ...range, after: last.position, firstOffset: last.offset + 1 });
    sample.push(...messages);
    for (const { payload } of messages) bytes += payload.length;
  }
  return sample.sort((a, b) => a.position - b.position);
}
