/** The topics and payloads of the one-hour benchmark. They are used both to fill the store beforehand and during the measurement. */
import { letters } from "../../lib/noise.ts";
import { sequenceIn } from "../clients/sequence.ts";
import type { Kind } from "./run.ts";

/** This offset keeps every sequence number at nine digits. */
const FIRST_SEQUENCE = 200_000_000;
const SERIES_LENGTH = 80;

export function topicOf(kind: Kind, topic: number): string {
  return `${kind}/${topic}/reading`;
}

/**
 * Builds about 570 bytes of JSON that vary like a meter's readings. The `watts` array makes them compress less well.
 * Without it, one compressed segment would hold a quarter of an hour, and retention would rarely run.
 */
export function readingOf(message: number, device: number, noiseBytes: number): string {
  const near = (middle: number, width: number, digits: number): number =>
    Number((middle + width * (Math.random() - 0.5)).toFixed(digits));
  return JSON.stringify({
    seq: FIRST_SEQUENCE + message,
    device: `sensor-${device}`,
    time: Date.now(),
    temperature: near(17 + (device % 9), 2, 2),
    humidity: near(35 + (device % 23), 6, 1),
    pressure: near(1_013, 8, 2),
    voltage: near(3.1, 0.3, 3),
    power: near(400, 800, 1),
    rssi: near(-68, 25, 0),
    watts: Array.from({ length: SERIES_LENGTH }, () => 1_200 + Math.floor(400 * Math.random())),
    note: noiseBytes > 0 ? letters(noiseBytes) : undefined,
  });
}

/** Returns a payload's message number, which is negative if the payload is not a reading. */
export function messageIn(payload: string): number {
  return sequenceIn(payload) - FIRST_SEQUENCE;
}
