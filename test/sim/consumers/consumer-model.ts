/**
 * A model of one consumer that shares no code with the product. It tracks which messages must be delivered, and checks
 * each lease, acknowledgement and dead letter in log order.
 */

import { filterMatches } from "../../../src/base/topic-names/topic-name.ts";
import { readBridge } from "../../../src/services/consumers/bridge/bridge-settings.ts";
import type { ConsumerSettings, JobAcknowledgement } from "../../../src/state-machine/command.ts";
import { isBridgeDestination } from "../../../src/state-machine/consumers/consumer-view.ts";
import type { Lease } from "../../../src/state-machine/effects.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { readMessageProperties } from "../../../src/state-machine/message-properties.ts";
import { DROPPED_TOPIC } from "../bridge/bridge-operator.ts";
import { ALARMS, isFromDeleted } from "../checkers/ledger.ts";
import type { TimeBook } from "../time/time-book.ts";
import type { World } from "../world/world.ts";

/** A message as a job of one consumer. Rewinding the consumer or retrying its dead letters creates a new job for the same message. */
export interface Work {
  /** The stored message that the job is read from. If the job retries a dead letter, this is the dead letter. */
  readonly stored: StoredMessage;
  readonly original: StoredMessage;
  /** Whether the consumer may skip the job, for example because its filters or permissions once did not cover it. */
  isOptional: boolean;
  state: "waiting" | "leased" | "dying" | "done" | "dead" | "dropped";
  attempts: number;
  /** When the job's lease ends or, for a waiting job, the earliest time at which it may be leased. */
  dueMs: number;
  /** The lease that a worker can still acknowledge, or `null` if there is none. */
  grant: Grant | null;
  /** The reason that the worker or endpoint gave for the last failure. */
  reason: string;
  /** How many jobs the consumer had finished when a push of this job last failed. It is `null` if no push has failed. */
  failedAt: number | null;
  /** Whether the job is held back because its last failure looks like an outage of the endpoint. */
  isHeld: boolean;
  /** Whether the job's last lease expired. If so, the job must next be leased alone, and not in a batch. */
  isAlone: boolean;
  /** Whether the leased job waits for a permission. Its lease then expires without using up an attempt. */
  isWithheld: boolean;
  /** The timestamps that a delivery of this job may show. There can be several, because a clock correction changes a message's date. */
  readonly timesMs: Set<number>;
  /** The dates that this job's dead letter may show. There can be several if the clock is corrected before the letter is written. */
  readonly datesMs: Set<number>;
}

export interface Grant extends Lease {
  readonly work: Work;
  /** The indexes of the log entries that began and ended the lease. */
  readonly index: number;
  endIndex: number;
  /** The version of the access rules when the lease began. */
  readonly version: number;
  /** Whether the consumer has kept each topic's jobs in order ever since this lease was granted. */
  isOrdered: boolean;
  readonly isInBatch: boolean;
}

/** The state at the log entry that is being checked. */
export interface Moment {
  readonly world: World;
  readonly time: TimeBook;
  readonly index: number;
  readonly timeMs: number;
  readonly version: number;
  /** Returns whether the consumer's user may now read the topic. */
  mayRead(model: ConsumerModel, topic: string): boolean;
  readonly deletedTopics: ReadonlySet<number>;
  readonly deletedNames: ReadonlyMap<string, number>;
}

export class ConsumerModel {
  readonly name: string;
  settings: ConsumerSettings;
  isPaused = false;
  /** The process that pushes this consumer's jobs. */
  owner: string | null = null;
  done = 0;
  readonly grants: Grant[] = [];
  /** The unfinished jobs, by the position of their stored message. */
  readonly unfinished = new Map<number, Work>();
  readonly #now: Moment;
  readonly #finished = new Map<number, Work>();
  readonly #byJob = new Map<number, Work>();
  readonly #open = new Set<Work>();
  /** The dead letters that were written since the last redrive (the command that retries dead letters). */
  #letters: Pick<Work, "stored" | "original">[] = [];
  /** The dead letters of jobs whose last lease expired, by job number. A worker may still report such a job as done. */
  readonly #late = new Map<number, { readonly lease: number; readonly letter: StoredMessage }>();
  #hasNewLeader = false;
  /** When the endpoint began to look unavailable, or `null` if it has accepted a job since then. */
  #failingSinceMs: number | null = null;

