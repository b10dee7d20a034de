/**
 * The state of one consumer, which is a work queue over the message stream. It has a read position in the
 * stream, and a job for each message that it has read but not finished. While the consumer is caught up, a
 * published message becomes a job immediately. Otherwise the leader reads the backlog from its store and adds
 * the jobs with a command.
 *
 * From cluster version 7, only jobs that can run count towards the limit on reading ahead. A failed job is
 * set aside until its retry is due. When one topic's job queue is full, the consumer stops reading that topic
 * and records the position in a placeholder job, called a bookmark. The leader resumes from there when the
 * queue is nearly empty.
 */
import { ALL_PERMISSIONS, type Permissions } from "../../base/access/permissions.js";
import type { AccessRules } from "../../base/access/rules.js";
import { limits } from "../../base/limits/limits.js";
import { consumerOfDeadTopic, DEAD_PREFIX, filterMatches } from "../../base/topic-names/topic-name.js";
import { DeadLetters, type PositionRange } from "../dead-letters/dead-letters.js";
import { type DropReason, dropAt, gapBetween } from "../drops.js";
import { type Lease, leaseOf, type SessionOwner } from "../effects.js";
import { COSTS } from "../footprint.js";
import { bodyBytes, type StoredMessage } from "../message.js";
import { QueueHistory } from "../queue-history.js";
import {
  type ConsumerSettings,
  type FillCommand,
  type JobSource,
  type LaneFill,
  SEEK_LATEST,
} from "./commands.js";
import {
  type Consumer,
  type ConsumerCounts,
  type ConsumerJob,
  deadTopicOf,
  isBridgeDestination,
  permissionsOfUser,
  sessionNumberOf,
} from "./consumer-view.js";
import { type JobOrder, type JobState, JobTable } from "./job-table.js";

/**
 * A worker's request for jobs that is waiting because none is available. It is part of the replicated state,
 * so a new message can be handed to the worker as soon as it is published, without a second Raft log entry.
 */
export interface WaitingPull {
  readonly owner: SessionOwner;
  readonly pull: number;
  readonly max: number;
  readonly untilMs: number;
}

/**
 * What one consumer needs from the object that manages all consumers: common settings, and a way to look up
 * another consumer by name.
 */
interface Others {
  /**
   * The maximum number of jobs that a consumer buffers in memory ahead of delivery. Jobs that are being
   * delivered do not count.
   */
  readonly window: number;
  /**
   * Whether a consumer reads on past jobs that have failed and wait for a retry, so that they do not block
   * other jobs. It is true from cluster version 7.
   */
  readonly setsAside: boolean;
  /** Whether dropped messages are recorded, as they are from cluster version 10. */
  readonly isRecording: boolean;
  /** Whether a skipped push may have been sent unless its process says otherwise, as from cluster version 11. */
  readonly recordsUnconfirmed: boolean;
  stretched(durationMs: number): number;
  byName(name: string): Pick<Consumer, "settings"> | undefined;
}

const UNKNOWN = SEEK_LATEST;
const LOST =
  "retention removed messages before they were delivered: raise --session-backlog-bytes, or add workers";
const NO_JOBS: ReadonlySet<ConsumerJob> = new Set();

function orderOf({ order, destination }: ConsumerSettings): JobOrder {
  return isBridgeDestination(destination) ? "pipelined" : order;
}

