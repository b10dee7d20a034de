/** Finds a topic's current value, which is not its last message if that is a late reading. */
import { parseDeviceTime } from "../../../../src/base/readings/device-time.ts";
import { flattenJsonFields } from "../../../../src/base/readings/fields.ts";
import { isNoValue } from "../../../../src/base/readings/no-value.ts";
import {
  type ReadingTimes,
  SEARCHED_MESSAGES_MAX,
  takenAtMs,
  withoutLate,
} from "../../../../src/base/readings/reading-order.ts";
import { type ChartSpec, chartedFields } from "../pins.ts";
import { countWithin, newestPage, type ReadPage, type Stored, weightOf } from "./pages.ts";

/** The approximate number of payload bytes that are searched for a topic's current reading. */
const SEARCHED_BYTES_MAX = 64 * 1_024;

function timesOf({ timestamp, userProperties = [] }: Stored): ReadingTimes {
  const text = userProperties.find(([name]) => name === "jangada-time")?.[1] ?? "";
  return { deviceMs: parseDeviceTime(text), storedMs: timestamp };
}

/** Returns when a message's reading was taken, in milliseconds since 1970. */
export function takenAt(message: Stored): number {
  return takenAtMs(timesOf(message));
}

/** Returns the fields of a chart for which a message says that there is no value, as with `unavailable`. */
export function unavailableFields(
  { topic, payload = "" }: Pick<Stored, "topic" | "payload">,
  subject: ChartSpec,
): readonly string[] {
  // One message does not speak for all topics of a filter. An empty one only clears the retained message.
  if (topic !== subject.topic || payload === "") return [];
  const fields = flattenJsonFields(payload);
  // With a condition, the message may be about another sensor of the topic.
  if (fields !== null && subject.where) return [];
  return chartedFields(subject).filter((field) => {
    const written = fields === null ? payload.trim() : fields.get(field);
    return written !== undefined && isNoValue(written.replace(/^"(.*)"$/s, "$1"));
  });
}

/** Fetches a topic's last message, and its two newest messages that are not late readings. */
export async function latestMessages(
  read: ReadPage,
): Promise<Record<"last" | "current" | "previous", Stored | undefined>> {
  let { messages } = await newestPage(read, 2);
  const delayed = messages.find((message) => takenAt(message) < message.timestamp);
  if (delayed !== undefined) {
    const earlier = countWithin(SEARCHED_BYTES_MAX, weightOf(delayed), SEARCHED_MESSAGES_MAX);
    messages = (await newestPage(read, earlier + 1)).messages;
  }
  const [current, previous] = withoutLate(messages, timesOf).toReversed();
  return { last: messages.at(-1), current, previous };
}
