/**
 * Watches a member's retention rounds and snapshots, and reports them to `LossAudit`, which checks every removed
 * message. It reports what the store actually removed, so that the check does not depend on the product's own
 * calculations.
 */
import type { Clock } from "../../../src/base/runtime/clock.ts";
import { REFUSED_LETTERS_SINCE } from "../../../src/state-machine/cluster-version.ts";
import type { Machine } from "../../../src/state-machine/machine.ts";
import type { RetentionOutcome, RetentionPolicy } from "../../../src/store/retention-store.ts";
import { intercept } from "../nodes/life.ts";
import type { MemberLife } from "../nodes/member-life.ts";
import type { Setting } from "../nodes/setting.ts";
import { retentionSettingsOf } from "../profile.ts";
import { LaterJobsCheck } from "./abandoned-queue.ts";
import type { DiskRound } from "./default-limits.ts";
import type { Cursor } from "./log-model.ts";
import type { Floors, Progress, Round } from "./removal-rules.ts";

/** After this many rounds without any change, the limits have settled, and nothing more may be evicted. */
const QUIET_ROUNDS = 3;
const REFUSED = "$dead/$schema";

export class RemovalObserver {
  /** The size of the member's messages after its last round. */
  storedBytes = 0;
  readonly #setting: Setting;
  readonly #life: MemberLife;
  readonly #laterJobs: LaterJobsCheck;
  #round: Round | null = null;
  /** The log index at which the last round began. */
  #previousIndex = 0;
  /** The latest reading of the member's clock. */
  #clockMs = 0;
  #packed = { bytes: 0, through: 0 };
  /** What the last round saw, and for how many rounds that has stayed the same. */
  #quiet = { seen: "", rounds: 0 };

  /** Hooks into the member's store and replica. `clock` shows log time. */
  constructor(setting: Setting, life: MemberLife, clock: Clock) {
    this.#setting = setting;
    this.#life = life;
    this.#laterJobs = new LaterJobsCheck(setting, life);
    const { losses } = setting.history;
    const { id, scope, store, replica } = life;
    intercept(clock, "nowMs", (nowMs) => () => {
      const shownMs = nowMs();
      this.#clockMs = Math.max(this.#clockMs, shownMs);
      losses.log.noteTime(shownMs);
      return shownMs;
    });
    // The simulated payloads compress to almost nothing, and would never fill a disk.
    const mayCompress = setting.profile.disks === null;
    intercept(
      store,
      "retain",
      (retain) => (policy) => this.#observeRound(policy, () => retain({ ...policy, mayCompress })),
    );
    intercept(store, "rewrite", (rewrite) => async (policy) => {
      const outcome = await rewrite({ ...policy, mayCompress });
      this.storedBytes = store.bytes();
      this.#notePacking();
      return outcome;
    });
    intercept(replica, "apply", (apply) => (entries) => {
      apply(entries);
      this.#extendRound();
    });
    intercept(replica, "pin", (pin) => async (purpose) => {
      const pinned = await pin(purpose);
      losses.snapshotTaken(id, pinned.index);
      return pinned;
    });
    intercept(replica, "restore", (restore) => async (source) => {
      if (scope.alive) losses.snapshotInstalled(id, source.meta.index);
      await restore(source);
      this.#extendRound();
    });
  }

