/** Extracts the times by which the readings of a topic are ordered. */
import { parseDeviceTime } from "../base/readings/device-time.ts";
import type { ReadingTimes } from "../base/readings/reading-order.ts";
import type { StoredMessage } from "./message.ts";
import { timePropertyIn } from "./message-properties.ts";
import type { Dates } from "./stream/calendar.ts";

/** Returns a message's `jangada-time` and the date on which it was stored. */
export function readingTimesOf({ properties, timestampMs }: StoredMessage, calendar: Dates): ReadingTimes {
  return { deviceMs: deviceTimeIn(properties), storedMs: calendar.dateOf(timestampMs) };
}

function deviceTimeIn(properties: Uint8Array): number | null {
  try {
    const text = timePropertyIn(properties);
    return text === null ? null : parseDeviceTime(text);
  } catch {
    // Treat malformed properties as absent. An exception while a log entry is applied would crash every node.
    return null;
  }
}
