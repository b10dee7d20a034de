/**
 * One consumer: a cursor, and a bounded table of the unfinished messages below it. While the consumer is caught up, a publish
 * enters the table at once. Otherwise the leader reads the backlog from its store and adds it by a command.
 */
import { ALL_RIGHTS, type Rights } from "../../access/rights.js";
import type { AccessRules } from "../../access/rules.js";
import {
  type Acknowledgement,
  type ConsumerSettings,
  type FillCommand,
  SEEK_LATEST,
} from "../../commands/command.js";
import { limits } from "../../limits/limits.js";
import { consumerOfDeadTopic, DEAD_PREFIX, filterMatches } from "../../topic-names/topic-name.js";
import { bodyBytes, type Lease, leaseOf, type SessionOwner, type StoredMessage } from "../effects.js";
import {
  type Consumer,
  type ConsumerCounts,
  deadTopicOf,
  type Job,
  publisherOf,
  type Range,
  rightsOfUser,
} from "./consumer-view.js";
import { type JobState, JobTable } from "./job-table.js";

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
  stretched(durationMs: number): number;
  byName(name: string): Pick<Consumer, "settings"> | undefined;
}

const UNKNOWN = SEEK_LATEST;
const LOST =
  "retention removed messages before they were delivered: raise --session-backlog-bytes, or add workers";
const EXPIRED = "no acknowledgement came within ackWaitSeconds";
const DEFAULT_REASONS = { retry: "the worker asked for a retry", dead: "the worker gave it up" };

