/** The edges' view of this node (src/broker.ts), put together from the machine, the store, the topic brokers and the proposer. */

import type { Scheduler } from "../../common/scheduler.js";
import type { Login } from "../base/access/model.js";
import type { AccessRules } from "../base/access/rules.js";
import { assertInvariant, JangadaError, PAUSED } from "../base/errors.js";
import { limits } from "../base/limits/limits.js";
import type { StallSensor } from "../base/runtime/stall-sensor.js";
import { clientTopicOf } from "../base/topic-names/topic-name.js";
import type {
  AccessListener,
  Broker,
  ListedTopic,
  Management,
  NodeFigures,
  NodeStatus,
  Readiness,
  RetainedPage,
  RetainedQuery,
  RetentionControl,
  SessionListener,
  TopicView,
} from "../broker.js";
import type { AlarmsView } from "../state-machine/alarms/alarms.js";
import { REVOCATIONS_SINCE } from "../state-machine/behaviour.js";
import {
  type Command,
  DELAY_CORRECTION_MS_MAX,
  type DelayCommand,
  type OpenSessionCommand,
} from "../state-machine/command.js";
import type { DelayedView } from "../state-machine/delays/delay-view.js";
import type { StoredMessage, TopicRef } from "../state-machine/effects.js";
import { PUBLISH, rulesOf } from "../state-machine/features.js";
import type { Machine } from "../state-machine/machine.js";
import type { Needs } from "../state-machine/needs.js";
import type { Session } from "../state-machine/sessions/session-view.js";
import type { CalendarView } from "../state-machine/stream/calendar.js";
import type { Topic } from "../state-machine/topics/topics.js";
import type { MessageStore, ReadPage, ReadQuery, TopicStats } from "../store/message-store.js";
import type { FilterSet } from "../topics/filter-set.js";
import type { TopicBrokers } from "../topics/registry.js";
import type { SubscribeRequest, Subscription } from "../topics/subscriber.js";
import type { SessionEvents } from "./client-events.js";
import type { DiskShares } from "./disk-shares.js";
import type { EventIds } from "./event-id.js";
import type { MemoryWatch } from "./memory-watch.js";
import type { NodeLiveness } from "./node-liveness.js";
import { PoolWatch } from "./pool-watch.js";
import type { Replica } from "./replica.js";
import { retainedPage } from "./retained-page.js";
import type { Done, Submitter } from "./submitter.js";
import { unexpiredPage } from "./unexpired-page.js";

export interface LocalBrokerOptions {
  readonly replica: Pick<Replica, "machine" | "accessEvents">;
  readonly store: Pick<
    MessageStore,
    "lastPosition" | "read" | "readRecent" | "scan" | "startOfPast" | "stats" | "trimmedThrough"
  >;
  readonly brokers: Pick<TopicBrokers, "subscribe" | "selection">;
  readonly submitter: Pick<Submitter, "submit" | "saturated" | "onceDrained"> &
    Partial<Pick<Submitter, "isFloodedByOther">>;
  /** Without it nothing is refused for lack of memory. */
  readonly memory?: Pick<
    MemoryWatch,
    "admit" | "hasRoomFor" | "lackFor" | "takesClients" | "holdList" | "saturated" | "onceDrained"
  >;
  readonly diskShares?: Pick<DiskShares, "refusal">;
  readonly stalls?: Pick<StallSensor, "unreadMs">;
  readonly scheduler: Scheduler;
  readonly sessions: Pick<SessionEvents, "listen">;
  readonly liveness: Pick<NodeLiveness, "otherNode">;
  /** Throws while the stream has no identity yet; readiness keeps the edges away until then. */
  readonly eventIds: () => EventIds;
  /** See `DiskPressure.isPaused`. */
  readonly isPaused?: () => boolean;
  readonly readiness: () => Readiness;
  /** Only a member has it. */
  readonly retention?: (() => RetentionControl) | undefined;
  readonly status: () => NodeStatus;
  readonly nowMs: () => number;
  /** This node's wall clock; `nowMs` is the log's time. */
  readonly wallMs: () => number;
  readonly historyBytesMax: number;
  readonly topicsMax: number;
}

const STALLED =
  "this node has just stood still for so long that the request may be out of date, so it was not applied; send it again";

/** Sorting so many names takes a few milliseconds. */
const TOPICS_SORTED_PER_TURN = 5_000;

export class LocalBroker implements Broker, Management {
  readonly #options: LocalBrokerOptions;
  readonly #pools: PoolWatch;

  constructor(options: LocalBrokerOptions) {
    this.#options = options;
    this.#pools = new PoolWatch(() => options.replica.machine, options.topicsMax);
  }