  constructor(now: Moment, name: string, settings: ConsumerSettings) {
    this.#now = now;
    this.name = name;
    this.settings = settings;
  }

  get isPushed(): boolean {
    return this.settings.destination !== "";
  }

  get isBridge(): boolean {
    return isBridgeDestination(this.settings.destination);
  }

  matches(topic: string): boolean {
    return this.settings.filters.some((filter) => filterMatches(filter, topic));
  }

  /** Returns whether the consumer is a webhook that covers this topic, and the topic is an alarm's. */
  sendsAlarm(topic: string): boolean {
    return this.isPushed && !this.isBridge && topic.startsWith(ALARMS) && this.matches(topic);
  }

  knows(position: number): boolean {
    return this.unfinished.has(position) || this.#finished.has(position);
  }

  isBrokerInitiated(work: Work): boolean {
    if (work.stored !== work.original && isFromDeleted(work.stored, this.#now.deletedNames)) return false;
    return (
      !work.isOptional &&
      !this.#dropsInOutage(work) &&
      expiringOf(work).expiresAtMs === 0 &&
      !this.#now.deletedTopics.has(work.stored.topic.id)
    );
  }

  add(stored: StoredMessage, original: StoredMessage, isOptional: boolean): void {
    const fresh = { state: "waiting", attempts: 0, dueMs: 0, grant: null, reason: "" } as const;
    this.unfinished.set(stored.position, {
      stored,
      original,
      isOptional,
      ...fresh,
      failedAt: null,
      isHeld: false,
      isAlone: false,
      isWithheld: false,
      timesMs: new Set(),
      datesMs: new Set(),
    });
  }

  /**
   * Adds the job for an alarm that is raised when a webhook begins to cover it, even if it was finished before.
   * The job is optional, because the same batch may have ended the alarm first.
   */
  addRaised(alarm: StoredMessage): void {
    this.#finished.delete(alarm.position);
    if (!this.unfinished.has(alarm.position)) this.add(alarm, alarm, true);
  }

  /** Records the jobs' timestamps and dates at the end of a batch, because the batch may have corrected the clock. */
  noteDates(): void {
    const { calendar } = this.#now.time;
    for (const { state, stored, original, timesMs, datesMs } of this.unfinished.values()) {
      if (state !== "leased" && state !== "dying") continue;
      const timeMs = stored === original ? stored.timestampMs : calendar.logTimeOf(dateIn(stored));
      if (state === "leased") timesMs.add(timeMs);
      else datesMs.add(calendar.dateOf(timeMs));
    }
  }

  configure(settings: ConsumerSettings): void {
    if (this.isPushed !== (settings.destination !== "")) this.claim(null);
    if (settings.order === "none") for (const { grant } of this.#open) grant!.isOrdered = false;
    this.settings = settings;
    for (const work of this.unfinished.values()) {
      if (work.state !== "waiting" || work.failedAt !== this.done || work.dueMs <= this.#now.timeMs) continue;
      work.dueMs = 0;
      work.isHeld = true;
    }
  }

  /** Handles a move of the consumer's cursor: forgets all jobs, except those that retry a dead letter. */
  seek(): void {
    const isForgotten = ({ stored, original }: Work): boolean => stored === original;
    for (const work of this.#open) if (isForgotten(work)) this.#endLease(work, "dropped");
    for (const index of [this.unfinished, this.#finished, this.#byJob])
      for (const [key, work] of index) if (isForgotten(work)) index.delete(key);
  }

  /** Drops a topic's jobs at the end of the entry that deletes the topic. */
  forgetTopic(id: number): void {
    for (const work of this.unfinished.values()) {
      if (work.stored.topic.id !== id) continue;
      const expiresAtMs = this.#now.time.downtime.expiriesOf(expiringOf(work)).at(-1)!;
      const hasExpired = expiresAtMs !== 0 && expiresAtMs <= this.#now.timeMs;
      this.#now.world.check(
        work.stored === work.original ||
          work.isOptional ||
          hasExpired ||
          isFromDeleted(work.stored, this.#now.deletedNames),
        () => `consumer ${this.name} loses the redriven ${work.stored.position} with its dead letters`,
      );
      this.#finish(work, "dropped");
    }
  }

  discardLetters(): void {
    this.#letters = [];
  }

  leaderChanged(): void {
    this.#hasNewLeader ||= !this.isPushed;
  }

  /** Withdraws a dead letter if a worker reports late that its job is done. Returns whether a letter was withdrawn. */
  withdraws({ job, lease, outcome }: JobAcknowledgement, origin: string): boolean {
    const late = this.#late.get(job);
    const at = this.#letters.findIndex(({ stored }) => stored === late?.letter);
    if (outcome !== "done" || late?.lease !== lease || at === -1) return false;
    if (this.isPushed && origin !== this.owner) return false;
    this.#letters.splice(at, 1);
    this.done += 1;
    return true;
  }

  redrive(): void {
    for (const { stored, original } of this.#letters) this.add(stored, original, false);
    this.#letters = [];
  }

  /** Hands the pushing of jobs to another process. Open leases end without counting as an attempt. */
  claim(owner: string | null): void {
    for (const work of this.#open) this.#release(work);
    this.owner = owner;
  }

  expire(): void {
    for (const work of this.#open) {
      if (this.#hasNewLeader) work.dueMs = Math.max(work.dueMs, this.#leaseEndMs());
      if (work.dueMs > this.#now.timeMs) continue;
      if (work.isWithheld) {
        this.#release(work);
        continue;
      }
      work.isAlone = true;
      if (work.grant!.isInBatch) this.#endLease(work, "waiting");
      else this.#fail(work, "", 0, false);
    }
    this.#hasNewLeader = false;
  }

  /** Notes which leased jobs wait for a permission, given the numbers of all such jobs. */
  noteWithheld(numbers: ReadonlySet<number>): void {
    for (const work of this.#open) work.isWithheld = numbers.has(work.grant!.number);
  }

  isGranted({ number, lease }: Lease): boolean {
    return this.#byJob.get(number)?.grant?.lease === lease;
  }

  leased(lease: Lease, hasCompany: boolean): void {
    const { world, index, version } = this.#now;
    const work = this.unfinished.get(lease.position);
    const objection = this.#objectionTo(lease, work);
    if (objection !== null) world.fail(`consumer ${this.name} leases ${lease.position} ${objection}`);
    if (work === undefined) return;
    const isInBatch = hasCompany && !this.isPushed;
    world.check(
      !isInBatch || !work.isAlone,
      () => `consumer ${this.name} leases ${lease.position} with others, though its lease ran out`,
    );
    work.isHeld = false;
    const isOrdered = this.settings.order === "topic";
    work.grant = { ...lease, work, index, endIndex: Number.POSITIVE_INFINITY, version, isOrdered, isInBatch };
    work.state = "leased";
    work.attempts = this.#nextAttempt(work);
    work.dueMs = this.isPushed ? Number.POSITIVE_INFINITY : this.#leaseEndMs();
    this.grants.push(work.grant);
    this.#open.add(work);
    this.#byJob.set(lease.number, work);
    world.counts[lease.isRedriven ? "redriven leases" : "leases"] += 1;
  }

  #nextAttempt({ attempts, isAlone }: Work): number {
    return isAlone && attempts >= this.settings.maxAttempts ? attempts : attempts + 1;
  }

  #leaseEndMs(): number {
    return this.#now.time.begins(`a lease of ${this.name}`, this.settings.ackWaitMs);
  }

  /** Returns a job that the consumer must deliver and could lease now. The model decides this without the product's job table. */
  ready(): Work | undefined {
    if (this.isPaused || this.#open.size >= this.settings.maxOpen) return undefined;
    const isOrdered = this.settings.order === "topic";
    const isReady = (work: Work): boolean =>
      work.state === "waiting" &&
      work.dueMs <= this.#now.timeMs &&
      this.#now.mayRead(this, work.original.topic.name) &&
      !(work.isHeld && work.failedAt === this.done);
    const candidates = isOrdered ? this.#firstOfEachTopic() : [...this.unfinished.values()];
    return candidates.find(
      (work) => isReady(work) && this.isBrokerInitiated(work) && !this.#failedBefore(work),
    );
  }

  /** Returns the failed job that a bridge must retry before it sends the given job. */
  #failedBefore({ stored }: Work): Work | undefined {
    if (!this.isBridge) return undefined;
    for (const other of this.unfinished.values()) {
      const isBefore = other.stored.topic.id === stored.topic.id && other.stored.position < stored.position;
      if (isBefore && other.failedAt !== null) return other;
    }
    return undefined;
  }

  /** Returns each topic's oldest job. It skips topics in which a dead letter is being retried, because such a retry has no fixed order. */
  #firstOfEachTopic(): Work[] {
    const firsts = new Map<string, Work | null>();
    for (const work of this.unfinished.values()) {
      const { name } = work.original.topic;
      const first = firsts.get(name);
      if (work.stored !== work.original) firsts.set(name, null);
      else if (first === undefined || (first !== null && work.stored.position < first.stored.position))
        firsts.set(name, work);
    }
    return [...firsts.values()].filter((work) => work !== null);
  }

  /** Returns the job that an acknowledgement applies to, or `null` if it is stale. A late "done" is valid until the job is leased again. */
  workOf({ job, lease, outcome }: JobAcknowledgement, origin: string): Work | null {
    const work = this.#byJob.get(job);
    if (work?.grant?.lease !== lease || (this.isPushed && origin !== this.owner)) return null;
    return work.state === "leased" || outcome === "done" ? work : null;
  }

  answered(work: Work, { outcome, afterMs, reason }: JobAcknowledgement, isGivenUp: boolean): void {
    const backoffMs = (): number => {
      const all = this.settings.backoffMs;
      return all[Math.min(work.attempts, all.length) - 1] ?? 0;
    };
    if (outcome === "extend") work.dueMs = this.#leaseEndMs();
    else if (outcome === "release") this.#release(work);
    else if (outcome === "retry" || outcome === "dead" || outcome === "failed") {
      if (outcome !== "failed") this.#fail(work, reason, afterMs ?? backoffMs(), outcome === "dead");
      else if ((work.failedAt ?? this.done) < this.done)
        this.#fail(work, reason, Math.max(afterMs ?? 0, backoffMs()), false);
      else this.#failWithoutBlame(work, reason, afterMs ?? 0, isGivenUp);
      if (outcome === "failed" || (outcome === "retry" && this.isBridge)) work.failedAt = this.done;
      for (const other of this.#open)
        if (outcome !== "dead" && this.#failedBefore(other) === work) this.#release(other);
      work.grant = null;
      work.isAlone = false;
    } else if (outcome === "done" || outcome === "unconfirmed") {
      this.#failingSinceMs = null;
      this.done += 1;
      this.#finish(work, "done");
    } else this.drop(work, outcome);
  }

  /** Handles a failure that looks like an outage of the endpoint. If the product gives up on the job, checks that it has waited long enough. */
  #failWithoutBlame(work: Work, reason: string, restMs: number, isGivenUp: boolean): void {
    const { world, timeMs, time } = this.#now;
    this.#failingSinceMs ??= timeMs;
    world.counts[isGivenUp ? "jobs given up by time" : "failures without blame"] += 1;
    if (isGivenUp) {
      const isDue = timeMs - this.#failingSinceMs >= (this.settings.giveUpMs ?? Number.POSITIVE_INFINITY);
      world.check(
        isDue && work.failedAt !== null,
        () => `consumer ${this.name} blames ${work.stored.position} for an outage`,
      );
      this.#fail(work, reason, 0, true);
      return;
    }
    this.#release(work);
    work.isHeld = restMs === 0;
    work.dueMs = time.begins(`a rest of ${this.name}`, restMs);
  }

  dying(job: number): Work | null {
    const work = this.#byJob.get(job);
    return work?.state === "dying" ? work : null;
  }

  buried(work: Work, letter: StoredMessage): void {
    this.#letters.push({ stored: letter, original: work.original });
    if (work.isAlone && work.grant !== null)
      this.#late.set(work.grant.number, { lease: work.grant.lease, letter });
    this.#finish(work, "dead");
  }

  drop(work: Work, why: string): void {
    this.#now.world.check(
      !this.isBrokerInitiated(work),
      () => `consumer ${this.name} drops ${work.stored.position} (${why}), which it owes`,
    );
    this.#finish(work, "dropped");
  }

  #dropsInOutage({ original }: Work): boolean {
    if (!this.isBridge || original.topic.name !== DROPPED_TOPIC) return false;
    return readBridge(this.settings.destination).mappings.some(({ outage }) => outage === "drop");
  }

  #objectionTo({ position, attempt }: Lease, work: Work | undefined): string | null {
    const finished = this.#finished.get(position);
    if (finished !== undefined) return `again, though it is ${finished.state}`;
    if (work === undefined) return "that it was never to read";
    if (work.state === "leased") return "twice at a time";
    if (work.state === "dying") return "after its last attempt";
    if (attempt !== this.#nextAttempt(work)) return `as attempt ${attempt} after ${work.attempts} attempts`;
    if (work.dueMs > this.#now.timeMs) return "before its back-off is over";
    if (this.isPaused) return "while it is paused";
    if (this.#open.size >= this.settings.maxOpen) return "beyond maxOpen";
    const failed = this.#failedBefore(work);
    if (failed !== undefined && failed.state !== "leased")
      return `out of order: ${failed.stored.position} was refused, and is ${failed.state}`;
    return this.settings.order === "topic" ? this.#objectionOfOrder(work) : null;
  }

  /** Returns why leasing this job would break its topic's order, or `null` if it would not. */
  #objectionOfOrder(work: Work): string | null {
    const { topic, position } = work.original;
    if (this.#now.deletedTopics.has(topic.id)) return null;
    for (const other of this.unfinished.values()) {
      if (other.original.topic.id !== topic.id || other === work) continue;
      const isPlain = work.stored === work.original && other.stored === other.original;
      const isBefore = isPlain && other.stored.position < position && this.isBrokerInitiated(other);
      const isBeside =
        other.state === "leased" && other.grant?.isOrdered === true && this.isBrokerInitiated(other);
      if (isBefore || (isBeside && this.isBrokerInitiated(work)))
        return `out of order: ${other.stored.position} of ${topic.name} is ${other.state}`;
    }
    return null;
  }

  #release(work: Work): void {
    this.#endLease(work, "waiting");
    work.attempts -= 1;
    work.grant = null;
  }

  #fail(work: Work, reason: string, restMs: number, isLast: boolean): void {
    this.#endLease(work, isLast || work.attempts >= this.settings.maxAttempts ? "dying" : "waiting");
    work.reason = reason;
    work.dueMs = this.#now.time.begins(`a back-off of ${this.name}`, restMs);
  }

  #finish(work: Work, state: Work["state"]): void {
    this.#endLease(work, state);
    work.grant = null;
    this.unfinished.delete(work.stored.position);
    this.#finished.set(work.stored.position, work);
  }

  #endLease(work: Work, state: Work["state"]): void {
    if (this.#open.delete(work)) work.grant!.endIndex = this.#now.index;
    work.state = state;
    work.dueMs = 0;
  }
}

/** Returns the date of a dead letter's original message. */
export function dateIn({ properties }: StoredMessage): number {
  return Number(new Map(readMessageProperties(properties).userProperties).get("jangada-timestamp"));
}

/** Returns the message whose expiry time applies to the job. For a retried dead letter, that is the letter, unless the original is a request. */
function expiringOf({ stored, original }: Work): StoredMessage {
  return readMessageProperties(original.properties).responseTopic === "" ? stored : original;
}
