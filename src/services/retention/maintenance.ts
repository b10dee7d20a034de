/**
 * A replica's periodic tasks: writing checkpoints, removing old messages (retention), and rewriting files to
 * reclaim their space. Two runs of the same task never overlap.
 */

import { asError } from "../../../common/errors.ts";
import { IdleAwareTimer } from "../../../common/idle-aware-timer.ts";
import { asJob } from "../../../common/job-notes.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import { DEAD_TOPIC_OF_SCHEMAS } from "../../base/topic-names/topic-name.ts";
import type { Replica } from "../../replica/applying/replica.ts";
import { REFUSED_LETTERS_SINCE } from "../../state-machine/cluster-version.ts";
import type { ErasableStore, Erasure, ErasureStep } from "../../store/erasable-store.ts";
import type {
  EarlyRemoval,
  HeldBytes,
  HoldAbove,
  RetentionPolicy,
  RetentionStore,
  RewriteOutcome,
  RewritePolicy,
} from "../../store/retention-store.ts";
import type { SeriesStore } from "../../store/series-store.ts";
import type { BacklogWatch } from "./backlog-watch.ts";
import type { PostponedRemoval, RetentionPreview } from "./control.ts";
import { GoneLetters, type GoneLettersOptions } from "./gone-letters.ts";
import type { GracePeriod } from "./grace-period.ts";
import type { HistoryForecast } from "./history-forecast.ts";
import { NeededMessages } from "./needed-messages.ts";
import { asksForMore } from "./rule-advice.ts";
import { NAMED_MAX, REST_FACTOR, type RuleKeeper } from "./rule-keeper.ts";
import type { SizeLimit } from "./size-limit.ts";

/** Counts the messages that one run of retention removed before persistent sessions had received them. */
export interface SessionLoss {
  /**
   * An upper bound on the number of messages that retention removed before a persistent session had received
   * them.
   */
  readonly messages: number;
  readonly topics: number;
  /** The number of sessions that lost messages. Shared subscriptions are not counted. */
  readonly sessions: number;
}

type HolderPolicy = Pick<RetentionPolicy, "holds" | "rankHeld" | "fullBacklog" | "backlogTopicId">;

export interface ReplicaMaintenanceOptions {
  readonly replica: Pick<Replica, "machine" | "checkpoint" | "atCheckpoint" | "replayBytes">;
  readonly store: RetentionStore &
    Pick<ErasableStore, "erase"> &
    Pick<SeriesStore, "summaries"> &
    GoneLettersOptions["store"];
  /**
   * A clock whose `nowMs` returns the cluster-wide time that is recorded in Raft log entries, instead of this
   * node's wall-clock time.
   */
  readonly clock: Clock;
  readonly checkpointPeriodMs: number;
  /**
   * When a busy node writes a checkpoint: after applying `logBytes` of the Raft log, after changing `records`
   * state records, or `ageMs` after the last checkpoint, whichever comes first. See `SHORT_REPLAY` for a
   * node with little traffic.
   */
  readonly checkpointAt: { readonly logBytes: number; readonly records: number; readonly ageMs: number };
  readonly retentionPeriodMs: number;
  readonly rules: Pick<
    RuleKeeper,
    "wantsRound" | "beginRound" | "cutoffs" | "removedEarly" | "excess" | "due"
  >;
  readonly gracePeriod: Pick<GracePeriod, "review" | "wantsRound" | "notice" | "terms">;
  readonly sizeLimit: Pick<SizeLimit, "isExceeded" | "record" | "filesBytesMax">;
  readonly backlogs: Pick<BacklogWatch, "wantsRound" | "noteLaterJobs" | "markFull" | "estimate">;
  readonly forecast: Pick<HistoryForecast, "measure">;
  readonly onSessionLoss: (loss: SessionLoss) => void;
  readonly onEarlyLoss?: (loss: EarlyLoss) => void;
  /** Called when a message file cannot be compacted because it is corrupt. Each file is reported once. */
  readonly onDamaged?: (error: Error) => void;
  /**
   * Returns how much disk space periodic retention may use for rewriting message files. Unlimited by default.
   */
  readonly freeSpaceBytes?: () => number;
  /**
   * Returns whether a member's disk is full. Retention then runs more often, and rewrites files to reclaim
   * even small amounts of space.
   */
  readonly isEager?: () => boolean;
  /**
   * Returns whether this node is low on disk space. If so, a checkpoint is written every
   * `checkpointPeriodMs`, so that each one stays small.
   */
  readonly isTight?: () => boolean;
  /** Returns whether clients need the memory that compression and summaries would take in the maintenance thread. */
  readonly isMemoryShort?: () => boolean;
  /** Called each time retention has run, whether or not it removed messages. */
  readonly onRetained?: () => void;
  /** Called on a disk error, after which the node must stop. */
  readonly onFailed: (error: Error) => void;
}

