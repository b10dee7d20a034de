/** A replica's periodic work: checkpoints, and retention with its rewrites. Rounds of the same kind never overlap. */

import { asError } from "../../../common/errors.js";
import { asJob } from "../../../common/job-notes.js";
import { RestingTimer } from "../../../common/resting-timer.js";
import type { Cancel, Clock } from "../../base/runtime/clock.js";
import type { Replica } from "../../replica/replica.js";
import { PACKING_SINCE, SPARSE_FILES_SINCE } from "../../state-machine/behaviour.js";
import type {
  EarlyRemoval,
  Erasure,
  ErasureStep,
  HeldBytes,
  HoldAbove,
  MessageStore,
  RetentionPolicy,
  RewriteOutcome,
  RewritePolicy,
} from "../../store/message-store.js";
import type { PostponedRemoval, RetentionPreview } from "./control.js";
import { NeededMessages } from "./needed-messages.js";
import type { Postponement } from "./postponement.js";
import { asksForMore } from "./rule-advice.js";
import { NAMED_MAX, REST_FACTOR, type RuleKeeper } from "./rule-keeper.js";

/** Messages that one round of retention removed although sessions still needed them. */
export interface SessionLoss {
  /** An upper bound. */
  readonly messages: number;
  readonly topics: number;
  /** Affected sessions; shares are not counted. */
  readonly sessions: number;
}

export interface HousekeepingOptions {
  readonly replica: Pick<Replica, "machine" | "checkpoint" | "atCheckpoint" | "replayBytes">;
  readonly store: Pick<MessageStore, "retain" | "rewrite" | "erase" | "wantsRound" | "held" | "bytes">;
  /** `nowMs` is the log's time. */
  readonly clock: Clock;
  readonly checkpointPeriodMs: number;
  /** Under traffic a checkpoint waits until one of these is reached; see `limits`. */
  readonly checkpointAt: { readonly logBytes: number; readonly records: number; readonly ageMs: number };
  readonly retentionPeriodMs: number;
  readonly rules: Pick<
    RuleKeeper,
    "defaults" | "wantsRound" | "beginRound" | "removedEarly" | "excess" | "due"
  >;
  readonly postponement: Pick<Postponement, "review" | "wantsRound" | "notice">;
  readonly onSessionLoss: (loss: SessionLoss) => void;
  readonly onEarlyLoss?: (loss: EarlyLoss) => void;
  /** See `RewritePolicy.onDamaged`. */
  readonly onDamaged?: (error: Error) => void;
  /** The bytes that a periodic round may write; no limit by default. */
  readonly roomBytes?: () => number;
  /** Whether a full disk calls for frequent rounds that take small gains too. */
  readonly isEager?: () => boolean;
  /** Whether this node's disk is short of room: a checkpoint then comes every period, so that it stays small. */
  readonly isTight?: () => boolean;
  /** A round of retention may have trimmed messages. */
  readonly onRetained?: () => void;
  /** A disk error: the node must stop. */
  readonly onFailed: (error: Error) => void;
}

/** After this many checkpoint periods without an envelope, the timer runs once in as many: a disk may still fill. */
const IDLE_PERIODS = 4;
/** On a busy node a round mostly waits for its turns. A rest in proportion would let the disk fill, and full budgets refuse, for minutes. */
const REST_MS_MAX = 30_000;

export class Housekeeping {
  readonly #options: HousekeepingOptions;
  #retainNotBeforeMs = 0;
  readonly #removals = new EarlyRemovals();
  /** The end of the queued rounds of retention. */
  #rounds: Promise<unknown> = Promise.resolve();
  #timer: RestingTimer | null = null;
  #cancelRounds: Cancel = () => undefined;
  #idlePeriods = 0;
  #checkpointAtMs = 0;
  #isStopped = false;
  #running: Promise<void> = Promise.resolve();

  constructor(options: HousekeepingOptions) {
    this.#options = options;
  }

