/**
 * Applies the subscribe and unsubscribe commands. A subscription that is replaced or removed still applies to
 * the messages published before that moment, so it is kept until those have been delivered.
 */

import { areNarrowedAlike, type Narrowed } from "../../../base/access/filters.ts";
import { isSubscriptionDenied, narrowedBytes, type Permissions } from "../../../base/access/permissions.ts";
import type { ErrorCode } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { isShareName, isTopicFilter, isWildcard } from "../../../base/topic-names/topic-name.ts";
import { type CommandResult, DISPLACED, type EffectList, UPGRADE_PENDING } from "../../effects.ts";
import { DROPS_SINCE, HIGHER_LIMITS_SINCE, STORED_GROUPS_SINCE } from "../../replay-rules.ts";
import { connectedSession, type State } from "../../state.ts";
import type { SubscribeCommand, SubscriptionOptions, UnsubscribeCommand } from "../commands.ts";
import { PassProgress } from "../delivery-progress.ts";
import { CHANGED_PROGRESS, type SessionState } from "../session-state.ts";
import { areSameTerms, StoredSubscription, termsOf } from "../subscription.ts";
import type { SubscriptionTable } from "../subscription-table.ts";

type Subscribed = Extract<CommandResult, { kind: "subscribed" }>["subscriptions"][number];

/**
 * Adds or replaces each subscription (MQTT-3.8.4-3). Rejecting one does not affect the others (MQTT-3.8.4-6).
 */
export function applySubscribe(state: State, command: SubscribeCommand): CommandResult {
  const session = connectedSession(state, command);
  if (session === undefined) return DISPLACED;
  const { historyAfter, withPublisher } = command;
  // Reject a request to replay older messages (`historyAfter`) until the session is upgraded.
  // A replay needs the session's list of unacknowledged messages (`inflight`), which a session from
  // an old cluster version does not have at first.
  if (historyAfter !== undefined && session.inflight === null) return UPGRADE_PENDING;
  const change = new SubscriptionChange(state, session, historyAfter);
  const permissions = state.access.permissionsOf(session.identity, session.clientId);
  const subscriptions = command.subscriptions.map((asked) => {
    const options = withPublisher ? { ...asked, withPublisher } : asked;
    // The shared subscription decides for each message which of its subscribers may read it.
    const isWhole = options.share !== "" && state.clusterVersion >= STORED_GROUPS_SINCE;
    return change.subscribe(
      isWhole ? { ...options, within: undefined, except: undefined } : permissions.narrow(options),
    );
  });
  change.finish();
  return { kind: "subscribed", subscriptions };
}

/**
 * Removes subscriptions, so that no message published after this command matches them (MQTT-3.10.4-1 to
 * 3.10.4-3).
 */
export function applyUnsubscribe(
  state: State,
  command: UnsubscribeCommand,
  effects: EffectList,
): CommandResult {
  const session = connectedSession(state, command);
  if (session === undefined) return DISPLACED;
  const change = new SubscriptionChange(state, session);
  const existed = command.filters.map(({ filter, share }) => {
    if (share !== "") state.shares.beforeLeave(session, { filter, share }, state.head, effects);
    return change.unsubscribe(filter, share);
  });
  change.finish();
  state.passes.unsubscribe(
    session,
    new Set(command.filters.flatMap(({ filter, share }) => (share === "" ? filter : []))),
  );
  return { kind: "unsubscribed", existed };
}

/**
 * For each client's permissions, the long lists of subscriptions that are known to fit them. A session replaces
 * its list at every change, and new access rules create new permissions, so no entry becomes wrong.
 */
const fittingLists = new WeakMap<Permissions, WeakSet<readonly StoredSubscription[]>>();
const REMEMBERED_LIST_MIN = 32;

/** Returns the active subscriptions that have to be adjusted to `permissions`. */
function unfitSubscriptions(
  state: State,
  session: SessionState,
  permissions: Permissions,
): StoredSubscription[] {
  const { subscriptions } = session;
  const isKnown = fittingLists.get(permissions)?.has(subscriptions) === true;
  // A shared subscription also depends on its group, so it is always checked.
  const doubtful = isKnown ? subscriptions.filter(({ share }) => share !== "") : subscriptions;
  const unfit = doubtful.filter((it) => it.stands && !fits(state, session, it, permissions));
  if (unfit.length === 0 && subscriptions.length >= REMEMBERED_LIST_MIN)
    fittingLists.set(permissions, (fittingLists.get(permissions) ?? new WeakSet()).add(subscriptions));
  return unfit;
}

/**
 * Adjusts a session's subscriptions so that, for new messages, they match only the topics that the client may
 * read now. Returns whether any subscription lost access to a topic.
 */
