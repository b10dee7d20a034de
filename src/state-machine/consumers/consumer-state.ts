/**
 * The state of one consumer, which is a work queue over the message stream. It has a read position in the
 * stream, and a job for each message that it has read but not finished. While the consumer is caught up, a
 * published message becomes a job immediately. Otherwise the leader reads the backlog from its store and adds
 * the jobs with a command.
 *
 * From cluster version 7, only jobs that can run count towards the limit on reading ahead. A failed job is
 * set aside until its retry is due. When one topic's job queue is full, the consumer stops reading that topic
 * and records the position in a placeholder job, called a bookmark. The leader resumes from there when the
 * queue is nearly empty. From cluster version 12, a topic that may not be read waits likewise (withholding.ts).
 */
import { ALL_PERMISSIONS } from "../../base/access/permissions.ts";
import type { AccessRules } from "../../base/access/rules.ts";
import { limits } from "../../base/limits/limits.ts";
import { consumerOfDeadTopic, DEAD_PREFIX, isFinalDeadTopic } from "../../base/topic-names/topic-name.ts";
import { DeadLetters, type PositionRange } from "../dead-letters/dead-letters.ts";
import { type DropReason, dropAt, gapBetween } from "../drops.ts";
import type { SessionOwner } from "../effects.ts";
import { COSTS } from "../footprint.ts";
import { bodyBytes, type StoredMessage } from "../message.ts";
import { QueueHistory } from "../queue-history.ts";
import {
  type ConsumerSettings,
  type FillCommand,
  type JobSource,
  type LaneFill,
  SEEK_LATEST,
} from "./commands.ts";
import {
  ConsumerPermissions,
  includesTopic,
  matchesAny,
  NO_FILTERS,
  readableBy,
} from "./consumer-permissions.ts";
import {
  type Consumer,
  type ConsumerCounts,
  type ConsumerJob,
  deadTopicOf,
  isBridgeDestination,
  permissionsOfUser,
  sessionNumberOf,
} from "./consumer-view.ts";
import { type JobOrder, type JobState, JobTable } from "./job-table.ts";

/**
 * A worker's request for jobs that is waiting because none is available. It is part of the replicated state,
 * so a new message can be handed to the worker as soon as it is published, without a second Raft log entry.
 */
