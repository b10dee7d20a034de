/** The account that retention gives of this node's messages: the reasons for their room, and removals ahead of time. */
import type { EarlyRemoval, HeldBytes } from "../store/message-store.js";

/** Messages that `--retention-bytes` removed before their topic's limits did, and their payload bytes. */
export interface EarlyCount {
  readonly messages: number;
  readonly bytes: number;
}

export interface EarlyTopic extends EarlyRemoval {
  /** The log's time. */
  readonly atMs: number;
}

export interface RetentionReport {
  readonly held: HeldBytes;
  /** Since the start, by whose retention was cut short: the node's, or a topic's own. */
  readonly early: { readonly node: EarlyCount; readonly topic: EarlyCount };
  /** The latest removal of each of a few topics: protected ones first, then the newest. */
  readonly latest: readonly EarlyTopic[];
}

/** Topics named in a report or a log line. */
const NAMED_MAX = 10;

/** One round's early removals from protected topics, or from the others. */
export interface EarlyLoss extends EarlyCount {
  readonly retention: "node" | "topic";
  readonly topics: number;
  /** The topics that lost most. */
  readonly names: readonly string[];
}

export class EarlyRemovals {
  early: RetentionReport["early"] = { node: { messages: 0, bytes: 0 }, topic: { messages: 0, bytes: 0 } };
  latest: readonly EarlyTopic[] = [];

  /** Counts one round's removals and returns their sums. */
  add(removals: readonly EarlyRemoval[], atMs: number): EarlyLoss[] {
    return (["node", "topic"] as const).flatMap((retention) => {
      const part = removals.filter(({ isProtected }) => isProtected === (retention === "topic"));
      if (part.length === 0) return [];
      const largest = part.sort((a, b) => b.bytes - a.bytes).slice(0, NAMED_MAX);
      const names = largest.map(({ topic }) => topic);
      const others = this.latest.filter(({ topic }) => !names.includes(topic));
      this.latest = [...largest.map((removal) => ({ ...removal, atMs })), ...others]
        .sort((a, b) => Number(b.isProtected) - Number(a.isProtected))
        .slice(0, NAMED_MAX);
      const count = part.reduce(plus, { messages: 0, bytes: 0 });
      this.early = { ...this.early, [retention]: plus(this.early[retention], count) };
      return [{ retention, ...count, topics: part.length, names }];
    });
  }
}

function plus(a: EarlyCount, b: EarlyCount): EarlyCount {
  return { messages: a.messages + b.messages, bytes: a.bytes + b.bytes };
}