export function restrictToPermissions(state: State, session: SessionState): boolean {
  if (session.subscriptionCount + session.membershipCount === 0) return false;
  const permissions = state.access.permissionsOf(session.identity, session.clientId);
  const unfit = unfitSubscriptions(state, session, permissions);
  const hadShare =
    state.clusterVersion < STORED_GROUPS_SINCE &&
    state.shares.takeBack(session, (filter) => permissions.mayRead(filter));
  if (unfit.length === 0) return hadShare;
  const hasLost = unfit.some((it) => !permissions.keeps(it));
  const change = new SubscriptionChange(state, session);
  for (const it of unfit) {
    if (it.share === "") change.narrow(it, permissions);
    else change.toggleShare(it);
  }
  change.finish();
  return hasLost || hadShare;
}

function fits(
  state: State,
  session: SessionState,
  subscription: StoredSubscription,
  permissions: Permissions,
): boolean {
  const { filter, share, within } = subscription;
  if (share === "") return areNarrowedAlike(subscription, permissions.narrow<Narrowed>({ filter }));
  if (state.clusterVersion < STORED_GROUPS_SINCE)
    return (within === undefined) === permissions.mayRead(filter);
  // No shared subscription is suspended any more, and one that was suspended earlier resumes when it can.
  return within === undefined || !state.shares.mayJoin(session, subscription, true);
}

/**
 * Deletes the subscriptions that the client has removed or replaced, once they are no longer needed. Each is
 * kept until the messages published before its removal have been delivered.
 */
export function forgetPassed(state: State, session: SessionState): void {
  const size = session.subscriptionCount;
  if (session.activeCount === size) return;
  const table = session.subscriptionTable();
  if (table.forgetThrough(session.live.through)) state.sessions.setSubscriptions(session, table, size);
}

/** Collects and applies the changes that one command makes to a session's subscriptions. */
class SubscriptionChange {
  readonly #state: State;
  readonly #session: SessionState;
  readonly #head: number;
  readonly #pastAfter: number | undefined;
  readonly #table: SubscriptionTable;
  readonly #sizeBefore: number;
  readonly #stoodBefore: number;
  /**
   * Yields the QoS 0 subscriptions that the client has removed or replaced, and that are kept only to deliver
   * earlier messages. QoS 0 guarantees no delivery, so they are dropped when the session is full. One SUBSCRIBE
   * may need to drop many, and keeping the iterator avoids rescanning the table each time.
   */
  #droppable: Iterator<StoredSubscription, undefined> | null = null;
  /** The subscriptions that `narrow` restricts for earlier messages too, each with its replacement. */
  readonly #restricted = new Map<StoredSubscription, StoredSubscription>();
  #isChanged = false;
  /**
   * The bytes that the session uses to store which parts of its topic filters the client may read. For
   * example, a subscription to `#` also stores `a/#` if only that is permitted. The total is limited, and
   * includes the copies kept while retained messages are sent.
   */
  #narrowedBytes: number;
  /**
   * The subscriptions in this SUBSCRIBE for which retained messages or older stored messages must be sent,
   * keyed by topic filter.
   */
  readonly #asking = new Map<string, SubscriptionOptions>();
  /**
   * The number of the session's subscriptions that are still receiving the retained messages or history that
   * follow a SUBSCRIBE. This number is limited, because each such delivery uses memory. An unfinished
   * delivery counts as 1 even if the client has unsubscribed from all of its filters.
   */
  readonly #waiting: number;
  /**
   * The session's topic filters for which the retained or replayed messages that follow a SUBSCRIBE are still
   * being sent. The set is built on first use.
   */
  #waitingFor: Set<string> | null = null;
  readonly #max: number;
  /**
   * The maximum number of active and ended subscriptions that a session stores. After an UNSUBSCRIBE, a
   * subscription stays stored until the messages published before then are delivered. At this limit, ended
   * QoS 0 subscriptions are dropped early to make room.
   */
  readonly #recordsMax: number;

  constructor(state: State, session: SessionState, pastAfter?: number) {
    this.#pastAfter = pastAfter;
    this.#state = state;
    this.#session = session;
    const isFirst = state.clusterVersion < HIGHER_LIMITS_SINCE;
    this.#max = isFirst ? limits.subscriptionsPerConnectionMax : limits.subscriptionsPerSessionMax;
    this.#recordsMax = 2 * this.#max;
    this.#head = state.head;
    this.#table = session.subscriptionTable();
    this.#sizeBefore = this.#table.size;
    this.#stoodBefore = this.#table.activeCount;
    const passes = state.passes.totalsOf(session);
    this.#narrowedBytes = this.#table.narrowedBytes + passes.narrowedBytes;
    this.#waiting = passes.subscriptions;
  }