export interface WaitingPull {
  readonly owner: SessionOwner;
  readonly pull: number;
  readonly max: number;
  readonly untilMs: number;
  /** The filters of the topics that deny rules keep from the worker. */
  readonly denied: readonly string[];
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
  /** Whether messages that may not be read wait for a permission, as from cluster version 12. */
  readonly withholds: boolean;
  nameOf(topicId: number): string | undefined;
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
  kept: Consumer["kept"] = null;
  owner: SessionOwner | null = null;
  downSinceMs = 0;
  link: Consumer["link"] = null;
  lostAtMs = 0;
  lastError: Consumer["lastError"] = null;
  readonly counts: ConsumerCounts = {
    done: 0,
    retried: 0,
    lost: 0,
    skipped: 0,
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
  readonly permissions = new ConsumerPermissions();
  /** The denied filters of the pulls that have passed over a job in the current batch of commands. */
  passedFor = NO_FILTERS;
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

  /**
   * Whether the consumer keeps reading new messages while failed jobs wait for a retry, so that failed jobs
   * cannot fill its buffer and block it. It is true from cluster version 7. See job-outcomes.ts.
   */
  get setsAside(): boolean {
    return this.#others.setsAside;
  }

  get withholds(): boolean {
    return this.#others.withholds;
  }

  get size(): number {
    return this.table.size - this.table.bookmarks.size - this.table.withheldJobs;
  }

  get withheldJobs(): number {
    return this.table.withheldJobs;
  }

  get memoryBytes(): number {
    const { table, pulls, letters } = this;
    const lettersBytes = COSTS.lane * (letters.settled.length + letters.late.size);
    const historyBytes = COSTS.drop * this.history.drops.length;
    return (
      table.memoryBytes +
      COSTS.job * pulls.length +
      lettersBytes +
      historyBytes +
      this.permissions.memoryBytes
    );
  }

  get nextNumber(): number {
    return this.table.nextNumber;
  }

  get bookmarks(): ReadonlyMap<number, ConsumerJob> {
    return this.table.bookmarks;
  }

  get hungry(): ReadonlySet<ConsumerJob> {
    // A new permission can free any number of topics at once, so an ordered consumer needs a limit too.
    const isFull =
      this.settings.order === "none" ? this.#wanted === 0 : this.table.ready.size > 2 * this.#others.window;
    return this.isUnauthorized || isFull ? NO_JOBS : this.table.hungry;
  }

  get laneMax(): number {
    const { window } = this.#others;
    const least = Math.min(limits.laneJobsMin, Math.ceil(window / 2));
    const quota = Math.floor(window / 2 / Math.max(1, this.table.laneCount));
    return Math.max(2, least, Math.min(limits.laneJobsMax, quota));
  }

  get isPastWindow(): boolean {
    const { size, open, withheldJobs, withheldBookmarks } = this.table;
    const { window } = this.#others;
    return size - open.size - withheldBookmarks - Math.min(withheldJobs, 2 * window) >= window;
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

  jobs(): Iterable<ConsumerJob> {
    return this.table.all();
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
    return (
      matchesAny(this.settings.filters, topic) &&
      !this.#wouldLoop(topic) &&
      this.permissions.ofUser.mayRead(topic)
    );
  }

  queues(topic: string): boolean {
    return matchesAny(this.settings.filters, topic) && this.#accepts(topic);
  }

  awaitsPermission(topic: string): boolean {
    const { ofUser, deniedToWorkers } = this.permissions;
    if (!this.withholds || (ofUser.mayRead(topic) && !matchesAny(deniedToWorkers, topic))) return false;
    return matchesAny(this.settings.filters, topic) && !this.#wouldLoop(topic);
  }

  nameOf(topicId: number): string | undefined {
    return this.#others.nameOf(topicId);
  }

  /** Returns whether a job's message is from one of the `denied` topics. It is false if the topic is gone. */
  isDenied({ lane }: JobSource, denied: readonly string[]): boolean {
    const topic = this.nameOf(lane);
    return topic !== undefined && matchesAny(denied, topic);
  }

  /**
   * Returns whether a job must wait for a permission. A redriven job does not wait for the consumer's user, because
   * it then becomes a dead letter again.
   */
  mustWithhold(job: JobSource & { readonly isRedriven?: boolean }): boolean {
    if (this.isDenied(job, this.permissions.deniedToWorkers)) return true;
    const topic = job.isRedriven ? undefined : this.nameOf(job.topicId);
    return topic !== undefined && this.awaitsPermission(topic);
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
    const before = this.permissions.ofUser;
    const { user, filters } = this.settings;
    const permissions = user === "" ? ALL_PERMISSIONS : permissionsOfUser(access, user);
    this.permissions.ofUser = permissions;
    this.isUnauthorized =
      filters.length === 0
        ? permissions.write.length === 0
        : filters.every((filter) => permissions.within(filter)?.length === 0);
    if (this.isUnauthorized) this.link = null;
    return before.readKey !== permissions.readKey;
  }

  maySeePublisher(topic: string): boolean {
    return this.permissions.ofUser.maySeePublisher(topic);
  }

  mayWrite(topic: string): boolean {
    return this.permissions.ofUser.mayWrite(topic);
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
    if (!this.isUnauthorized && !this.#accepts(topic.name)) return false;
    if (this.settings.user !== "") this.startTracking();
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

  /** Adds a job for a message that lies behind the read position. */
  addEarlier(message: StoredMessage): void {
    const { position, topic } = message;
    this.#admit({ position, topicId: topic.id, lane: topic.id, bytes: bodyBytes(message) });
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
    this.permissions.tracked = null;
  }

  /** Notes which topics the consumer's user may read, before the cursor first passes the messages of others. */
  startTracking(): void {
    const { permissions } = this;
    if (permissions.tracked === null && this.settings.user !== "" && this.withholds)
      permissions.tracked = { ...readableBy(permissions.ofUser), after: this.cursor };
  }

  /**
   * Adds `jobs`, which the leader has read from disk, to this consumer's queue, and moves its read position
   * to `through`. If retention deleted messages that the consumer was still due to receive, that is recorded
   * as a loss.
   */
  fill({ isRedrive, after, through, trimmedThrough, jobs }: FillCommand, nowMs: number): void {
    this.startTracking();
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
    if (through < Math.min(newest, this.cursor)) this.bookmark(bookmark.topicId, through + 1);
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
    // A job that was queued before cluster version 12 is found to be unreadable only when it is delivered.
    if (this.permissions.isLimited && !this.isUnauthorized)
      this.table.setWithheld(job, this.mustWithhold(job));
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

  /** Returns whether a message of `topic`, which matches a filter, gets a job or a bookmark. */
  #accepts(topic: string): boolean {
    const { ofUser, tracked } = this.permissions;
    return (
      !this.#wouldLoop(topic) &&
      (ofUser.mayRead(topic) || (tracked !== null && includesTopic(tracked, topic)))
    );
  }

  /**
   * Prevents loops in which a failed dead letter produces new dead letters forever. If consumer A reads any
   * `$dead/` topic, no consumer may read A's own dead letters in `$dead/A`. The same holds if A is a shared
   * subscription.
   */
  #wouldLoop(topic: string): boolean {
    if (isFinalDeadTopic(topic)) return true;
    const writer = consumerOfDeadTopic(topic);
    const filters = writer === null ? undefined : this.#others.byName(writer)?.settings.filters;
    return filters?.some((filter) => filter.startsWith(DEAD_PREFIX)) === true;
  }

  /**
   * Adds a job for a message to the consumer, unless the job queue of the message's topic is full, or the
   * topic is withheld. In that case the consumer records the position and skips the topic from there on. The
   * skipped messages are read from the store later.
   */
  #admit(job: JobSource): void {
    const { table } = this;
    if (table.bookmarks.size > 0 && table.bookmarks.has(job.topicId)) return;
    const laneSize = table.laneSize(job.lane);
    const isLaneFull = laneSize > 0 && this.setsAside && laneSize >= this.laneMax;
    if (isLaneFull || (this.permissions.isLimited && this.mustWithhold(job)))
      this.bookmark(job.topicId, job.position);
    else table.add(job, false);
  }

  /** Stops reading a topic, whose messages from `position` on are read from the store later. */
  bookmark(topicId: number, position: number): void {
    const source = { position, topicId, lane: topicId, bytes: 0 };
    const bookmark = this.table.add(source, false, "bookmark");
    if (this.permissions.isLimited) this.table.setWithheld(bookmark, this.mustWithhold(source));
  }
}
