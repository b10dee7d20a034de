/** Checks a bridge by comparing the messages that its two brokers accepted. The check does not depend on how the bridge works. */
import type { Violation } from "../harness/campaign.ts";

export type SideName = "near" | "far";

/** A message that one broker accepted. Publishers never send a sequence number twice, so any duplicate comes from the bridge. */
export interface Taken {
  /** The topic, without the bridge's prefix. */
  readonly topic: string;
  readonly origin: SideName;
  readonly serial: number;
}

export interface Direction {
  readonly origin: SideName;
  /** The sequence numbers that the source broker acknowledged to its publisher. */
  readonly acknowledged: Iterable<number>;
  /** All messages that each broker accepted, from either side, in the order of acceptance. */
  readonly atOrigin: readonly Taken[];
  readonly atDestination: readonly Taken[];
}

export type Fault = "lost" | "out of order" | "echoed" | "invented" | "lost by the origin";

export interface Verdict {
  /** The number of distinct messages that crossed the bridge. */
  readonly crossed: number;
  /** The number of duplicates at the destination, which "at least once" allows. */
  readonly repeats: number;
  readonly faults: Readonly<Record<Fault, readonly string[]>>;
}

const KINDS: Readonly<Record<Fault, Violation["kind"]>> = {
  lost: "missing",
  "out of order": "reordered",
  echoed: "doubled",
  invented: "phantom",
  "lost by the origin": "missing",
};

/**
 * Checks one direction of a bridge. At the destination, each message of a topic must either follow the previous
 * message, or start a replay from an earlier message. The last message must be the newest. A single late duplicate
 * therefore fails the check, because it would leave a reader with an old value.
 */
export function judge({ origin, acknowledged, atOrigin, atDestination }: Direction): Verdict {
  const faults: Record<Fault, string[]> = {
    lost: [],
    "out of order": [],
    echoed: [],
    invented: [],
    "lost by the origin": [],
  };
  const isOurs = (taken: Taken): boolean => taken.origin === origin;
  const sent = new Map<number, string>();
  for (const { topic, serial } of atOrigin.filter(isOurs)) {
    if (sent.has(serial)) faults.echoed.push(`${serial} came back in ${topic}`);
    else sent.set(serial, topic);
  }
  for (const serial of acknowledged) if (!sent.has(serial)) faults["lost by the origin"].push(String(serial));

  const arrivals = atDestination.filter(isOurs).filter(({ topic, serial }) => {
    if (sent.get(serial) !== topic) faults.invented.push(`${serial} was never published in ${topic}`);
    return sent.get(serial) === topic;
  });
  const crossed = new Set(arrivals.map(({ serial }) => serial));
  // A lost message gets no position, so that it is not also reported as a reordering.
  const places = new Map<number, number>();
  const counts = new Map<string, number>();
  for (const [serial, topic] of sent) {
    if (!crossed.has(serial)) faults.lost.push(`${serial} of ${topic}`);
    else {
      counts.set(topic, (counts.get(topic) ?? 0) + 1);
      places.set(serial, counts.get(topic) ?? 0);
    }
  }
  const latest = new Map<string, number>();
  for (const { topic, serial } of arrivals) {
    const [place = 0, previous = 0] = [places.get(serial), latest.get(topic)];
    if (place > previous + 1)
      faults["out of order"].push(
        `${serial} is number ${place} of ${topic}, and came after number ${previous}`,
      );
    latest.set(topic, place);
  }
  for (const [topic, place] of latest) {
    if (place !== counts.get(topic))
      faults["out of order"].push(`${topic} ends with number ${place} of ${counts.get(topic)}`);
  }
  return { crossed: crossed.size, repeats: arrivals.length - crossed.size, faults };
}

export function violationsOf({ faults }: Verdict): Violation[] {
  return (Object.keys(KINDS) as Fault[]).flatMap((fault) =>
    faults[fault].map((detail) => ({ kind: KINDS[fault], detail: `${fault}: ${detail}` })),
  );
}
