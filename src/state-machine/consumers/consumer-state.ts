/**
 * One consumer: a cursor, and a table of the unfinished messages below it. While the consumer is caught up, a publish enters the
 * table at once. Otherwise the leader reads the backlog from its store and adds it by a command.
 *
 * Only the jobs that can run fill the window. A job that has failed is set aside with a due time, and a topic whose lane is full
 * gets a bookmark, from which the leader reads that topic when the lane runs low.
 */
import { ALL_RIGHTS, type Rights } from "../../base/access/rights.js";
import type { AccessRules } from "../../base/access/rules.js";
import { limits } from "../../base/limits/limits.js";
import { consumerOfDeadTopic, DEAD_PREFIX, filterMatches } from "../../base/topic-names/topic-name.js";
import { bodyBytes, type Lease, leaseOf, type SessionOwner, type StoredMessage } from "../effects.js";
import { COSTS } from "../footprint.js";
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
  deadTopicOf,
  isBridge,
  type Job,
  publisherOf,
  type Range,
  rightsOfUser,
} from "./consumer-view.js";
import { DeadLetters } from "./dead-letters.js";
import { type JobState, JobTable, type Order } from "./job-table.js";

/** A pull that found no job. It is replicated, so that the entry which brings a message also leases it. */
export interface WaitingPull {
  readonly owner: SessionOwner;
  readonly pull: number;
  readonly max: number;
  readonly untilMs: number;
}

/** What a consumer needs to know of all the others. */
interface Others {
  /** The number of jobs that a table may hold besides the open ones. */
  readonly window: number;
  /** The rules of behaviour 7 are in force. */
  readonly setsAside: boolean;
  stretched(durationMs: number): number;
  byName(name: string): Pick<Consumer, "settings"> | undefined;
}

const UNKNOWN = SEEK_LATEST;
const LOST =
  "retention removed messages before they were delivered: raise --session-backlog-bytes, or add workers";
const NO_JOBS: ReadonlySet<Job> = new Set();

function orderOf({ order, destination }: ConsumerSettings): Order {
  return isBridge(destination) ? "pipelined" : order;
}

export class ConsumerState implements Consumer {
  readonly number: number;
  readonly name: string;
  readonly deadTopic: string;
  readonly createdAtMs: number;
  readonly table = new JobTable();
  readonly letters = new DeadLetters();
  revision = 0;
  settings: ConsumerSettings;
  isPaused = false;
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
  /** No matching message lies above this. */
  newest = 0;
  /** Retention's removals up to here are known. After a seek into the past it is `UNKNOWN` until the first fill. */
  trimmedThrough = 0;
  /** Since when pushes fail and none is taken, and when the next held job is tried; 0 for none. See job-outcomes.ts. */
  failingSinceMs = 0;
  probeAtMs = 0;
  /** From a new leader's first entry until the next envelope: the time of the envelope before. */
  leaderlessSinceMs = 0;
  pulls: WaitingPull[] = [];
  /** No lease, rest or pause ends before this; 0 when there is none. It may be too early, and is not stored. */
  dueMs = 0;
  isUnauthorized = false;
  #rights: Rights = ALL_RIGHTS;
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

  get backlog(): Range | null {
    return this.cursor < this.newest ? { after: this.cursor, through: this.newest } : null;
  }

  get redrive(): Range | null {
    return this.letters.redrive;
  }