/**
 * The node counts as idle once its maintenance timer has fired this many times without a new log entry. The
 * timer's interval is then multiplied by the same number. The timer does not stop, because even an idle node
 * must notice a full disk and run retention to free space.
 */
const IDLE_PERIODS = 4;
/**
 * Below `logRatio` of `checkpointAt.logBytes`, a restart replays the log in a moment, so a checkpoint would
 * only wear the disk. Being idle then triggers none, and `checkpointAt.ageMs` is multiplied by `ageFactor`.
 */
const SHORT_REPLAY = { logRatio: 1 / 4, ageFactor: 20 } as const;
/**
 * The maximum pause between two runs of retention. The pause is a multiple of the last run's duration, so on
 * a busy node it could otherwise last minutes. No space is freed during it, so the disk could fill up, and
 * topics at their size limit would keep rejecting publishes.
 */
const REST_MS_MAX = 30_000;
/**
 * An age limit of a day or more advances in steps of two minutes. Every run of retention that removes a
 * message writes and syncs a file, which would otherwise be a large part of a quiet node's disk writes.
 */
const LONG_AGE = { fromMs: 86_400_000, stepMs: 120_000 } as const;
/** How long a message stays after it has expired, so that a trace can still say what became of it. */
const EXPIRED_KEPT_MS = 86_400_000;
/** Retention runs ahead of its period only for this many new bytes, because each run syncs a file. */
const OUTGROWN_BYTES = 1024 * 1024;
/** Above this rate of messages, summaries are built only for charted topics and imported readings. */
const BUSY_MESSAGES_PER_SECOND = 1_000;
/** The message rate is averaged over at least this long, so that one batch does not look like heavy load. */
const RATE_WINDOW_MS_MIN = 1_000;
/** Summaries are built only while maintenance may use at least this much free disk space. */
const SUMMARY_FREE_BYTES_MIN = 16 * 1024 * 1024;

/** Wraps `cutoffOf` so that it rounds the cutoffs of long age limits down to a step. */
function inSteps(cutoffOf: (ageMs: number) => number): (ageMs: number) => number {
  const { fromMs, stepMs } = LONG_AGE;
  return (ageMs) => (ageMs < fromMs ? cutoffOf(ageMs) : Math.floor(cutoffOf(ageMs) / stepMs) * stepMs);
}

export class ReplicaMaintenance {
  readonly #options: ReplicaMaintenanceOptions;
  #retainNotBeforeMs = 0;
  /** The size of the message files when retention last finished. */
  #retainedBytes = 0;
  readonly #removals = new EarlyRemovals();
  readonly #goneLetters: GoneLetters;
  /**
   * The tail of the promise chain that runs retention and other work on the message files one task at a time.
   */
  #rounds: Promise<unknown> = Promise.resolve();
  #timer: IdleAwareTimer | null = null;
  #cancelRounds: Cancel = () => undefined;
  #idlePeriods = 0;
  #checkpointAtMs = 0;
  /** The last measurement of the message rate, with the time and the stream position at which it ended. */
  #rate = { perSecond: 0, timeMs: 0, position: 0 };
  #isStopped = false;
  #running: Promise<void> = Promise.resolve();