export class ConsumerState implements Consumer {
  readonly number: number;
  readonly name: string;
  readonly deadTopic: string;
  readonly createdAtMs: number;
  readonly table = new JobTable();
  readonly letters = new DeadLetters();
  readonly history = new QueueHistory(() => this.#others.isRecording);
  revision = 0;
  settings: ConsumerSettings;
  isPaused = false;
  isFull = false;
  owner: SessionOwner | null = null;
  downSinceMs = 0;
  link: Consumer["link"] = null;
  lostAtMs = 0;
  lastError: Consumer["lastError"] = null;
  readonly counts: ConsumerCounts = {
    done: 0,
    retried: 0,
    lost: 0,
    buried: 0,
    dead: 0,
    received: 0,
    refused: 0,
  };
  cursor = 0;
  /**
   * The stream position up to which the consumer must read to be caught up. No later message matches its
   * topic filters.
   */
  newest = 0;
  /**
   * Keeps a consumer from reporting the same lost messages twice. It is the stream position up to which the
   * consumer already knows that retention has deleted messages.
   *
   * Rewinding the consumer sets it to `UNKNOWN`, so that history that was already gone is not reported as
   * lost.
   */
  trimmedThrough = 0;
  /**
   * When the current run of failed pushes to the consumer's endpoint began, or 0 if pushes are not failing.
   * `probeAtMs` is when the next job is sent to test the endpoint, or 0. Both are times on the cluster's
   * replicated clock. See job-outcomes.ts.
   */
  failingSinceMs = 0;
  probeAtMs = 0;
  /**
   * Roughly when the cluster lost its previous leader. Workers could not ask for more time for their jobs
   * while there was no leader, so the consumer must renew their leases. It is 0 once that is done.
   */
  leaderlessSinceMs = 0;
  pulls: WaitingPull[] = [];
  /**
   * When to check the consumer's timers next, or 0 if it has none. The timers are for lease timeouts, retry
   * delays and the next test of a failing endpoint. The value may be too early but never too late, and is not
   * written to disk.
   */
  dueMs = 0;
  isUnauthorized = false;
  #permissions: Permissions = ALL_PERMISSIONS;
  readonly #others: Others;

  constructor(made: Pick<Consumer, "number" | "name" | "createdAtMs" | "settings">, others: Others) {
    this.number = made.number;
    this.name = made.name;
    this.deadTopic = deadTopicOf(made.name);
    this.createdAtMs = made.createdAtMs;
    this.settings = made.settings;
    this.table.setOrder(orderOf(made.settings));
    this.#others = others;
  }

  get isPushed(): boolean {
    return this.settings.destination !== "";
  }

  get recordsPushes(): boolean {
    return this.isPushed && this.#others.recordsUnconfirmed;
  }

  get backlog(): PositionRange | null {
    return this.cursor < this.newest ? { after: this.cursor, through: this.newest } : null;
  }

  get redrive(): PositionRange | null {
    return this.letters.redrive;
  }

  /**
   * Whether any of the consumer's dead letters are being redelivered or are queued for redelivery. Their
   * content is read from the dead-letter topic, so that topic must not be deleted yet.
   */
  get needsLetters(): boolean {
    return this.redrive !== null || this.table.redrivenCount > 0;
  }

  get setsAside(): boolean {
    return this.#others.setsAside;
  }

  get size(): number {
    return this.table.size - this.table.bookmarks.size;
  }

  get memoryBytes(): number {
    const { table, pulls, letters } = this;
    const lettersBytes = COSTS.lane * (letters.settled.length + letters.late.size);
    return (
      table.memoryBytes + COSTS.job * pulls.length + lettersBytes + COSTS.drop * this.history.drops.length
    );
  }

  get nextNumber(): number {
    return this.table.nextNumber;
  }

  get bookmarks(): ReadonlyMap<number, ConsumerJob> {
    return this.table.bookmarks;
  }

  get hungry(): ReadonlySet<ConsumerJob> {
    return this.isUnauthorized || (this.settings.order === "none" && this.#wanted === 0)
      ? NO_JOBS
      : this.table.hungry;
  }

  get laneMax(): number {
    const { window } = this.#others;
    const least = Math.min(limits.laneJobsMin, Math.ceil(window / 2));
    const quota = Math.floor(window / 2 / Math.max(1, this.table.laneCount));
    return Math.max(2, least, Math.min(limits.laneJobsMax, quota));
  }

  get isPastWindow(): boolean {
    return this.table.size - this.table.open.size >= this.#others.window;
  }

  get lettersAfter(): number {
    return this.letters.floor;
  }

  get open(): Consumer["open"] {
    return this.table.open;
  }

  get dying(): ReadonlySet<ConsumerJob> {
    return this.table.dying;
  }

  get wanted(): number {
    return this.cursor >= this.newest && this.redrive === null ? 0 : this.#wanted;
  }

  /**
   * The number of stored messages that the leader should now read and turn into jobs for this consumer. It is
   * 0 until the consumer's buffer of jobs is half empty, so that messages are read in large batches.
   */
  get #wanted(): number {
    const { capacity } = this;
    return 2 * capacity >= this.#others.window ? capacity : 0;
  }

  get capacity(): number {
    const { table, setsAside } = this;
    const bytes = setsAside ? table.readyBytes : table.bytes;
    // Take no more jobs once the consumer's buffered messages exceed the byte limit. Make an exception if
    // none of the buffered jobs can be delivered now, because the consumer would otherwise sit idle.
    if (this.isUnauthorized || (bytes > limits.consumerReadAheadBytes && table.ready.size > 0)) return 0;
    return Math.max(0, this.#others.window - (setsAside ? table.ready.size : table.size - table.open.size));
  }

  hasJobOutOfTurn(): boolean {
    for (const { state, behind } of this.table.all())
      if (state === "waiting" && behind?.state === "leased" && behind.blamedFrom === 0) return true;
    return false;
  }

  job(number: number): ConsumerJob | undefined {
    return this.table.get(number);
  }

  jobAt(position: number): ConsumerJob | undefined {
    for (const job of this.table.all()) if (job.position === position && job.state !== "bookmark") return job;
    return undefined;
  }

  *failing(): Iterable<ConsumerJob> {
    for (const job of this.table.all()) if (job.reason !== "") yield job;
  }

  oldestOf(topicId: number): number {
    return this.table.firstOf(topicId)?.position ?? Number.POSITIVE_INFINITY;
  }

  isDead(position: number): boolean {
    return this.letters.isDead(position);
  }

  awaitsRedrive(position: number): boolean {
    const { letters } = this;
    return position > letters.cursor && position <= letters.redrivenThrough && !letters.isSettled(position);
  }

  stretched(durationMs: number): number {
    return this.#others.stretched(durationMs);
  }

  leaseEndMs(nowMs: number): number {
    return nowMs + this.stretched(this.settings.ackWaitMs);
  }

  reads(topic: string): boolean {
    return this.settings.filters.some((filter) => filterMatches(filter, topic)) && this.#mayRead(topic);
  }

  waitingPulls(nowMs: number): number {
    return this.pulls.reduce((count, { untilMs }) => count + Number(untilMs > nowMs), 0);
  }

  configure(settings: ConsumerSettings): void {
    this.settings = settings;
    this.table.setOrder(orderOf(settings));
  }

  /**
   * Recomputes the consumer's permissions. Call it after every change to the settings or to the user's
   * permissions. Returns whether the topics that it may read have changed.
   */
  refreshPermissions(access: AccessRules): boolean {
    const before = this.#permissions;
    const { user, filters } = this.settings;
    const permissions = user === "" ? ALL_PERMISSIONS : permissionsOfUser(access, user);
    this.#permissions = permissions;
    this.isUnauthorized =
      filters.length === 0
        ? permissions.write.length === 0
        : filters.every((filter) => permissions.within(filter)?.length === 0);
    if (this.isUnauthorized) this.link = null;
    return before.readKey !== permissions.readKey;
  }

  maySeePublisher(topic: string): boolean {
    return this.#permissions.maySeePublisher(topic);
  }

  mayWrite(topic: string): boolean {
    return this.#permissions.mayWrite(topic);
  }

  /** Detaches the consumer from the process that pushes its jobs, and releases all leased jobs. */
  disown(): void {
    this.releaseAll();
    this.owner = null;
    this.link = null;
  }

  /**
   * Handles a new message that matches one of the consumer's filters. Returns whether the consumer's state
   * changed.
   */
  take(message: StoredMessage): boolean {
    const { position, topic } = message;
    if (message.sessionNumber === sessionNumberOf(this)) return false;
    if (!this.isUnauthorized && !this.#mayRead(topic.name)) return false;
    if (this.cursor >= this.newest) {
      // Handle the new message now if the consumer's job queue has room. No room is needed for a topic in
      // `bookmarks`, whose messages the consumer is skipping for now.
      //
      // Otherwise the leader queues the message later. Unlike the state machine, it knows whether the nodes
      // have memory for a longer queue.
      const hasCapacity = (this.capacity > 0 && !this.isPastWindow) || this.table.bookmarks.has(topic.id);
      if (hasCapacity)
        this.#admit({ position, topicId: topic.id, lane: topic.id, bytes: bodyBytes(message) });
      this.cursor = hasCapacity ? position : position - 1;
    }
    this.newest = position;
    return true;
  }

  /**
   * Makes the consumer continue reading after stream position `position`; `head` is the newest position. The
   * consumer's current jobs are dropped and can no longer be acknowledged. Jobs that redeliver dead letters
   * are kept: those dead letters are already marked as handled, so dropping the jobs would lose them.
   */
  seek(position: number, head: number): void {
    this.table.removeAll(({ isRedriven }) => !isRedriven);
    this.history.beginAfter(position);
    this.history.noteReturned(this.cursor);
    this.cursor = position;
    this.newest = head;
    this.trimmedThrough = position < head ? UNKNOWN : head;
  }

  /**
   * Adds `jobs`, which the leader has read from disk, to this consumer's queue, and moves its read position
   * to `through`. If retention deleted messages that the consumer was still due to receive, that is recorded
   * as a loss.
   */
  fill({ isRedrive, after, through, trimmedThrough, jobs }: FillCommand, nowMs: number): void {
    for (const job of jobs) {
      if (!isRedrive) this.#admit(job);
      else if (!this.letters.isSettled(job.position)) this.table.add(job, true);
    }
    if (trimmedThrough > Math.max(after, isRedrive ? 0 : this.trimmedThrough)) this.noteLoss(nowMs);
    if (isRedrive) {
      this.letters.advance(through);
      return;
    }
    this.cursor = through;
    this.history.noteUnconfirmed(through);
    if (trimmedThrough > after)
      this.history.noteDrop(gapBetween(after, Math.min(trimmedThrough, through), nowMs));
    const known = this.trimmedThrough === UNKNOWN ? 0 : this.trimmedThrough;
    this.trimmedThrough = Math.max(known, trimmedThrough);
  }

  /**
   * Queues more `jobs` for a topic that the consumer had stopped reading, at `bookmark`, because too many of
   * its jobs were waiting.
   *
   * The new jobs reach up to stream position `through`, and the topic's last message is at `newest`. Any
   * messages in between are left for later.
   */
  fillLane(bookmark: JobState, { through, jobs }: LaneFill, newest: number): void {
    const { table } = this;
    table.remove(bookmark);
    // The consumer now stops skipping this topic. The leader may be in the middle of a disk read that still
    // skips it, and using that result would lose messages. Changing `nextNumber` gets the result rejected as
    // out of date (see `FillCommand.asOf`).
    table.nextNumber += 1;
    for (const job of jobs) table.add(job, false);
    this.history.noteUnconfirmed(through);
    if (through < Math.min(newest, this.cursor)) this.#bookmark(bookmark.topicId, through + 1);
  }

  /**
   * Leases up to `max` of the consumer's jobs for delivery, oldest first. If the broker pushes the jobs to an
   * endpoint, the state machine does not time the leases out. It ends them when another process takes over
   * the pushing.
   */
  lease(max: number, nowMs: number): Lease[] {
    const { table, settings, isPushed } = this;
    const jobs: JobState[] = [];
    if (this.isPaused || this.isUnauthorized) return [];
    const dueMs = isPushed ? 0 : this.leaseEndMs(nowMs);
    let bytes = 0;
    while (jobs.length < max && table.open.size < settings.maxOpen) {
      const job = this.#next();
      if (job === undefined) break;
      bytes += job.bytes;
      const [first] = jobs;
      if (!isPushed && first !== undefined && (bytes > limits.pullBytesMax || first.isAlone || job.isAlone))
        break;
      jobs.push(this.#leaseOne(job, dueMs));
      if (table.isPipelined && job.blamedFrom > this.counts.done)
        for (const witness of this.#witnessesOf(job)) jobs.push(this.#leaseOne(witness, dueMs));
    }
    const isBatch = this.setsAside && !isPushed && jobs.length > 1;
    for (const job of jobs) job.isInBatch = isBatch;
    return jobs.map(leaseOf);
  }

  #leaseOne(job: JobState, dueMs: number): JobState {
    job.lease += 1;
    // Count this delivery attempt, unless it is an extra one beyond `maxAttempts`. A job whose final attempt
    // timed out in a batch gets one extra attempt on its own, because another job of the batch may have been
    // at fault.
    if (!job.isAlone || job.attempt < this.settings.maxAttempts) job.attempt += 1;
    this.move(job, "leased", dueMs);
    return job;
  }

  /**
   * Returns the jobs queued behind the failed job `leased` in its topic, for an MQTT bridge to send together
   * with the retry.
   *
   * They test whether the remote broker works: if it accepts them, the failed message itself is at fault. The
   * bridge cannot rely on other topics for this test, because there may be none.
   */
  #witnessesOf(leased: JobState): readonly JobState[] {
    const jobs: JobState[] = [];
    const max = Math.min(this.laneMax - 1, this.settings.maxOpen - this.table.open.size);
    for (let next = leased.behind; next?.state === "waiting" && jobs.length < max; next = next.behind)
      jobs.push(next);
    return jobs;
  }

  /**
   * After an MQTT bridge has failed to forward `job`, puts the later in-flight jobs of the same topic back in
   * the queue. They are resent after `job`, which keeps the topic in order. Their interrupted attempts are
   * not counted.
   */
  releaseBehind(job: JobState): void {
    if (!this.table.isPipelined) return;
    for (let next = job.behind; next !== null && next.state !== "waiting"; next = next.behind)
      if (next.state === "leased") this.release(next);
  }

  /** Returns all leased jobs to the queue without counting their current attempts. */
  releaseAll(): void {
    for (const job of [...this.table.open]) this.release(job);
  }

  release(job: JobState): void {
    job.lease += 1;
    job.attempt -= 1;
    this.table.move(job, "waiting");
  }

  move(job: JobState, state: ConsumerJob["state"], dueMs = 0): void {
    this.table.move(job, state, dueMs);
    this.expect(dueMs);
  }

  /**
   * Records that pushes to the consumer's endpoint are no longer failing. It is called, for example, when the
   * endpoint accepts a job or no failed job is left.
   */
  endFailing(): void {
    this.failingSinceMs = 0;
    this.probeAtMs = 0;
    this.downSinceMs = 0;
  }

  /** Ensures that the consumer's timers are checked no later than `dueMs`. A value of 0 is ignored. */
  expect(dueMs: number): void {
    if (dueMs !== 0 && (this.dueMs === 0 || dueMs < this.dueMs)) this.dueMs = dueMs;
  }

  note(message: string, atMs: number): void {
    this.lastError = { message, atMs };
  }

  /**
   * Records that a job ends without having been done. `deliveries` is the number of its leases in which a
   * worker or endpoint may have received it. A redriven job is left out, because its message is a dead letter.
   */
  noteDrop(job: ConsumerJob, reason: DropReason, deliveries: number, atMs: number): void {
    if (!job.isRedriven) this.history.noteDrop(dropAt(job.position, reason, deliveries === 0, atMs));
  }

  noteLoss(atMs: number): void {
    this.lostAtMs = atMs;
    this.note(LOST, atMs);
  }

  /**
   * Returns whether the consumer may read a topic. Besides checking permissions, it prevents loops in which a
   * failed dead letter produces new dead letters forever. If consumer A reads any `$dead/` topic, no consumer
   * may read A's own dead letters in `$dead/A`.
   */
  #mayRead(topic: string): boolean {
    const writer = consumerOfDeadTopic(topic);
    const filters = writer === null ? undefined : this.#others.byName(writer)?.settings.filters;
    return !filters?.some((filter) => filter.startsWith(DEAD_PREFIX)) && this.#permissions.mayRead(topic);
  }

  /**
   * Returns the next job to deliver. A job whose push failed while the endpoint may have been down is
   * skipped, until the endpoint has shown that it works by accepting another job.
   */
  #next(): JobState | undefined {
    const ready = this.table.ready.first;
    const held = this.table.held.first;
    if (held === undefined || (this.isPushed && held.blamedFrom > this.counts.done)) return ready;
    return ready !== undefined && ready.number < held.number ? ready : held;
  }

  /**
   * Adds a job for a message to the consumer, unless the job queue of the message's topic is full. In that
   * case the consumer records the position and skips the topic from there on. The skipped messages are read
   * from the store later.
   */
  #admit(job: JobSource): void {
    const { table } = this;
    if (table.bookmarks.size > 0 && table.bookmarks.has(job.topicId)) return;
    const laneSize = table.laneSize(job.lane);
    if (laneSize > 0 && this.setsAside && laneSize >= this.laneMax) this.#bookmark(job.topicId, job.position);
    else table.add(job, false);
  }

  #bookmark(topicId: number, position: number): void {
    this.table.add({ position, topicId, lane: topicId, bytes: 0 }, false, "bookmark");
  }
}