  /** Redriven jobs read their messages from the topic of dead letters. */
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
    return (
      table.memoryBytes + COSTS.job * pulls.length + COSTS.lane * (letters.settled.length + letters.late.size)
    );
  }

  get nextNumber(): number {
    return this.table.nextNumber;
  }

  get bookmarks(): ReadonlyMap<number, Job> {
    return this.table.bookmarks;
  }

  get hungry(): ReadonlySet<Job> {
    return this.isUnauthorized || (this.settings.order === "none" && this.#wanted === 0)
      ? NO_JOBS
      : this.table.hungry;
  }

  get laneMax(): number {
    const { window } = this.#others;
    const least = Math.min(limits.laneJobsMin, Math.ceil(window / 2));
    const share = Math.floor(window / 2 / Math.max(1, this.table.laneCount));
    return Math.max(2, least, Math.min(limits.laneJobsMax, share));
  }

  get isPastWindow(): boolean {
    return this.table.size - this.table.open.size >= this.#others.window;
  }

  get lettersAfter(): number {
    return this.letters.floor;
  }

  get open(): ReadonlySet<Job> {
    return this.table.open;
  }

  get dying(): ReadonlySet<Job> {
    return this.table.dying;
  }

  get wanted(): number {
    return this.cursor >= this.newest && this.redrive === null ? 0 : this.#wanted;
  }

  /** Nothing is wanted until half the window is free, so that fills are large. */
  get #wanted(): number {
    const { room } = this;
    return 2 * room >= this.#others.window ? room : 0;
  }

  get room(): number {
    const { table, setsAside } = this;
    const bytes = setsAside ? table.readyBytes : table.bytes;
    // Large messages are not read far ahead, unless all that were read are held up.
    if (this.isUnauthorized || (bytes > limits.consumerReadAheadBytes && table.ready.size > 0)) return 0;
    return Math.max(0, this.#others.window - (setsAside ? table.ready.size : table.size - table.open.size));
  }

  hasJobOutOfTurn(): boolean {
    for (const { state, behind } of this.table.all())
      if (state === "waiting" && behind?.state === "leased" && behind.blamedFrom === 0) return true;
    return false;
  }

  job(number: number): Job | undefined {
    return this.table.get(number);
  }

  *failing(): Iterable<Job> {
    for (const job of this.table.all()) if (job.reason !== "") yield job;
  }

  oldestOf(topicId: number): number {
    return this.table.firstOf(topicId)?.position ?? Number.POSITIVE_INFINITY;
  }

  isDead(position: number): boolean {
    return this.letters.isDead(position);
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

  /** Must follow every change of the settings, and of the user's rights. */
  fitToRights(access: AccessRules): void {
    const { user, filters } = this.settings;
    const rights = user === "" ? ALL_RIGHTS : rightsOfUser(access, user);
    this.#rights = rights;
    this.isUnauthorized =
      filters.length === 0
        ? rights.write.length === 0
        : filters.every((filter) => rights.within(filter)?.length === 0);
    if (this.isUnauthorized) this.link = null;
  }

  mayWrite(topic: string): boolean {
    return this.#rights.mayWrite(topic);
  }

  /** Ends the claim of the process that pushes it. */
  disown(): void {
    this.releaseAll();
    this.owner = null;
    this.link = null;
  }

  /** Takes a new message that a filter matches. Returns whether that changed anything. */
  take(message: StoredMessage): boolean {
    const { position, topic } = message;
    if (message.publisher === publisherOf(this)) return false;
    if (!this.isUnauthorized && !this.#mayRead(topic.name)) return false;
    if (this.cursor >= this.newest) {
      // Only the leader takes a table past its window, because it knows whether the members have the memory.
      const hasRoom = (this.room > 0 && !this.isPastWindow) || this.table.bookmarks.has(topic.id);
      if (hasRoom) this.#admit({ position, topicId: topic.id, lane: topic.id, bytes: bodyBytes(message) });
      this.cursor = hasRoom ? position : position - 1;
    }
    this.newest = position;
    return true;
  }

  /** Forgets the jobs of the stream, whose receipts become stale. Redriven ones stay, because nothing would bring them back. */
  seek(position: number, head: number): void {
    this.table.removeAll(({ isRedriven }) => !isRedriven);
    this.cursor = position;
    this.newest = head;
    this.trimmedThrough = position < head ? UNKNOWN : head;
  }

  /** Adds a page that the leader has read. What retention removed before a seek was never promised, and is no loss. */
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
    const known = this.trimmedThrough === UNKNOWN ? 0 : this.trimmedThrough;
    this.trimmedThrough = Math.max(known, trimmedThrough);
  }

  /** Adds the next messages of a topic, and moves its bookmark behind them. `newest` is the position of the topic's last message. */
  fillLane(bookmark: JobState, { through, jobs }: LaneFill, newest: number): void {
    const { table } = this;
    table.remove(bookmark);
    // Fills that passed over the topic no longer fit the table, even if no job is added.
    table.nextNumber += 1;
    for (const job of jobs) table.add(job, false);
    if (through < Math.min(newest, this.cursor)) this.#bookmark(bookmark.topicId, through + 1);
  }

  /** Leases the oldest jobs that are ready. A push has no deadline here: its lease ends when another process claims the consumer. */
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
    // A last attempt that ran out in a batch is made once more, alone.
    if (!job.isAlone || job.attempt < this.settings.maxAttempts) job.attempt += 1;
    this.move(job, "leased", dueMs);
    return job;
  }

  /** A bridge may have only one topic. While nothing else is taken, the jobs behind a failed one show whether any message is. */
  #witnessesOf(leased: JobState): readonly JobState[] {
    const jobs: JobState[] = [];
    const max = Math.min(this.laneMax - 1, this.settings.maxOpen - this.table.open.size);
    for (let next = leased.behind; next?.state === "waiting" && jobs.length < max; next = next.behind)
      jobs.push(next);
    return jobs;
  }

  /** Takes back the open jobs behind a failed one of a bridge. They go again after it, and their attempts do not count. */
  releaseBehind(job: JobState): void {
    if (!this.table.isPipelined) return;
    for (let next = job.behind; next !== null && next.state !== "waiting"; next = next.behind)
      if (next.state === "leased") this.release(next);
  }

  /** Takes back all open jobs. Their attempts do not count. */
  releaseAll(): void {
    for (const job of [...this.table.open]) this.release(job);
  }

  release(job: JobState): void {
    job.lease += 1;
    job.attempt -= 1;
    this.table.move(job, "waiting");
  }

  move(job: JobState, state: Job["state"], dueMs = 0): void {
    this.table.move(job, state, dueMs);
    this.expect(dueMs);
  }

  /** The endpoint has taken a job, or none that failed is left. */
  endFailing(): void {
    this.failingSinceMs = 0;
    this.probeAtMs = 0;
    this.downSinceMs = 0;
  }

  /** Makes the consumer due no later than this; 0 does nothing. */
  expect(dueMs: number): void {
    if (dueMs !== 0 && (this.dueMs === 0 || dueMs < this.dueMs)) this.dueMs = dueMs;
  }

  note(message: string, atMs: number): void {
    this.lastError = { message, atMs };
  }

  noteLoss(atMs: number): void {
    this.lostAtMs = atMs;
    this.note(LOST, atMs);
  }

  /** Consumers of `$dead/#` that fail would otherwise feed themselves, or each other, for ever. */
  #mayRead(topic: string): boolean {
    const writer = consumerOfDeadTopic(topic);
    const filters = writer === null ? undefined : this.#others.byName(writer)?.settings.filters;
    return !filters?.some((filter) => filter.startsWith(DEAD_PREFIX)) && this.#rights.mayRead(topic);
  }

  /** A held job is ready once the endpoint has taken another. */
  #next(): JobState | undefined {
    const ready = this.table.ready.first;
    const held = this.table.held.first;
    if (held === undefined || (this.isPushed && held.blamedFrom > this.counts.done)) return ready;
    return ready !== undefined && ready.number < held.number ? ready : held;
  }

  /** Adds a message of the stream, unless its topic has a bookmark or gets one now. */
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
