/** The account that retention gives of this node's messages: the reasons for their room, and removals ahead of time. */

/** Bytes of message files as of the last round, by the reason they stay. */
export interface HeldBytes {
  /** Within the node's retention. */
  readonly retention: number;
  /** Within the retention of protected topics, which have their own. */
  readonly topic: number;
  /** Past retention, but needed by kept sessions or shares. */
  readonly sessions: number;
  /** Trimmed or deleted, in files that are not rewritten yet. */
  readonly dead: number;
}

/** Messages that `--retention-bytes` removed before their topic's limits did, and their payload bytes. */
export interface EarlyCount {
  readonly messages: number;
  readonly bytes: number;
}

export interface EarlyTopic extends EarlyCount {
  readonly topic: string;
  readonly isProtected: boolean;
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
