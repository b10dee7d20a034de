/** What operators may ask a member about retention. */

import type { Retention, RetentionChange, RetentionRule } from "../../state-machine/command.js";
import type { RULE_STATES } from "../overview/report.js";

/** The retention in force for a topic, which need not exist. */
export interface TopicRetention {
  /** Infinity means forever. */
  readonly ageMs: number;
  readonly ageFrom: "topic" | "rule" | "node";
  /** The topic's own limit on its payload bytes. */
  readonly bytes: number | undefined;
  /** From the rule, unless the topic has a retention of its own. */
  readonly last: number | undefined;
  /** The most specific rule that matches. If it has bytes, the topic counts against them instead of `nodeBytes`. */
  readonly rule: RetentionRule | undefined;
  /** The other rules that match and have no effect, the most specific first. */
  readonly overridden: readonly RetentionRule[];
  /** `--retention-bytes` of this member. */
  readonly nodeBytes: number;
  readonly isRefusing: boolean;
}

/** A rule with what it keeps on this member. */
export interface RuleView {
  readonly rule: RetentionRule;
  readonly state: (typeof RULE_STATES)[number];
  /** Those with messages. */
  readonly topics: number;
  readonly messages: number;
  /** On disk. */
  readonly usedBytes: number;
  /** The age of its oldest message; `null` without one. */
  readonly reachMs: number | null;
  /** How far back a full budget would reach at the rate so far; `null` without a budget or a message. */
  readonly budgetReachMs: number | null;
}

/** What a change of a rule does on this member. */
export interface RetentionPreview {
  /** The rule that is replaced or removed. */
  readonly previous: RetentionRule | undefined;
  /** The present topics for which the rule will hold, or held until its removal. */
  readonly topics: number;
  /** The messages that those topics have now. */
  readonly messages: number;
  /** Beyond what is due anyway, in any topic. `bytes` are of payloads. Messages that a session or a consumer needs go later. */
  readonly removes: { readonly topics: number; readonly messages: number; readonly bytes: number };
  /** Whole sentences, each with its remedy. */
  readonly warnings: readonly string[];
}

/** The messages that a member keeps for a day, although its settings or the clock have made them due. */
export interface PostponedRemoval {
  readonly messages: number;
  /** Of payloads. */
  readonly bytes: number;
  /** Of running time. */
  readonly leftMs: number;
  readonly cause: string;
}

export interface PostponedRemovals {
  readonly members: readonly (PostponedRemoval & { readonly node: string })[];
  /** Members that are down, or of an older release. */
  readonly unanswered: readonly string[];
}

export interface RetentionControl {
  /** `--retention-age` and `--retention-bytes` of this member. */
  readonly defaults: { readonly ageMs: number; readonly bytes: number };
  of(topic: string): TopicRetention;
  /** In the order of their filters. */
  rules(): Promise<readonly RuleView[]>;
  /** Changes nothing. Rejects with the `JangadaError` with which the command would fail. */
  preview(change: RetentionChange): Promise<RetentionPreview>;
  /** What that retention of its own would remove from a topic. */
  previewOwn(topic: string, own: Retention): Promise<RetentionPreview["removes"]>;
  /** Of all members. With `goAhead` they remove those messages now. */
  postponed(goAhead: boolean): Promise<PostponedRemovals>;
}