  submit(command: Command, done: Done, login?: Login): void {
    const { machine } = this.#options.replica;
    const completed = withActor(
      machine,
      command.kind === "publish" ? command : this.#completed(command),
      login,
    );
    const needs = machine.needsOf(completed);
    // The machine checks again. This check keeps a refused flood out of the log.
    const refusal = machine.refusalOf(needs);
    if (this.#wouldExceedTopics(needs)) done({ kind: "failed", code: "too_many_topics" });
    else if (refusal !== null) done(refusal);
    // An older member could not read the entry.
    else if (!machine.supports(command, login)) done({ kind: "failed", code: "upgrade_pending" });
    else if (this.#mayBeGivenUp(command, login)) done({ kind: "failed", code: "not_ready", detail: STALLED });
    else {
      const user = login?.user ?? needs.user;
      const admitted = this.#admit(completed, needs, done, user);
      const charge = { user: machine.access.hasSeveralUsers ? user : null, causedBytes: needs.causedBytes };
      if (admitted !== null) this.#options.submitter.submit(completed, admitted, charge);
    }
  }

  get takesClients(): boolean {
    return this.#options.memory?.takesClients ?? true;
  }

  lackOfMemory(user: string, filters = 0): string | null {
    return this.#options.memory?.lackFor(user, filters) ?? null;
  }

  holdList(length: number): (() => void) | null {
    const { memory } = this.#options;
    return memory === undefined ? () => undefined : memory.holdList(length);
  }

  get saturated(): boolean {
    return this.#options.submitter.saturated || this.#options.memory?.saturated === true;
  }

  isFloodedByOther(user: string): boolean {
    return this.#options.submitter.isFloodedByOther?.(user) === true;
  }

  onceDrained(listener: () => void): void {
    const { memory, submitter } = this.#options;
    (memory?.saturated ? memory : submitter).onceDrained(listener);
  }

  topic(name: string): TopicView | undefined {
    const topic = this.#options.replica.machine.topicByName(name);
    return topic === undefined ? undefined : this.#view(topic);
  }

  knowsKey(topic: string, key: string): boolean {
    return this.#options.replica.machine.knowsKey(topic, key);
  }

  topics(prefix: string, after: string | null, limit: number): readonly TopicView[] {
    return this.#options.replica.machine.listTopics(prefix, after, limit).map((topic) => this.#view(topic));
  }

  async topicsInOrder(): Promise<readonly ListedTopic[]> {
    for (;;) {
      const topics = this.#options.replica.machine.topicsInOrder(TOPICS_SORTED_PER_TURN);
      if (topics !== null) return topics;
      await this.#options.scheduler.nextTurn();
    }
  }

  retained(filters: FilterSet | string, expiredToo = false): readonly StoredMessage[] {
    const { replica, nowMs } = this.#options;
    const { machine } = replica;
    // At the beginning of time nothing has expired.
    const atMs = expiredToo ? 0 : nowMs();
    const wanted =
      typeof filters === "string"
        ? filters
        : (filters.exactTopic ?? filters.filters.map(({ filter }) => filter));
    if (typeof wanted !== "string") return machine.retainedMatching(wanted, atMs);
    const only = machine.retained(wanted, atMs);
    return only === undefined ? [] : [only];
  }

  retainedPage(query: RetainedQuery): Promise<RetainedPage> {
    const { replica, historyBytesMax, nowMs } = this.#options;
    return retainedPage(replica, query, historyBytesMax, nowMs(), this.#options.scheduler);
  }

  history(
    topic: TopicRef,
    after: number,
    limit: number,
    through = this.head,
    hasExpired = false,
  ): Promise<ReadPage> {
    const query = { topics: { ids: [topic.id] }, after, through, messagesMax: limit };
    return this.#page([topic.name], query, hasExpired);
  }

  async scan(...asked: Parameters<Broker["scan"]>): ReturnType<Broker["scan"]> {
    const { store, isPaused } = this.#options;
    return isPaused?.() ? [] : (store.scan?.(...asked) ?? []);
  }

  messages(filters: FilterSet, after: number, limit: number, through: number): Promise<ReadPage> {
    const topics = this.#options.brokers.selection(filters);
    const names = filters.filters.map(({ filter }) => filter);
    return this.#page(names, { topics, after, through, messagesMax: limit });
  }

  async startOfPast(filters: FilterSet, past: Parameters<Broker["startOfPast"]>[1]): Promise<number> {
    const { store, brokers, nowMs, isPaused } = this.#options;
    if (isPaused?.()) throw new JangadaError("not_ready", PAUSED);
    return store.startOfPast({ nowMs: nowMs(), ...past, topics: brokers.selection(filters) });
  }

  async #page(
    filters: readonly string[],
    query: Omit<ReadQuery, "bytesMax">,
    hasExpired = false,
  ): Promise<ReadPage> {
    const { store, historyBytesMax, nowMs, isPaused } = this.#options;
    if (isPaused?.()) throw new JangadaError("not_ready", PAUSED);
    const page = await unexpiredPage(
      store,
      { ...query, bytesMax: historyBytesMax },
      hasExpired ? () => 0 : nowMs,
    );
    // Includes messages from before a topic ended and was created again.
    const trimmedThrough = Math.max(page.trimmedThrough, this.#endedThrough(filters, query.after));
    return { ...page, trimmedThrough };
  }

  async matchAt(filters: FilterSet, position: number): Promise<StoredMessage | undefined> {
    const { store, brokers, historyBytesMax: bytesMax, isPaused } = this.#options;
    if (isPaused?.()) throw new JangadaError("not_ready", PAUSED);
    if (position === 0) return undefined;
    const topics = brokers.selection(filters);
    const query = { topics, after: position - 1, through: position, messagesMax: 1, bytesMax };
    return (store.readRecent(query) ?? (await store.read(query))).messages[0];
  }

  get head(): number {
    return this.#options.store.lastPosition;
  }

  eventId(position: number): string {
    return this.#options.eventIds().format(position);
  }

  positionOf(eventId: string): number {
    return this.#options.eventIds().parse(eventId, this.head);
  }

  subscribe(request: SubscribeRequest): Subscription {
    return this.#options.brokers.subscribe(request);
  }

  get behaviour(): number {
    return this.#options.replica.machine.behaviour;
  }

  get announcesClients(): boolean {
    return this.#options.replica.machine.presences.announcesClients;
  }

  get access(): AccessRules {
    return this.#options.replica.machine.access;
  }

  listenToAccess(listener: AccessListener): void {
    this.#options.replica.accessEvents.listen(listener);
  }

  session(number: number): Session | undefined {
    return this.#options.replica.machine.session(number);
  }

  sessionOf(clientId: string): Session | undefined {
    return this.#options.replica.machine.sessionOf(clientId);
  }

  sessionsAwayOf(user: string): number {
    return this.#options.replica.machine.sessionsAwayOf(user);
  }

  sessions(after: number, limit: number): readonly Session[] {
    return this.#options.replica.machine.sessions(after, limit);
  }

  delayed(topic: string | null): Iterable<DelayedView> {
    return this.#options.replica.machine.delayed(topic);
  }

  listenToSessions(listener: SessionListener): void {
    this.#options.sessions.listen(listener);
  }

  messageAt(topicId: number, position: number): StoredMessage | null | Promise<StoredMessage | null> {
    const query = {
      topics: { ids: [topicId] },
      after: position - 1,
      through: position,
      messagesMax: 1,
      bytesMax: 1,
    };
    const page = this.#options.store.readRecent(query);
    if (page !== null) return page.messages[0] ?? null;
    return this.#options.store.read(query).then(({ messages }) => messages[0] ?? null);
  }

  trimmedThrough(filters: FilterSet, after: number, through?: number): number {
    const { store, brokers } = this.#options;
    const names = filters.filters.map(({ filter }) => filter);
    return Math.max(
      this.#endedThrough(names, after),
      store.trimmedThrough(brokers.selection(filters), after, through),
    );
  }

  otherNode(): string | null {
    return this.#options.liveness.otherNode();
  }

  readiness(): Readiness {
    return this.#options.readiness();
  }

  get alarms(): AlarmsView {
    return this.#options.replica.machine.alarms;
  }

  retention(): RetentionControl {
    const { retention } = this.#options;
    assertInvariant(retention !== undefined, "only a member is asked about retention");
    return retention();
  }

  status(): NodeStatus {
    return this.#options.status();
  }

  figures(): NodeFigures {
    const { machine } = this.#options.replica;
    return figuresOf(machine, (topicId) => this.#options.store.stats(topicId));
  }

  arrivalMs(): number {
    return this.nowMs() - Math.ceil(this.#options.stalls?.unreadMs() ?? 0);
  }

  nowMs(): number {
    return this.#options.nowMs();
  }

  get calendar(): CalendarView {
    return this.#options.replica.machine.calendar;
  }

  dateMs(): number {
    return this.nowMs() + this.calendar.offsetMs;
  }

  /** Returns the callback with which to submit the command, or `null` after refusing it through `done`. */
  #admit(command: Command, needs: Needs, done: Done, user: string): Done | null {
    const { memory, diskShares } = this.#options;
    const lack = diskShares?.refusal(command, needs, user) ?? null;
    if (lack !== null) {
      done(lack);
      return null;
    }
    const inMemory = memory === undefined ? done : memory.admit(command, done, user, needs);
    return inMemory && this.#pools.admit(command, inMemory, user, needs);
  }

  /** The limit is checked here, not in the machine: an operator may lower it, and a replay of the log must give the acknowledged results. */
  #wouldExceedTopics({ writes }: Needs): boolean {
    const { replica, topicsMax } = this.#options;
    const { machine } = replica;
    if (machine.topicCount + machine.expectedTopicCount + writes.length <= topicsMax) return false;
    const making = writes.filter(
      ({ topic, autoCreate }) => autoCreate && machine.topicByName(topic) === undefined,
    );
    const count = machine.topicCount + new Set(making.map(({ topic }) => topic)).size;
    // Nothing refuses a delayed publish its topic once it is due, so the names that are waited for count here.
    const awaited = Math.min(machine.delayedCounts().topics, machine.expectedTopicCount);
    return making.some(({ topic, delay }) =>
      delay === undefined ? count > topicsMax : count + awaited > topicsMax && !machine.isAwaited(topic),
    );
  }

  /** A client's request may have passed its deadline in a socket. */
  #mayBeGivenUp(command: Command, login: Login | undefined): boolean {
    if (
      command.kind === "publish"
        ? PUBLISH.outlivesStall?.(command)
        : rulesOf(command).outlivesStall?.(command)
    )
      return false;
    if (login === undefined && command.kind !== "open-session") return false;
    return (this.#options.stalls?.unreadMs() ?? 0) > limits.submitPatienceMs;
  }

  /** Adds what only this node knows. */
  #completed(command: Command): Command {
    if (command.kind !== "open-session")
      return rulesOf(command).withDelays?.(command, (delay) => this.#notEarly(delay)) ?? command;
    const seenMs = this.#options.replica.machine.timeMs;
    return this.#withRoom(command.arrivedMs === undefined ? command : { ...command, seenMs });
  }

  /** A client gets in even when there is no room to announce it. */
  #withRoom(command: OpenSessionCommand): Command {
    if (!this.announcesClients) return command;
    const { replica, memory, topicsMax } = this.#options;
    const user = command.login?.user ?? "";
    const making: Command = {
      kind: "create-topic",
      topic: clientTopicOf(command.clientId),
      retention: {},
      ifMissing: true,
    };
    const hasRoom =
      replica.machine.topicCount < topicsMax &&
      memory?.hasRoomFor(user) !== false &&
      this.#pools.hasRoom(making, user);
    return hasRoom ? command : { ...command, withoutTopic: true };
  }

  /**
   * This node learns the log's time through commits, so it may be a commit behind the node whose envelope will make the message
   * due. Counting the delay from the wall clock makes up for that. The last millisecond is for the rounding of both clocks.
   */
  #notEarly(command: DelayCommand): DelayCommand {
    if (command.delayMs === 0) return command;
    const { nowMs, wallMs } = this.#options;
    // Each clock is read once, so that a client's messages of equal delay keep their order.
    const logMs = nowMs();
    const startMs = Math.min(
      Math.max(logMs, wallMs() - this.calendar.offsetMs),
      logMs + DELAY_CORRECTION_MS_MAX,
    );
    return { ...command, atMs: Math.max(command.atMs, startMs + command.delayMs + 1) };
  }

  /** The highest position above `after` that retention took of topics that ended; 0 for none. */
  #endedThrough(filters: readonly string[], after: number): number {
    const through = this.#options.replica.machine.pastThrough(filters);
    return through > after ? through : 0;
  }