export class ConsumerState implements Consumer {
  readonly number: number;
  readonly name: string;
  readonly deadTopic: string;
  readonly createdAtMs: number;
  readonly table = new JobTable();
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
  /** Every matching message up to here is finished or in the table. */
  cursor = 0;
  /** No matching message lies above this. */
  newest = 0;
  /** Retention's removals up to here are known. After a seek into the past it is `UNKNOWN` until the first fill. */
  trimmedThrough = 0;
  /** The same pair for the dead letters that were redriven. */
  redriveCursor = 0;
  redriveThrough = 0;
  pulls: WaitingPull[] = [];
  /** No lease or rest ends before this; 0 when there is none. It may be too early, and is not stored. */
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
    this.table.setOrdered(made.settings.order === "topic");
    this.#others = others;
  }

  get isPushed(): boolean {
    return this.settings.destination !== "";
  }

  get backlog(): Range | null {
    return this.cursor < this.newest ? { after: this.cursor, through: this.newest } : null;
  }

  get redrive(): Range | null {
    const { redriveCursor: after, redriveThrough: through } = this;
    return after < through ? { after, through } : null;
  }

  get size(): number {
    return this.table.size;
  }

  get open(): ReadonlySet<Job> {
    return this.table.open;
  }

  get dying(): ReadonlySet<Job> {
    return this.table.dying;
  }

  /** Nothing is wanted until half the window is free, so that fills are large. */
  get wanted(): number {
    if (this.cursor >= this.newest && this.redriveCursor >= this.redriveThrough) return 0;
    const { room } = this;
    return 2 * room >= this.#others.window ? room : 0;
  }

  get room(): number {
    const { size, open, bytes, next } = this.table;
    // Large messages are not read far ahead, unless all that were read are held up.
    if (this.isUnauthorized || (bytes > limits.consumerReadAheadBytes && next !== undefined)) return 0;
    return Math.max(0, this.#others.window - (size - open.size));
  }

  job(number: number): Job | undefined {
    return this.table.get(number);
  }

  reads(topic: string): boolean {
    return this.settings.filters.some((filter) => filterMatches(filter, topic)) && this.#mayRead(topic);
  }

  waitingPulls(nowMs: number): number {
    return this.pulls.reduce((count, { untilMs }) => count + Number(untilMs > nowMs), 0);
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
      const hasRoom = this.room > 0;
      if (hasRoom)
        this.table.add({ position, topicId: topic.id, lane: topic.id, bytes: bodyBytes(message) }, false);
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
    for (const job of jobs) this.table.add(job, isRedrive);
    if (trimmedThrough > Math.max(after, isRedrive ? 0 : this.trimmedThrough)) this.noteLoss(nowMs);
    if (isRedrive) {
      this.redriveCursor = through;
      return;
    }
    this.cursor = through;
    const known = this.trimmedThrough === UNKNOWN ? 0 : this.trimmedThrough;
    this.trimmedThrough = Math.max(known, trimmedThrough);
  }

  /** Leases the oldest jobs that are ready. A push has no deadline here: its lease ends when another process claims the consumer. */
  lease(max: number, nowMs: number): Lease[] {
    const { table, settings, isPushed } = this;
    const leases: Lease[] = [];
    if (this.isPaused || this.isUnauthorized) return leases;
    const dueMs = isPushed ? 0 : nowMs + this.#others.stretched(settings.ackWaitMs);
    let bytes = 0;
    while (leases.length < max && table.open.size < settings.maxOpen) {
      const job = table.next;
      if (job === undefined) break;
      bytes += job.bytes;
      if (!isPushed && leases.length > 0 && bytes > limits.pullBytesMax) break;
      job.lease += 1;
      job.attempt += 1;
      this.#move(job, "leased", dueMs);
      leases.push(leaseOf(job));
    }
    return leases;
  }

  /** Returns false for a stale receipt. */
  acknowledge({ job: number, lease, outcome, afterMs, reason }: Acknowledgement, nowMs: number): boolean {
    const job = this.table.get(number);
    if (job === undefined || job.lease !== lease || job.attempt === 0) return false;
    // Work that was finished late still counts, unless the job has been leased again.
    if (job.state !== "leased" && outcome !== "done") return false;
    switch (outcome) {
      case "extend":
        this.#move(
          job,
          "leased",
          job.dueMs === 0 ? 0 : nowMs + this.#others.stretched(this.settings.ackWaitMs),
        );
        break;
      case "release":
        this.#release(job);
        break;
      case "retry":
      case "dead":
        job.lease += 1;
        this.#fail(job, reason || DEFAULT_REASONS[outcome], nowMs, {
          isLast: outcome === "dead",
          afterMs: afterMs ?? this.#backoffMs(job),
        });
        break;
      default:
        this.finish(job, outcome, nowMs);
    }
    return true;
  }

  finish(job: JobState, outcome: "done" | "skip" | "lost", nowMs: number): void {
    this.table.remove(job);
    if (outcome === "skip") return;
    this.counts[outcome] += 1;
    if (outcome === "lost") this.noteLoss(nowMs);
  }

  /** Takes back all open jobs. Their attempts do not count. */
  releaseAll(): void {
    for (const job of [...this.table.open]) this.#release(job);
  }

  /** Ends the leases and rests that are due, and sets `dueMs` exactly. Returns whether there were any. */
  expire(nowMs: number): boolean {
    const timed = [...this.table.open, ...this.table.resting].filter(({ dueMs }) => dueMs !== 0);
    let hasChanged = false;
    this.dueMs = 0;
    for (const job of timed) {
      if (job.dueMs > nowMs) {
        this.expect(job.dueMs);
        continue;
      }
      hasChanged = true;
      if (job.state === "resting") this.table.move(job, "waiting");
      else this.#fail(job, EXPIRED, nowMs, { isLast: false, afterMs: 0 });
    }
    return hasChanged;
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

  #release(job: JobState): void {
    job.lease += 1;
    job.attempt -= 1;
    this.table.move(job, "waiting");
  }

  #fail(job: JobState, reason: string, nowMs: number, next: { isLast: boolean; afterMs: number }): void {
    this.note(reason, nowMs);
    if (next.isLast || job.attempt >= this.settings.maxAttempts) {
      job.reason = reason;
      this.table.move(job, "dying");
      return;
    }
    this.counts.retried += 1;
    if (next.afterMs === 0) this.table.move(job, "waiting");
    else
      this.#move(
        job,
        "resting",
        nowMs + this.#others.stretched(Math.min(next.afterMs, limits.consumerWaitMsMax)),
      );
  }

  /** The last entry of the list stands for all later attempts. */
  #backoffMs({ attempt }: Job): number {
    const { backoffMs } = this.settings;
    return backoffMs[attempt - 1] ?? backoffMs.at(-1) ?? 0;
  }

  #move(job: JobState, state: Job["state"], dueMs: number): void {
    this.table.move(job, state, dueMs);
    this.expect(dueMs);
  }
}