  constructor(options: ReplicaMaintenanceOptions) {
    this.#options = options;
    const { replica, store, clock } = options;
    this.#goneLetters = new GoneLetters({
      machine: () => replica.machine,
      store,
      scheduler: clock.scheduler,
    });
  }

  /**
   * Starts periodic maintenance. Retention runs once immediately, so that a node does not serve expired
   * messages after a long downtime.
   */
  async start(): Promise<void> {
    const { clock, store, rules, gracePeriod, backlogs, checkpointPeriodMs, retentionPeriodMs } =
      this.#options;
    await this.#inTurn(() => this.#retain("startup"));
    const isUrgent = (): boolean => store.wantsRound || this.#options.isEager?.() === true;
    this.#checkpointAtMs = clock.monotonicMs();
    const checkpoint = this.#oneAtATime(() => {
      this.#checkpointAtMs = clock.monotonicMs();
      return this.#options.replica.checkpoint();
    });
    this.#rate = { perSecond: 0, timeMs: clock.monotonicMs(), position: this.#options.replica.machine.head };
    // Retention does not wait for summaries, which can take minutes to build after an upgrade.
    const summarize = this.#oneAtATime(() => this.#summarize());
    const round = this.#oneAtATime(() => this.#roundUnlessTooSoon().then(summarize));
    this.#cancelRounds = clock.every(retentionPeriodMs, round);
    this.#timer = new IdleAwareTimer({
      clock,
      periodMs: checkpointPeriodMs,
      task: () => {
        this.#idlePeriods += 1;
        if (isUrgent() || this.#isCheckpointDue()) checkpoint();
        const isWanted = rules.wantsRound || gracePeriod.wantsRound || backlogs.wantsRound;
        if (isUrgent() || isWanted || this.#hasOutgrownDisk()) round();
      },
      restMs: () => (this.#idlePeriods < IDLE_PERIODS || isUrgent() ? 0 : IDLE_PERIODS * checkpointPeriodMs),
    });
  }

  /**
   * Marks the node as active. Called after each applied batch of commands, which the next checkpoint must
   * persist.
   */
  applied(): void {
    this.#idlePeriods = 0;
    this.#timer?.wake();
  }

  /** Cancels the timers, and waits for any checkpoint or retention run in progress. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.stop();
    this.#cancelRounds();
    await this.#running;
    await this.#rounds;
  }

  report(): RetentionReport {
    const { early, latest } = this.#removals;
    const { store, gracePeriod } = this.#options;
    return { held: store.held, early, latest, postponed: gracePeriod.notice };
  }

  /**
   * Returns how many messages retention would remove immediately if the node started now, without removing
   * any. Messages that would get a 24-hour grace period, for example after the settings were lowered, are not
   * counted. Do not call this after `start`.
   */
  async preview(): Promise<RetentionPreview["removes"] | null> {
    await this.#review();
    return this.#options.rules.due(this.#holders().policy);
  }

  /**
   * Runs retention now, and rewrites message files to reclaim even small amounts of space. It writes at most
   * about `freeSpaceBytes`. Rejects on a disk error.
   */
  reclaim(freeSpaceBytes: number): Promise<RewriteOutcome> {
    return this.#inTurn(async () => {
      const { store } = this.#options;
      const before = store.bytes();
      await this.#retain("reclaim");
      const droppedBytes = Math.max(0, before - store.bytes());
      const { freedBytes, writtenBytes } = await this.#rewrite(freeSpaceBytes, 0);
      return { freedBytes: droppedBytes + freedBytes, writtenBytes };
    });
  }

  /**
   * Erases the next part of the deleted topics' data from the message files. It never runs at the same time
   * as retention.
   */
  erase(erasure: Erasure): Promise<ErasureStep> {
    const { store, freeSpaceBytes } = this.#options;
    return this.#inTurn(async () => {
      const erasing = store.erase?.(erasure, this.#policy(freeSpaceBytes?.() ?? Number.POSITIVE_INFINITY, 0));
      return erasing ? asJob("erasure", erasing) : { erasedThrough: erasure.through };
    });
  }

  /**
   * Returns whether to write a checkpoint now: when the node is low on disk space or idle after a burst, or
   * when a threshold in `checkpointAt` is reached. Waiting is safe, because the Raft log already makes all
   * data durable. A checkpoint only speeds up a restart and lets the log be compacted.
   */
  #isCheckpointDue(): boolean {
    const { replica, clock, checkpointAt, isTight } = this.#options;
    const isReplayShort = replica.replayBytes < SHORT_REPLAY.logRatio * checkpointAt.logBytes;
    const ageMsMax = checkpointAt.ageMs * (isReplayShort ? SHORT_REPLAY.ageFactor : 1);
    return (
      (this.#idlePeriods >= IDLE_PERIODS && !isReplayShort) ||
      isTight?.() === true ||
      replica.replayBytes >= checkpointAt.logBytes ||
      replica.machine.changedCount >= checkpointAt.records ||
      clock.monotonicMs() - this.#checkpointAtMs >= ageMsMax
    );
  }

  /** Returns whether messages have arrived since retention last ran, and no longer fit into the free space. */
  #hasOutgrownDisk(): boolean {
    const { store, sizeLimit } = this.#options;
    return store.bytes() > this.#retainedBytes + OUTGROWN_BYTES && sizeLimit.isExceeded;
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
    const { clock, store, gracePeriod, sizeLimit, backlogs, forecast, freeSpaceBytes, isEager } =
      this.#options;
    return this.#inTurn(async () => {
      const startMs = clock.monotonicMs();
      // A pause would let the disk fill up, which costs publishers more than the work of retention does.
      if (startMs < this.#retainNotBeforeMs && !this.#hasOutgrownDisk()) return;
      await asJob("retention", this.#retain("periodic"));
      const endMs = clock.monotonicMs();
      this.#retainNotBeforeMs = endMs + Math.min(REST_MS_MAX, REST_FACTOR * (endMs - startMs));
      await this.#rewrite(
        freeSpaceBytes?.() ?? Number.POSITIVE_INFINITY,
        isEager?.() ? 0 : sizeLimit.filesBytesMax(gracePeriod.terms()),
        () => this.#mayUseMemory || isEager?.() === true || sizeLimit.isExceeded,
      );
      this.#retainedBytes = store.bytes();
      await sizeLimit.record(gracePeriod.terms());
      await forecast.measure();
      await backlogs.estimate();
    });
  }

  async #summarize(): Promise<void> {
    if (this.#isStopped) return;
    const { store, freeSpaceBytes = () => Number.POSITIVE_INFINITY } = this.#options;
    await store.summaries?.maintain({
      isBusy: () => this.#messagesPerSecond() > BUSY_MESSAGES_PER_SECOND,
      isWanted: () => !this.#isStopped && this.#mayUseMemory && freeSpaceBytes() >= SUMMARY_FREE_BYTES_MIN,
    });
  }

  /** Returns the recent message rate, which is recalculated at most once per `RATE_WINDOW_MS_MIN`. */
  #messagesPerSecond(): number {
    const timeMs = this.#options.clock.monotonicMs();
    const position = this.#options.replica.machine.head;
    const elapsedMs = timeMs - this.#rate.timeMs;
    if (elapsedMs >= RATE_WINDOW_MS_MIN)
      this.#rate = { perSecond: (1_000 * (position - this.#rate.position)) / elapsedMs, timeMs, position };
    return this.#rate.perSecond;
  }

  #rewrite(freeSpaceBytes: number, bytesMax: number, mayGoOn = (): boolean => true): Promise<RewriteOutcome> {
    const isWanted = (): boolean => !this.#isStopped && mayGoOn();
    return asJob(
      "rewrite",
      this.#options.store.rewrite({ ...this.#policy(freeSpaceBytes, bytesMax), isWanted }),
    );
  }

  get #mayUseMemory(): boolean {
    return this.#options.isMemoryShort?.() !== true;
  }

  #policy(freeSpaceBytes: number, bytesMax: number): RewritePolicy {
    const { replica, onDamaged, onSessionLoss } = this.#options;
    return {
      freeSpaceBytes,
      bytesMax,
      isWanted: () => !this.#isStopped,
      atCheckpoint: (work) => replica.atCheckpoint(work),
      onDamaged: (error) => onDamaged?.(error),
      onBacklogLoss: (loss) => onSessionLoss({ ...loss, sessions: 0 }),
    };
  }

  #review(): Promise<void> {
    const { rules, gracePeriod } = this.#options;
    return gracePeriod.review((strict, lenient) => rules.excess(strict, lenient, this.#holders().policy));
  }

  async #retain(occasion: "startup" | "periodic" | "reclaim"): Promise<void> {
    const { store, clock, rules, backlogs, onSessionLoss, onEarlyLoss } = this.#options;
    await this.#review();
    // The search for gone and expired messages reads files, which would delay the startup.
    const gone = occasion === "startup" ? null : await this.#goneLetters.find(rules.cutoffs());
    const { needed, policy } = this.#holders();
    const round = rules.beginRound(occasion === "startup");
    const { lost, lostMessages, qos0Trimmed, excess } = await store.retain({
      ...round,
      ...policy,
      ...(gone !== null && { gone, expiredBeforeMs: round.cutoffOf(EXPIRED_KEPT_MS) }),
      onLaterJobs: (lost) => backlogs.noteLaterJobs(lost, needed),
      cutoffOf: occasion === "periodic" ? inSteps(round.cutoffOf) : round.cutoffOf,
      onEarly: (all) => {
        const removals = all.filter(
          ({ rule, isProtected }) => isProtected || rule === undefined || asksForMore(rule),
        );
        rules.removedEarly(removals);
        for (const loss of this.#removals.add(removals, clock.nowMs())) onEarlyLoss?.(loss);
      },
    });
    this.#options.onRetained?.();
    if (occasion !== "startup") backlogs.markFull(needed.losslessBelow(excess ?? []));
    if (lostMessages === 0) return;
    const sessions = needed.sessionsThatLose([...lost].filter(([id]) => !qos0Trimmed?.has(id)));
    onSessionLoss({ messages: lostMessages, topics: lost.size, sessions });
  }

  /**
   * Builds the callbacks that tell retention which messages to keep because sessions, shared subscriptions or
   * consumers have not received them yet. They are valid for one run of retention, or one dry run.
   */
  #holders(): {
    readonly needed: NeededMessages;
    readonly policy: HolderPolicy;
  } {
    const { replica, clock } = this.#options;
    const { machine } = replica;
    const needed = new NeededMessages(() => replica.machine, clock.scheduler);
    const holds = async (wouldGo: ReadonlyMap<number, number>): Promise<HoldAbove> => {
      await needed.gather(wouldGo);
      return (topicId, holders) => needed.above(topicId, holders);
    };
    const keepsRefused = machine.clusterVersion >= REFUSED_LETTERS_SINCE;
    const backlogTopicId = keepsRefused ? machine.topics.byName(DEAD_TOPIC_OF_SCHEMAS)?.id : undefined;
    const hasHolders = machine.sessions.size + machine.shares.byNumber.size + machine.consumers.size > 0;
    const policy: HolderPolicy = {
      holds,
      backlogTopicId,
      rankHeld: (table) => needed.rank(table),
      ...(machine.retention.hasFullBacklog && { fullBacklog: (topicId) => needed.fullBacklog(topicId) }),
    };
    return { needed, policy: hasHolders || backlogTopicId !== undefined ? policy : {} };
  }
}