  subscribe(options: SubscriptionOptions): Subscribed {
    const present = this.#table.active(options.filter, options.share);
    const existed = present !== undefined;
    const refused = this.#whyNot(options, present);
    if (refused !== null) return { existed, refused };
    if (options.share !== "") this.#share(options, present);
    else if (present === undefined) this.#add(options, 0);
    else this.#replace(present, options);
    if (this.#asksForPass(options, existed) && this.#mayAsk) this.#asking.set(options.filter, options);
    return { existed, refused: null };
  }

  unsubscribe(filter: string, share: string): boolean {
    const present = this.#table.active(filter, share);
    if (present === undefined) return false;
    if (share !== "") {
      this.#state.shares.leave(this.#session, filter, share);
      this.#table.delete(present);
      this.#isChanged = true;
      this.#noteHistory("changedThrough");
    } else this.#end(present);
    return true;
  }

  /**
   * Restricts the subscription `present` to the topics that the client may read after a permission change.
   *
   * The change normally applies only to new messages, and a copy of the old subscription is kept for earlier
   * ones. A retransmission must keep its packet identifier, which can depend on how many earlier messages
   * match. If the session has no room for the copy, the subscription is edited in place, and can only lose
   * topics.
   */
  narrow(present: StoredSubscription, permissions: Permissions): void {
    const options = permissions.narrow({ ...present.terms, filter: present.filter });
    this.#isChanged = true;
    if (this.#hasPlace && this.#takeNarrowed(options)) this.#replace(present, options);
    else {
      const { except } = present;
      const within = present.within?.filter((part) => permissions.mayReadAll([part], except)) ?? [];
      const terms = termsOf({ ...options, within, except }, 0);
      this.#restricted.set(present, new StoredSubscription(present.filter, terms, present.since));
      this.#noteHistory("changedThrough");
    }
  }

  /**
   * Below cluster version 12, suspends a session's shared subscription when the client loses permission to read
   * it. Resumes it when the permission returns. The subscription is not deleted, because a client that resumes
   * its session does not send SUBSCRIBE again and would never get it back.
   */
  toggleShare(present: StoredSubscription): void {
    const { filter, share, terms } = present;
    this.#isChanged = true;
    if (present.within === undefined) {
      this.#state.shares.leave(this.#session, filter, share);
      this.#table.setTerms(present, termsOf({ ...terms, within: [] }, 0));
    } else this.#share({ ...terms, filter, within: undefined }, present);
  }

  finish(): void {
    const { sessions } = this.#state;
    const session = this.#session;
    const { live } = session;
    if (this.#asking.size > 0) this.#addPass();
    if (!this.#isChanged) return;
    const isFirst = this.#sizeBefore === 0 && live.received.length === 0;
    if (isFirst && session.isPersistent) {
      // Mark all messages published so far as delivered to this session. It had no subscriptions until now,
      // so none of them is meant for it.
      live.take({ through: this.#head, received: [], done: [] });
      sessions.touch(session, CHANGED_PROGRESS);
    }
    const table = this.#table;
    if (this.#restricted.size > 0) table.replace(this.#restricted);
    table.forgetThrough(live.through);
    sessions.countSubscriptions(table.activeCount - this.#stoodBefore);
    sessions.setSubscriptions(session, table, this.#sizeBefore);
  }

  #whyNot(options: SubscriptionOptions, present: StoredSubscription | undefined): ErrorCode | null {
    const { filter, share } = options;
    const { clusterVersion, shares } = this.#state;
    const isDenied =
      share !== "" && clusterVersion >= STORED_GROUPS_SINCE
        ? !shares.mayJoin(this.#session, options, present !== undefined)
        : isSubscriptionDenied(options);
    if (isDenied) return "not_authorized";
    if (!this.#takeNarrowed(options)) return "too_many_subscriptions";
    if (!isTopicFilter(filter) || (share !== "" && !isShareName(share))) return "invalid_filter";
    if (share === "" && !this.#session.isPersistent) return "invalid_request";
    // Tests whether the client is repeating a subscription whose retained messages are already on their way.
    // Such a repeat starts no new delivery, so it is exempt from the limit on unfinished deliveries that is
    // checked next.
    const isServed = (): boolean => present !== undefined && this.#isWaitingFor(filter);
    if (!this.#mayAsk && this.#asksForPass(options, present !== undefined) && !isServed())
      return "too_many_subscriptions";
    if (present === undefined) return this.#isFull() ? "too_many_subscriptions" : null;
    const grows = share === "" && !areSameTerms(present, options);
    return grows && !this.#hasPlace ? "too_many_subscriptions" : null;
  }

  /**
   * Whether the session may request retained messages for one more subscription. There is a limit on how many
   * of its subscriptions may be waiting for their retained messages at once.
   */
  get #mayAsk(): boolean {
    return this.#waiting + this.#asking.size < this.#max;
  }

  #isWaitingFor(filter: string): boolean {
    this.#waitingFor ??= new Set(
      this.#session.passes.flatMap(({ subscriptions }) => subscriptions.map((one) => one.filter)),
    );
    return this.#waitingFor.has(filter);
  }

  /**
   * Counts the size of `options.within` against the session's limit, and returns false if it does not fit.
   * `within` lists the parts of the subscribed filter that the client may read, such as `a/#` for a
   * subscription to `#`.
   */
  #takeNarrowed(options: SubscriptionOptions): boolean {
    const bytes = narrowedBytes([options]);
    if (bytes > 0 && this.#narrowedBytes + bytes > limits.narrowedBytesMax) return false;
    this.#narrowedBytes += bytes;
    return true;
  }

  get #hasPlace(): boolean {
    return this.#table.size - this.#table.endedAtQos0 < this.#recordsMax;
  }

  #isFull(): boolean {
    const { sessions, subscriptionsMax } = this.#state;
    const all = sessions.subscriptions + this.#table.activeCount - this.#stoodBefore;
    return this.#table.activeCount >= this.#max || !this.#hasPlace || all >= subscriptionsMax;
  }

  #add(options: SubscriptionOptions, source: number): void {
    if (this.#table.size >= this.#recordsMax) this.#dropOldestEnded();
    this.#table.add(new StoredSubscription(options.filter, termsOf(options, source), this.#head));
    this.#isChanged = true;
  }

  /**
   * Replaces a subscription's options. Messages published earlier are still delivered with the old options.
   */
  #replace(present: StoredSubscription, options: SubscriptionOptions): void {
    this.#isChanged = true;
    if (areSameTerms(present, options)) {
      this.#table.setTerms(present, termsOf(options, 0));
      return;
    }
    this.#end(present);
    this.#add(options, 0);
  }

  #end(present: StoredSubscription): void {
    this.#isChanged = true;
    this.#noteHistory("changedThrough");
    if (present.since >= this.#head) this.#table.delete(present);
    else {
      this.#table.end(present, this.#head);
      if (present.qos === 0) this.#droppable = null;
    }
  }

  /**
   * Frees space in the session by dropping the oldest QoS 0 subscription that the client has already removed
   * or replaced. It was kept only to deliver earlier messages.
   */
  #dropOldestEnded(): void {
    this.#droppable ??= this.#table.droppable();
    const { value: oldest } = this.#droppable.next();
    if (oldest !== undefined) this.#table.delete(oldest);
  }

  #share(options: SubscriptionOptions, present: StoredSubscription | undefined): void {
    const source = this.#state.shares.join(this.#session, options);
    if (present === undefined) this.#add(options, source);
    else this.#table.setTerms(present, termsOf(options, source));
    this.#isChanged = true;
  }

  #asksForPass(options: SubscriptionOptions, existed: boolean): boolean {
    const { filter, share, retainHandling } = options;
    if (!this.#session.isPersistent || share !== "") return false;
    if (this.#pastAfter !== undefined) {
      // Do not replay history for an existing subscription. Client libraries resubscribe after each
      // reconnect, and the session has already received these messages.
      if (existed) return false;
      if (this.#pastAfter < this.#head) return true;
    }
    if (retainHandling === 2 || (retainHandling === 1 && existed)) return false;
    const { retained, topics, timeMs } = this.#state;
    if (isWildcard(filter)) return retained.count > 0;
    const topic = topics.byName(filter);
    return topic !== undefined && retained.has(topic.id, timeMs);
  }

  #addPass(): void {
    const pass = new PassProgress(
      this.#state.takeSource(),
      this.#head,
      [...this.#asking.values()],
      this.#pastAfter,
    );
    this.#state.passes.begin(this.#session, pass);
    this.#noteHistory(this.#pastAfter === undefined ? "retainedThrough" : "replayedThrough");
  }

  /** Records that the session's remaining subscriptions no longer tell which earlier messages it was sent. */
  #noteHistory(field: "changedThrough" | "retainedThrough" | "replayedThrough"): void {
    if (this.#state.clusterVersion < DROPS_SINCE || !this.#session.isPersistent) return;
    this.#session[field] = this.#head;
    this.#state.sessions.touch(this.#session, CHANGED_PROGRESS);
  }
}
