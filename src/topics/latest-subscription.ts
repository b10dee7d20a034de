/**
 * Delivers rounds of latest values to one subscriber. A round starts when the interval has passed and the
 * previous round has reached the client, so a slow client gets fewer rounds.
 *
 * The subscriber has every topic whose newest message is at or before its cursor, even in the middle of a
 * round. It can therefore resume from any delivered position, on any node.
 */
import { extraBytesOf } from "../base/limits/limits.ts";
import type { LaggingSubscriber } from "./catch-up.ts";
import type { FilterSet } from "./filter-set.ts";
import type { LatestGroup, LatestGroups, LatestMember } from "./latest-groups.ts";
import type { LatestRound } from "./latest-round.ts";
import type { CatchUpPage } from "./page-reader.ts";
import type { FilterChange, FilterTimeline, SubscriberSink, Subscription } from "./subscriber.ts";

/** How often a sink is asked whether the previous round has reached its client. */
const DRAIN_POLL_MS = 100;
/** From this number of pending filter changes, a new change is merged with the last one. */
const CHANGES_MAX = 64;

export class LatestSubscription implements Subscription, LatestMember, LaggingSubscriber {
  deliveredThrough: number;
  readonly #groups: LatestGroups;
  readonly #sink: SubscriberSink;
  /** The group of the filters that apply after all pending changes. */
  #group: LatestGroup;
  /** The filters that apply at the cursor. */
  #filters: FilterSet;
  #changes: FilterChange[];
  #round: LatestRound | null = null;
  #startedMs = 0;
  #dueMs = 0;
  /** The page that is being read for this subscriber, or that was read and waits for its turn. */
  #page: CatchUpPage | Promise<CatchUpPage> | null = null;
  /**
   * The newest position at which the subscriber was seen to be up to date. It is kept apart from
   * `deliveredThrough`, which must stay equal among the subscribers that share rounds.
   */
  #upToDateAt = 0;
  #gapReportedThrough = 0;
  /** Whether delivery has stopped until `resume` is called. */
  #isPaused = false;
  #isClosed = false;