  /** Begins; retention runs once at once, so that a node that was down for long shows nothing that is too old. */
  async start(): Promise<void> {
    const { clock, store, rules, postponement, checkpointPeriodMs, retentionPeriodMs } = this.#options;
    await this.#inTurn(() => this.#retain(true));
    const isUrgent = (): boolean => store.wantsRound || this.#options.isEager?.() === true;
    this.#checkpointAtMs = clock.monotonicMs();
    const checkpoint = this.#oneAtATime(() => {
      this.#checkpointAtMs = clock.monotonicMs();
      return this.#options.replica.checkpoint();
    });
    const round = this.#oneAtATime(() => this.#roundUnlessTooSoon());
    this.#cancelRounds = clock.every(retentionPeriodMs, round);
    this.#timer = new RestingTimer({
      clock,
      periodMs: checkpointPeriodMs,
      task: () => {
        this.#idlePeriods += 1;
        if (isUrgent() || this.#isCheckpointDue()) checkpoint();
        if (isUrgent() || rules.wantsRound || postponement.wantsRound) round();
      },
      restMs: () => (this.#idlePeriods < IDLE_PERIODS || isUrgent() ? 0 : IDLE_PERIODS * checkpointPeriodMs),
    });
  }

  /** Called after each envelope, which the next checkpoint has to store. */
  applied(): void {
    this.#idlePeriods = 0;
    this.#timer?.wake();
  }

  /** Cancels the timers and waits for running rounds. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.stop();
    this.#cancelRounds();
    await this.#running;
    await this.#rounds;
  }

  report(): RetentionReport {
    const { early, latest } = this.#removals;
    const { store, postponement } = this.#options;
    return { held: store.held, early, latest, postponed: postponement.notice };
  }

  /** In place of `start`, for a check: decides on a postponement as a start does, and counts what is removed despite it. */
  async preview(): Promise<RetentionPreview["removes"] | null> {
    await this.#review();
    return this.#options.rules.due(this.#holders().policy);
  }

  /** Runs a round now that takes small gains too and writes about `roomBytes` at most. Rejects with a disk error. */
  reclaim(roomBytes: number): Promise<RewriteOutcome> {
    return this.#inTurn(async () => {
      const { store } = this.#options;
      const before = store.bytes();
      await this.#retain();
      const droppedBytes = Math.max(0, before - store.bytes());
      const { freedBytes, writtenBytes } = await this.#rewrite(roomBytes, 0);
      return { freedBytes: droppedBytes + freedBytes, writtenBytes };
    });
  }

  /** One step of an erasure, between two rounds. */
  erase(erasure: Erasure): Promise<ErasureStep> {
    const { store, roomBytes } = this.#options;
    return this.#inTurn(async () => {
      const erasing = store.erase?.(erasure, this.#policy(roomBytes?.() ?? Number.POSITIVE_INFINITY, 0));
      return erasing ? asJob("erasure", erasing) : { erasedThrough: erasure.through };
    });
  }

  /** The log holds everything, so a checkpoint only shortens a restart. It costs least when the traffic has ended. */
  #isCheckpointDue(): boolean {
    const { replica, clock, checkpointAt, isTight } = this.#options;
    return (
      this.#idlePeriods >= IDLE_PERIODS ||
      isTight?.() === true ||
      replica.replayBytes >= checkpointAt.logBytes ||
      replica.machine.changedCount >= checkpointAt.records ||
      clock.monotonicMs() - this.#checkpointAtMs >= checkpointAt.ageMs
    );
  }

  #inTurn<Result>(round: () => Promise<Result>): Promise<Result> {
    const result = this.#rounds.then(round);
    this.#rounds = result.catch(() => undefined);
    return result;
  }

  #oneAtATime(round: () => Promise<void>): () => void {
    let busy = false;
    return () => {
      if (busy) return;
      busy = true;
      const done = round()
        .catch((error: unknown) => this.#options.onFailed(asError(error)))
        .finally(() => {
          busy = false;
        });
      this.#running = Promise.all([this.#running, done]).then(() => undefined);
    };
  }

  #roundUnlessTooSoon(): Promise<void> {
    const { clock, rules, store, roomBytes, isEager } = this.#options;
    return this.#inTurn(async () => {
      const startMs = clock.monotonicMs();
      if (startMs < this.#retainNotBeforeMs) return;
      await asJob("retention", this.#retain());
      const endMs = clock.monotonicMs();
      this.#retainNotBeforeMs = endMs + Math.min(REST_MS_MAX, REST_FACTOR * (endMs - startMs));
      await this.#rewrite(
        roomBytes?.() ?? Number.POSITIVE_INFINITY,
        isEager?.() ? 0 : rules.defaults.bytes + store.held.rule,
      );
    });
  }

  #rewrite(roomBytes: number, bytesMax: number): Promise<RewriteOutcome> {
    return asJob("rewrite", this.#options.store.rewrite(this.#policy(roomBytes, bytesMax)));
  }

  #policy(roomBytes: number, bytesMax: number): RewritePolicy {
    const { replica, onDamaged } = this.#options;
    return {
      roomBytes,
      bytesMax,
      mayPack: replica.machine.behaviour >= PACKING_SINCE,
      isWanted: () => !this.#isStopped,
      atCheckpoint: (work) => replica.atCheckpoint(work),
      onDamaged: (error) => onDamaged?.(error),
    };
  }

  #review(): Promise<void> {
    const { rules, postponement } = this.#options;
    return postponement.review((strict, lenient) => rules.excess(strict, lenient, this.#holders().policy));
  }

  async #retain(isStart = false): Promise<void> {
    const { store, replica, clock, rules, onSessionLoss, onEarlyLoss } = this.#options;
    await this.#review();
    const { needed, policy } = this.#holders();
    const { lost, lostMessages } = await store.retain({
      ...rules.beginRound(isStart),
      ...policy,
      isSparseKnown: replica.machine.behaviour >= SPARSE_FILES_SINCE,
      onEarly: (all) => {
        const removals = all.filter(
          ({ rule, isProtected }) => isProtected || rule === undefined || asksForMore(rule),
        );
        rules.removedEarly(removals);
        for (const loss of this.#removals.add(removals, clock.nowMs())) onEarlyLoss?.(loss);
      },
    });
    this.#options.onRetained?.();
    if (lostMessages === 0) return;
    onSessionLoss({ messages: lostMessages, topics: lost.size, sessions: needed.sessionsThatLose(lost) });
  }

  /** What sessions, shares and consumers need, for one round or survey. */
  #holders(): {
    readonly needed: NeededMessages;
    readonly policy: Pick<RetentionPolicy, "holds" | "rankHeld">;
  } {
    const { replica, clock } = this.#options;
    const { machine } = replica;
    const needed = new NeededMessages(() => replica.machine, clock.scheduler);
    const holds = async (wouldGo: ReadonlyMap<number, number>): Promise<HoldAbove> => {
      await needed.gather(wouldGo);
      return (topicId, qos) => needed.above(topicId, qos);
    };
    const hasHolders = machine.sessions.size + machine.shares.size + machine.consumers.size > 0;
    return { needed, policy: hasHolders ? { holds, rankHeld: (table) => needed.rank(table) } : {} };
  }
}