/**
 * Counts the messages, and their payload bytes, that were removed early to make room. That happens when the
 * node reaches `--retention-bytes`, or a retention rule reaches its size limit.
 */
interface EarlyCount {
  readonly messages: number;
  readonly bytes: number;
}

export interface EarlyTopic extends EarlyRemoval {
  /** When the messages were removed, on the cluster's replicated clock. */
  readonly atMs: number;
}

/** Reports why this node's messages are still on disk, and which messages were evicted early. */
export interface RetentionReport {
  readonly held: HeldBytes;
  /**
   * The messages removed early since startup because a size limit was reached. They are grouped by the
   * setting that would have kept them longer: the node's default, the topic's own, or a retention rule.
   */
  readonly early: Readonly<Record<EarlyLoss["retention"], EarlyCount>>;
  /**
   * A few of the topics whose messages were removed early because the node reached `--retention-bytes`, each
   * with details of the last such removal. Topics with their own retention setting or rule are listed first.
   * Otherwise, the most recently affected come first.
   */
  readonly latest: readonly EarlyTopic[];
  readonly postponed: PostponedRemoval | null;
}

/**
 * The messages that one run of retention removed early because a size limit was reached. `retention` says
 * which topics are counted:
 *
 * - "node": those with the node's default retention.
 * - "topic": those with their own retention, or under a rule without a size limit.
 * - "rule": those under a rule with a size limit.
 */
export interface EarlyLoss extends EarlyCount {
  readonly retention: "node" | "topic" | "rule";
  readonly topics: number;
  /**
   * The names of the topics that lost the most bytes. Large topics are evicted first, so these are usually
   * also the ones that used up the space.
   */
  readonly names: readonly string[];
}

class EarlyRemovals {
  early: RetentionReport["early"] = {
    node: { messages: 0, bytes: 0 },
    topic: { messages: 0, bytes: 0 },
    rule: { messages: 0, bytes: 0 },
  };
  latest: readonly EarlyTopic[] = [];

  /**
   * Records the messages that one run of retention removed early to stay within a size limit. Returns their
   * totals, grouped by whether the node's, the topic's or a rule's retention was cut short.
   */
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
