/** Generates the events of a run from its seed. */
import { seededRandom } from "../../lib/support.ts";
import { pick } from "../harness/campaign.ts";
import { ENDS, type End } from "./lines.ts";

export interface Publish {
  /** The sequence number of the publish. It is also the payload, except in a deletion. */
  readonly serial: number;
  readonly end: End;
  /** The topic, without the bridge's prefix. */
  readonly topic: string;
  readonly qos: 0 | 1 | 2;
  readonly kind: "plain" | "retained" | "deletion";
}

/** The faults that a step can have. A "wipe" is a restart that loses all stored data. */
export const FAULTS = ["cut", "restart-near", "restart-far", "wipe-near", "wipe-far"] as const;
export type Fault = (typeof FAULTS)[number];

/** One step of a run. Without a fault, one end publishes. With a fault, the link is down, and both ends publish before and after the fault. */
export interface Step {
  readonly fault: Fault | null;
  readonly before: readonly Publish[];
  readonly publishes: readonly Publish[];
}

const BURST = 10;
const OWN_AREA = { near: "out", far: "in" } as const;
const OTHER_AREA = { near: "in", far: "out" } as const;

/** Returns the steps of a run. Each round has every fault once, in random order. */
export function scriptOf(seed: number, rounds: number, faults: readonly Fault[]): Step[] {
  const random = seededRandom(seed);
  let serial = 0;
  const publish = (end: End, shared: readonly string[]): Publish => {
    const area = pick([OWN_AREA[end], OWN_AREA[end], OWN_AREA[end], "both", "both", "stray"], random);
    const qos = pick([0, 1, 2] as const, random);
    serial += 1;
    if (area === "stray")
      return { serial, end, qos, topic: `${pick([OTHER_AREA[end], "none"], random)}/a`, kind: "plain" };
    const topic = `${area}/${pick(area === "both" ? shared : ["a", "b", "c"], random)}`;
    const kind = pick(["plain", "plain", "retained", "retained", "retained", "deletion"] as const, random);
    return { serial, end, qos, topic, kind };
  };
  const live = (end: End): Step => ({
    fault: null,
    before: [],
    publishes: Array.from({ length: BURST }, () => publish(end, ["a", "b"])),
  });
  const outage = (fault: Fault): Step => {
    // Only one end writes to each topic. Otherwise a race would decide which value each broker retains.
    const writer = pick(ENDS, random);
    const some = (length: number): Publish[] =>
      Array.from({ length }, () => {
        const end = pick(ENDS, random);
        return publish(end, [end === writer ? "a" : "b"]);
      });
    return { fault, before: some(fault === "cut" ? 0 : pick([0, BURST], random)), publishes: some(BURST) };
  };
  const order = Array.from({ length: rounds }, () =>
    faults
      .map((fault) => ({ fault, rank: random() }))
      .sort((one, other) => one.rank - other.rank)
      .map(({ fault }) => fault),
  ).flat();
  return [...ENDS.map(live), ...order.flatMap((fault) => [outage(fault), ...ENDS.map(live)])];
}

export function wordsOf({ end, topic, qos, kind, serial }: Publish): string {
  return `${end} ${topic} ${kind} ${serial} at QoS ${qos}`;
}