/** Messages that `--retention-bytes` or a budget removed before their topic's limits did, and their payload bytes. */
interface EarlyCount {
  readonly messages: number;
  readonly bytes: number;
}

export interface EarlyTopic extends EarlyRemoval {
  /** The log's time. */
  readonly atMs: number;
}

/** Why this node's messages take their room, and which were removed ahead of time. */
export interface RetentionReport {
  readonly held: HeldBytes;
  /** Since the start, by whose retention was cut short. */
  readonly early: Readonly<Record<EarlyLoss["retention"], EarlyCount>>;
  /** The latest removal by `--retention-bytes` from each of a few topics: protected ones first, then the newest. */
  readonly latest: readonly EarlyTopic[];
  readonly postponed: PostponedRemoval | null;
}

/** One round's early removals from ordinary topics, from protected ones, or from those in the budget of a rule. */
export interface EarlyLoss extends EarlyCount {
  readonly retention: "node" | "topic" | "rule";
  readonly topics: number;
  /** The topics that lost most. Eviction takes from the largest, so these have filled the limit. */
  readonly names: readonly string[];
}

class EarlyRemovals {
  early: RetentionReport["early"] = {
    node: { messages: 0, bytes: 0 },
    topic: { messages: 0, bytes: 0 },
    rule: { messages: 0, bytes: 0 },
  };
  latest: readonly EarlyTopic[] = [];

  /** Counts one round's removals and returns their sums. */
  add(removals: readonly EarlyRemoval[], atMs: number): EarlyLoss[] {
    return (["node", "topic", "rule"] as const).flatMap((retention) => {
      const part = removals.filter((removal) => retentionOf(removal) === retention);
      if (part.length === 0) return [];
      const largest = part.sort((a, b) => b.bytes - a.bytes).slice(0, NAMED_MAX);
      const names = largest.map(({ topic }) => topic);
      const others = this.latest.filter(({ topic }) => !names.includes(topic));
      if (retention !== "rule")
        this.latest = [...largest.map((removal) => ({ ...removal, atMs })), ...others]
          .sort((a, b) => Number(b.isProtected) - Number(a.isProtected))
          .slice(0, NAMED_MAX);
      const count = part.reduce(plus, { messages: 0, bytes: 0 });
      this.early = { ...this.early, [retention]: plus(this.early[retention], count) };
      return [{ retention, ...count, topics: part.length, names }];
    });
  }
}

function retentionOf({ rule, isProtected }: EarlyRemoval): EarlyLoss["retention"] {
  return rule?.bytes !== undefined ? "rule" : isProtected ? "topic" : "node";
}

function plus(a: EarlyCount, b: EarlyCount): EarlyCount {
  return { messages: a.messages + b.messages, bytes: a.bytes + b.bytes };
}