  #view(topic: Topic): TopicView {
    const { messages, bytes } = this.#options.store.stats(topic.id);
    const { id, name, createdAtMs, retention, nextOffset, newestPosition } = topic;
    return { id, name, createdAtMs, retention, messages, bytes, nextOffset, newestPosition };
  }
}

export function withActor(machine: Machine, command: Command, login: Login | undefined): Command {
  if (login === undefined || machine.behaviour < REVOCATIONS_SINCE) return command;
  const { revision } = machine.access;
  if (command.kind !== "publish") return { ...command, actor: { revision, login } };
  // A spread that adds a field takes microseconds, as long as the rest of a publish.
  const { kind, topic, messages, autoCreate, idempotency, publisher, epoch, receipt } = command;
  // A session has its user's login, which may be kilobytes of groups. A visitor's session may pass to a user.
  const actor = { revision, login: publisher !== 0 && login.user !== "" ? null : login };
  return { kind, topic, messages, autoCreate, idempotency, publisher, epoch, receipt, actor };
}

export function figuresOf(
  machine: Machine,
  statsOf: (topicId: number) => Pick<TopicStats, "messages" | "bytes">,
): NodeFigures {
  const { sessions, connected, subscriptions } = machine.sessionCounts();
  let storedMessages = 0;
  let storedBytes = 0;
  for (const { id } of machine.allTopics()) {
    const { messages, bytes } = statsOf(id);
    storedMessages += messages;
    storedBytes += bytes;
  }
  return {
    sessionsOffline: sessions - connected,
    subscriptions,
    shares: machine.sharedCounts().shares,
    retainedMessages: machine.retainedCount,
    storedMessages,
    storedBytes,
  };
}
