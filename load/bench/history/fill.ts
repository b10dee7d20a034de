/** Fills a node's history: every device sends a reading of about 60 bytes in each round. */
import { openBatchPublisher } from "../../lib/mqtt-socket.ts";
import type { Address } from "../../lib/server.ts";
import { seededRandom } from "../../lib/support.ts";

const PER_WRITE = 1_000;
const UNANSWERED_MAX = 3_000;

export function topicOf(device: number): string {
  return `fleet/${device}/reading`;
}

export type Reading = Record<"temperature" | "humidity" | "battery" | "rssi", number>;

/** Returns a generator of sensor readings, which yields the same values in each run. */
export function readingsOf(): (device: number, day: number) => Reading {
  const random = seededRandom(1);
  return (device, day) => ({
    temperature:
      Math.round(1_700 + 90 * (device % 9) + 150 * Math.cos(2 * Math.PI * day) + 30 * random()) / 100,
    humidity: Math.floor(35 + (device % 23) + 4 * random()),
    battery: Math.max(0, 99 - (device % 11) - Math.floor(day)),
    rssi: Math.floor(-80 + 25 * random()),
  });
}

/** Publishes `count` messages in batches, and waits for all acknowledgements. */
async function publishAll(
  address: Address,
  count: number,
  messageOf: (nth: number) => readonly [topic: string, payload: Buffer],
): Promise<void> {
  const publisher = await openBatchPublisher(address, "history");
  for (let nth = 0; nth < count; nth += 1)
    if (publisher.add(...messageOf(nth)) === PER_WRITE) await publisher.flush(UNANSWERED_MAX);
  await publisher.flush();
  publisher.close();
}

/** Publishes `rounds` readings for each device. `payloadOf` can replace their payloads. */
export function fill(
  address: Address,
  devices: number,
  rounds: number,
  payloadOf = (reading: string): Buffer => Buffer.from(reading),
): Promise<void> {
  const readingOf = readingsOf();
  return publishAll(address, devices * rounds, (nth) => {
    const device = nth % devices;
    return [topicOf(device), payloadOf(JSON.stringify(readingOf(device, nth / devices / 1_440)))];
  });
}
