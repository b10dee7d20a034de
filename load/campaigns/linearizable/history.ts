/** Records the clients' requests and responses in the format that checker/model.go reads. It does no I/O. */
import type { Expectation } from "../../lib/retained-api.ts";
import { pick } from "../harness/campaign.ts";

export const HTTP_WRITES = ["write", "clear", "patch", "transaction"] as const;
export const MQTT_WRITES = ["MQTT write", "MQTT clear"] as const;
export type Kind =
  "read" | "list read" | "local read" | (typeof HTTP_WRITES)[number] | (typeof MQTT_WRITES)[number];

export type Condition = { readonly topic: string } & Expectation;

export interface Write {
  readonly topic: string;
  /** A flat JSON object of numbers, or empty to clear the value. */
  readonly payload: string;
  readonly isPatch: boolean;
}

export interface Intent {
  readonly kind: Kind;
  /** The topic of the operation. Transactions and list reads also involve other topics. */
  readonly topic: string;
  readonly conditions: readonly Condition[];
  readonly writes: readonly Write[];
}

/** What a response said about a topic. An absent value has the version `null`, and a conflict has no payload. */
export interface Sighting {
  readonly topic: string;
  readonly version: string | null;
  readonly payload?: string | undefined;
}

export interface Result {
  readonly outcome: "ok" | "conflict" | "unknown";
  /** The new version from each write of an acknowledged operation. The list is empty if the operation cleared a value over MQTT. */
  readonly versions?: readonly string[];
  /** The index of the condition that a conflict names. */
  readonly failed?: number;
  readonly seen?: readonly Sighting[];
}

export interface Operation extends Intent, Result {
  readonly client: number;
  /** The node that was asked first. */
  readonly node: number;
  readonly callNs: number;
  readonly returnNs: number;
}

/** The operations on three topics. No operation spans two histories, so each can be checked alone. */
export class History {
  readonly topics: readonly string[];
  readonly operations: Operation[] = [];
  readonly #versions = new Map<string, string | null>();
  #numbers = 0;

  constructor(name: string) {
    this.topics = ["x", "y", "z"].map((key) => `${name}/${key}`);
  }

  add(operation: Operation): void {
    this.operations.push(operation);
    const { kind, writes, versions, seen = [] } = operation;
    if (kind !== "local read") for (const { topic, version } of seen) this.#versions.set(topic, version);
    if (versions === undefined) return;
    for (const [at, { topic, payload }] of writes.entries())
      this.#versions.set(topic, payload === "" ? null : (versions[at] ?? null));
  }

  /** Creates a random operation. Most conditions use the latest version that any client has seen, so that the writers compete. */
  invent(kind: Kind, random: () => number): Intent {
    const topic = pick(this.topics, random);
    if (kind.endsWith("read")) return { kind, topic, conditions: [], writes: [] };
    const conditionOn = (topic: string): Condition => {
      const version = this.#versions.get(topic);
      if (random() < 0.1) return { topic, absent: random() < 0.5 };
      return version ? { topic, version } : { topic, absent: true };
    };
    const isPatch = kind === "patch";
    const writeTo = (topic: string, clears: boolean): Write => {
      const field = (): string => pick(["a", "b", "c"], random);
      const fields = { ...(isPatch && { [field()]: null }), [field()]: ++this.#numbers };
      return { topic, payload: clears ? "" : JSON.stringify(fields), isPatch };
    };
    if (kind === "transaction") {
      const conditions = this.topics.filter((one) => one === topic || random() < 0.5).map(conditionOn);
      const written = random() < 0.1 ? [] : this.topics.filter((one) => one !== topic || random() < 0.5);
      return { kind, topic, conditions, writes: written.map((one) => writeTo(one, random() < 0.1)) };
    }
    // Every MQTT write needs a condition, because its PUBACK reports the new version only then.
    const conditions = !kind.startsWith("MQTT") && random() < 0.25 ? [] : [conditionOn(topic)];
    return { kind, topic, conditions, writes: [writeTo(topic, kind.endsWith("clear"))] };
  }
}

/** Returns a copy in which one read returns a value that was replaced before the read began, or `null` if no read is suitable. */
export function withStaleRead(operations: readonly Operation[], random: () => number): Operation[] | null {
  const writeBefore = ({ callNs }: Operation, topic: string): Operation | undefined =>
    operations.findLast(
      ({ outcome, returnNs, writes }) =>
        outcome === "ok" && returnNs < callNs && writes.some((write) => write.topic === topic),
    );
  const candidates = operations.flatMap((read, at) => {
    const { kind, topic } = read;
    const newer = kind === "read" ? writeBefore(read, topic) : undefined;
    const older = newer && writeBefore(newer, topic);
    const [version] = older?.versions ?? [];
    if (!older?.kind.endsWith("write") || version === undefined) return [];
    return [{ at, stale: { ...read, seen: [{ topic, version, payload: older.writes[0]?.payload }] } }];
  });
  if (candidates.length === 0) return null;
  const { at, stale } = pick(candidates, random);
  return operations.with(at, stale);
}