  constructor(groups: LatestGroups, sink: SubscriberSink, timeline: FilterTimeline, intervalMs: number) {
    const { after, filters, changes } = timeline;
    this.#groups = groups;
    this.#sink = sink;
    this.deliveredThrough = after;
    this.#filters = filters;
    this.#changes = [...changes];
    this.#group = groups.join(this, changes.at(-1)?.filters ?? filters, intervalMs);
    groups.fanout.filterBytes += extraBytesOf(this.#group.filters.footprint);
    this.#group.schedule(this);
  }

  get cursor(): number {
    if (!this.#isClosed && !this.hasPending) this.#upToDateAt = this.#groups.fanout.flusher.publishedThrough;
    return Math.max(this.deliveredThrough, this.#upToDateAt);
  }

  get behind(): boolean {
    return this.#round !== null;
  }

  get dueMs(): number {
    return this.#round === null ? this.#dueMs : Number.POSITIVE_INFINITY;
  }

  get hasPending(): boolean {
    return this.deliveredThrough < this.#group.newestPosition || this.#changes.length > 0;
  }

  resume(): void {
    this.#isPaused = false;
    if (this.#round !== null) this.#groups.fanout.catchUp.wake(this);
  }

  change(filters: FilterSet): void {
    const head = this.#groups.fanout.flusher.presentHead();
    if (this.#isClosed || filters.key === this.#group.filters.key) return;
    const merged = this.#changes.length >= CHANGES_MAX ? this.#changes.pop() : undefined;
    const changes = [...this.#changes, { at: merged?.at ?? head, filters }];
    this.follow({ after: this.cursor, filters: this.#filters, changes });
  }

  follow({ after, filters, changes }: FilterTimeline): void {
    if (this.#isClosed) return;
    this.#setRound(null);
    this.deliveredThrough = after;
    this.#upToDateAt = 0;
    this.#filters = filters;
    this.#changes = [...changes];
    const before = this.#group;
    this.#group = this.#groups.join(this, changes.at(-1)?.filters ?? filters, before.intervalMs);
    if (this.#group !== before) this.#groups.leave(this, before);
    this.#groups.fanout.filterBytes +=
      extraBytesOf(this.#group.filters.footprint) - extraBytesOf(before.filters.footprint);
    this.#group.schedule(this);
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#setRound(null);
    this.#groups.fanout.catchUp.remove(this);
    this.#groups.fanout.filterBytes -= extraBytesOf(this.#group.filters.footprint);
    this.#groups.leave(this, this.#group);
  }

  start(nowMs: number, roundAfter: (cursor: number) => LatestRound): void {
    if (this.#guard(() => this.#sink.isWritable() && this.#sink.isDrained?.() !== false) !== true) {
      this.#dueMs = nowMs + DRAIN_POLL_MS;
      return;
    }
    if (this.#isClosed) return;
    this.#startedMs = nowMs;
    this.#setRound(this.#changes.length === 0 ? roundAfter(this.deliveredThrough) : this.#ownRound());
    this.resume();
  }

  pump(): "more" | "full" | "done" {
    const outcome = this.#guard(() => this.#step()) ?? "done";
    this.#isPaused = outcome === "done";
    return outcome;
  }

  retryRound(nowMs: number): void {
    this.#startedMs = nowMs;
    this.resume();
  }

  endStalledRound(startedByMs: number): void {
    const waitsForClient = this.#isPaused && this.#page === null;
    if (!waitsForClient || !this.#round?.listBytes || this.#startedMs > startedByMs) return;
    this.#setRound(null);
    this.#group.schedule(this);
  }

  dropCached(): void {
    this.#round?.cache.clear();
  }

  topicDeleted(): void {
    if (this.#isClosed) return;
    this.close();
    this.#guard(() => this.#sink.topicDeleted());
  }

  /** Delivers the next page. A sink's callback may close the subscription or change its filters. */
  #step(): "more" | "full" | "done" {
    const round = this.#round;
    if (round === null) return "done";
    const page = this.#nextPage(round);
    if (typeof page === "string") return page;
    this.#reportGap(page.trimmedThrough);
    if (this.#round === round) this.#deliver(round, page);
    if (this.#round !== round) return "done";
    if (this.deliveredThrough >= round.through) this.#endRound();
    this.#sink.moved?.(this.cursor);
    return this.behind && this.deliveredThrough >= page.batch.through ? "more" : "done";
  }

  #nextPage(round: LatestRound): CatchUpPage | "full" | "done" {
    const landed = this.#page;
    if (landed instanceof Promise) return "done";
    this.#page = null;
    if (!this.#sink.isWritable() || this.#round !== round) return "done";
    if (landed !== null) {
      // Read the page again if one of its topics was deleted while it waited.
      const { messages } = landed.batch;
      if (this.#groups.fanout.catchUp.topics.remaining(messages).length === messages.length) return landed;
    }
    const page = round.pageAfter(this.deliveredThrough);
    if (page === "no-memory") this.#groups.lists.wait(this);
    else if (page instanceof Promise) void this.#await(page);
    else return page;
    return "done";
  }

  async #await(reading: Promise<CatchUpPage>): Promise<void> {
    this.#page = reading;
    try {
      const page = await reading;
      if (this.#page !== reading) return;
      this.#page = page;
      this.resume();
    } catch (error) {
      if (this.#page === reading) this.#fail(error);
    }
  }

  #reportGap(lostThrough: number): void {
    const after = Math.max(this.deliveredThrough, this.#upToDateAt, this.#gapReportedThrough);
    if (lostThrough <= after) return;
    this.#gapReportedThrough = lostThrough;
    this.#sink.gap(after, lostThrough);
  }

  #deliver(round: LatestRound, { batch }: CatchUpPage): void {
    const part = this.#groups.fanout.slices.of(batch, this.deliveredThrough, batch.through);
    let taken = part.through;
    if (part.messages.length > 0) {
      this.#dueMs = this.#startedMs + this.#group.intervalMs;
      taken = Math.min(taken, this.#sink.deliver(part));
      round.cache.reweigh(batch);
    }
    this.deliveredThrough = Math.max(this.deliveredThrough, taken);
  }

  /** Ends a round. If it stopped at a filter change, delivery continues at once with the new filters. */
  #endRound(): void {
    const [change] = this.#changes;
    if (change === undefined || change.at > this.deliveredThrough) {
      this.#setRound(null);
      this.#group.schedule(this);
      return;
    }
    this.#changes.shift();
    this.#filters = change.filters;
    this.#setRound(this.#ownRound());
  }

  #ownRound(): LatestRound {
    return this.#group.round(this.deliveredThrough, this.#filters, this.#changes[0]?.at);
  }

  #setRound(round: LatestRound | null): void {
    this.#groups.lists.stopWaiting(this);
    round?.retain();
    this.#round?.release();
    this.#round = round;
    this.#page = null;
  }

  #fail(error: unknown): void {
    this.#groups.fanout.onError(error);
    if (this.#isClosed) return;
    this.close();
    this.#guard(() => this.#sink.failed(error));
  }

  /** Runs a call to the sink or the store. If it throws, closes only this subscription. */
  #guard<Result>(call: () => Result): Result | undefined {
    try {
      return call();
    } catch (error) {
      this.#fail(error);
      return undefined;
    }
  }
}