  /** Checks what the store has removed so far. While a retention round is running, the check waits for the end of that round. */
  check(): void {
    if (this.#round === null) this.#setting.history.losses.check(this.#life.id, this.#floors());
  }

  async #observeRound(
    policy: RetentionPolicy,
    run: () => Promise<RetentionOutcome>,
  ): Promise<RetentionOutcome> {
    const { losses } = this.#setting.history;
    const life = this.#life;
    if (!life.scope.alive) return run();
    const { restores } = life;
    const wasIntact = this.#isIntact();
    const round = this.#newRound(policy);
    this.#previousIndex = round.start.index;
    losses.roundBegan(life.id, round);
    this.#round = round;
    const outcome = await run();
    this.#round = null;
    if (round.disk !== null && life.scope.alive)
      round.disk.availableBytes = losses.disks.get(life.id)!.takeLeastAvailable();
    if (!life.scope.alive || life.restores !== restores || restores % 2 === 1) return outcome;
    const floors = this.#floors();
    if (wasIntact && this.#isIntact()) round.after = floors;
    losses.roundEnded(life.id, round, floors);
    if (outcome.excess !== undefined) losses.backlogRefuses(life.id, round);
    if (round.disk !== null && !policy.isByTopicOnly) {
      const used = { ordinary: 0, protected: 0, budgeted: 0 };
      losses.checkGrowth(life.id, round, policy.capacities?.(used).ordinary === Number.POSITIVE_INFINITY);
      if (this.#setting.profile.files?.corruptionMs === 0)
        this.#laterJobs.roundEnded(this.#laterBytesMax(policy.bytesMax, round.disk));
    }
    return outcome;
  }

  /** Returns what the jobs after a full backlog may take, which is known if they are plain history and the disk has room. */
  #laterBytesMax(historyBytes: number, { availableBytes, fileBytes }: DiskRound): number {
    const { hasRules, topicRetention, offlineSessions, pictureBytes } = this.#setting.profile;
    const hasRoom = availableBytes > this.storedBytes + 2 * fileBytes;
    if (hasRules || topicRetention || offlineSessions > 0 || !hasRoom) return Number.POSITIVE_INFINITY;
    return historyBytes + 2 * Math.max(fileBytes, pictureBytes);
  }

  /** The policy's `bytesMax` is above the configured limit during a grace period, and eviction then ranks topics against it. */
  #newRound(policy: RetentionPolicy): Round {
    const { world, profile, history } = this.#setting;
    const { id, raft, replica } = this.#life;
    const settings = retentionSettingsOf(profile, id);
    this.#notePacking();
    return {
      settings: { ...settings, retentionBytes: Math.max(settings.retentionBytes, policy.bytesMax) },
      disk: this.#newDiskRound(policy),
      hasFiles: profile.files !== null,
      blockBytesMax: (profile.files?.messageSegmentBytes ?? 0) / 4,
      start: progressOf(replica.machine),
      end: progressOf(replica.machine),
      searchedAt: this.#previousIndex,
      keepsRefused: replica.machine.clusterVersion >= REFUSED_LETTERS_SINCE,
      clockMs: Math.max(this.#clockMs, replica.machine.timeMs),
      isPausedAndNeeded: raft.diskPressure.isPausedAndNeeded,
      trueMs: history.time.isTrue ? world.nowMs : Number.POSITIVE_INFINITY,
      packedThrough: this.#packed.through,
      backlogsCountQos0: profile.disks !== null,
      cursors: cursorsOf(replica.machine),
      before: this.#floors(),
      after: null,
    };
  }

  #newDiskRound(policy: RetentionPolicy): DiskRound | null {
    const { profile, history } = this.#setting;
    const shared = history.losses.disks.get(this.#life.id);
    if (shared === undefined || profile.disks === null || profile.files === null) return null;
    const seen = this.#seen(policy);
    this.#quiet = { seen, rounds: seen === this.#quiet.seen ? this.#quiet.rounds + 1 : 0 };
    shared.takeLeastAvailable();
    return {
      profile: profile.disks,
      fileBytes: profile.files.messageSegmentBytes,
      totalBytes: shared.totalBytes,
      // A round that does not finish is judged as if the disk had been full.
      availableBytes: 0,
      isQuiet: this.#quiet.rounds >= QUIET_ROUNDS,
    };
  }

  /** Describes all that may make a round evict messages, apart from other programs and other members' disks. */
  #seen(policy: RetentionPolicy): string {
    const { replica, restores } = this.#life;
    const { head, retention, topics } = replica.machine;
    const own = Array.from(topics.all(), (topic) => topic.retention);
    return JSON.stringify([
      head,
      restores,
      retention.current.all,
      own,
      retention.hasFullBacklog,
      this.#isIntact(),
      [...this.#floors()],
      this.storedBytes,
      this.#countPastAge(policy),
    ]);
  }

  /** Counts the messages beyond their age limit. Their space then counts against the other topics until it is freed. */
  #countPastAge(policy: RetentionPolicy): number {
    let count = 0;
    for (const { id, messages } of this.#setting.history.losses.log.topics.values()) {
      const cutoffMs = policy.cutoffOf(policy.topic(id)?.ageMs ?? Number.POSITIVE_INFINITY);
      count += messages.filter(({ timestampMs }) => timestampMs < cutoffMs).length;
    }
    return count;
  }

  #extendRound(): void {
    if (this.#round === null) return;
    const { machine } = this.#life.replica;
    this.#round.end = progressOf(machine);
    if (this.#round.disk !== null && machine.head !== this.#round.start.head)
      this.#round.disk.isQuiet = false;
    this.#round.cursors.push(...cursorsOf(machine));
  }

  #notePacking(): void {
    const { store, replica } = this.#life;
    const bytes = store.figures?.compressedBytes ?? 0;
    if (bytes !== this.#packed.bytes) this.#packed = { bytes, through: replica.machine.head };
  }

  /** Returns whether the store has every message that retention has not removed. */
  #isIntact(): boolean {
    const { store, replica } = this.#life;
    if (replica.needsSnapshot || store.repairs?.isIntact === false) return false;
    return [...this.#floors()].every(([id, floor]) => store.trimmedThrough({ ids: [id] }) === floor);
  }

  #floors(): Floors {
    const { store, replica } = this.#life;
    return new Map(
      Array.from(replica.machine.topics.all(), ({ id }) => [id, store.trimmedThrough({ ids: [id] }, 0, 0)]),
    );
  }
}

function progressOf({ appliedIndex, head }: Machine): Progress {
  return { index: appliedIndex, head };
}

/** Returns the subscribers' cursors from the replicated state. They can be trusted here, because the simulated clients check them. */
export function cursorsOf({ sessions, shares, consumers, refusals, topics }: Machine): Cursor[] {
  const ofSessions = sessions.page(0, sessions.size).flatMap(({ subscriptions, live, passes }) => {
    const pasts = passes.flatMap(({ historyAfter }) => historyAfter ?? []);
    return subscriptions
      .filter(({ qos, share }) => qos > 0 && share === "")
      .map(({ filter, since }) => ({ filter, above: Math.min(Math.max(live.through, since), ...pasts) }));
  });
  const others = [...shares.cursors(), ...consumers.cursors()];
  const refused = topics.byName(REFUSED) ? [{ filter: REFUSED, above: refusals.letters.cursor }] : [];
  return [
    ...ofSessions,
    ...refused,
    ...others.map(({ filter, position }) => ({ filter, above: position - 1 })),
  ];
}
