/** The `Broker` of a node. It refuses what this node has no room for, completes the other commands, and hands them to the submitter. */

import type { Login } from "../base/access/model.js";
import { limits } from "../base/limits/limits.js";
import type { StallSensor } from "../base/runtime/stall-sensor.js";
import { clientTopicOf } from "../base/topic-names/topic-name.js";
import { REVOCATIONS_SINCE } from "../state-machine/behaviour.js";
import {
  type Command,
  DELAY_CORRECTION_MS_MAX,
  type DelayCommand,
  type OpenSessionCommand,
} from "../state-machine/command.js";
import { PUBLISH, rulesOf } from "../state-machine/features.js";
import type { Machine } from "../state-machine/machine.js";
import type { Needs } from "../state-machine/needs.js";
import type { TopicBrokers } from "../topics/registry.js";
import type { SubscribeRequest, Subscription } from "../topics/subscriber.js";
import type {
  AccessListener,
  Broker,
  NodeStatus,
  Readiness,
  SessionListener,
  StateQueries,
} from "./broker.js";
import type { SessionEvents } from "./client-events.js";
import type { DiskShares } from "./disk-shares.js";
import type { EventIds } from "./event-id.js";
import type { MemoryWatch } from "./memory-watch.js";
import { MessageReader, type MessageReaderOptions } from "./message-reader.js";
import type { NodeLiveness } from "./node-liveness.js";
import { PoolWatch } from "./pool-watch.js";
import type { Replica } from "./replica.js";
import type { Done, Submitter } from "./submitter.js";
import { TopicReader, type TopicReaderOptions } from "./topic-reader.js";

export interface LocalBrokerOptions extends MessageReaderOptions {
  readonly replica: Pick<Replica, "machine" | "accessEvents">;
  readonly store: MessageReaderOptions["store"] & TopicReaderOptions["store"];
  readonly brokers: Pick<TopicBrokers, "subscribe" | "selection">;
  readonly submitter: Pick<Submitter, "submit" | "saturated" | "onceDrained"> &
    Partial<Pick<Submitter, "isFloodedByOther">>;
  /** Without it nothing is refused for lack of memory. */
  readonly memory?: Pick<
    MemoryWatch,
    "admit" | "hasRoomFor" | "lackFor" | "takesClients" | "reserveList" | "saturated" | "onceDrained"
  >;
  readonly diskShares?: Pick<DiskShares, "refusal">;
  readonly stalls?: Pick<StallSensor, "unreadMs">;
  readonly sessions: Pick<SessionEvents, "listen">;
  readonly liveness: Pick<NodeLiveness, "otherNode">;
  /** Throws while the stream has no identity yet; readiness keeps clients away until then. */
  readonly eventIds: () => EventIds;
  readonly readiness: () => Readiness;
  readonly status: () => NodeStatus;
  /** This node's wall clock; `nowMs` is the log's time. */
  readonly wallMs: () => number;
  readonly topicsMax: number;
}

const STALLED =
  "this node has just stood still for so long that the request may be out of date, so it was not applied; send it again";

const UNLIMITED_MEMORY: Broker["memory"] = {
  takesClients: true,
  lackFor: () => null,
  reserveList: () => () => undefined,
};

export class LocalBroker implements Broker {
  readonly topics: TopicReader;
  readonly messages: MessageReader;
  readonly memory: Broker["memory"];
  readonly #options: LocalBrokerOptions;
  readonly #pools: PoolWatch;

  constructor(options: LocalBrokerOptions) {
    this.#options = options;
    this.topics = new TopicReader(options);
    this.messages = new MessageReader(options);
    this.memory = options.memory ?? UNLIMITED_MEMORY;
    this.#pools = new PoolWatch(() => options.replica.machine, options.topicsMax);
  }

  get state(): StateQueries {
    return this.#options.replica.machine;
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

  listenToAccess(listener: AccessListener): void {
    this.#options.replica.accessEvents.listen(listener);
  }

  listenToSessions(listener: SessionListener): void {
    this.#options.sessions.listen(listener);
  }

  otherNode(): string | null {
    return this.#options.liveness.otherNode();
  }

  readiness(): Readiness {
    return this.#options.readiness();
  }

  status(): NodeStatus {
    return this.#options.status();
  }

  arrivalMs(): number {
    return this.nowMs() - Math.ceil(this.#options.stalls?.unreadMs() ?? 0);
  }

  nowMs(): number {
    return this.#options.nowMs();
  }

  dateMs(): number {
    return this.nowMs() + this.state.calendar.offsetMs;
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
    if (machine.topics.size + machine.topics.expectedCount + writes.length <= topicsMax) return false;
    const making = writes.filter(
      ({ topic, autoCreate }) => autoCreate && machine.topics.byName(topic) === undefined,
    );
    const count = machine.topics.size + new Set(making.map(({ topic }) => topic)).size;
    // Nothing refuses a delayed publish its topic once it is due, so the names that are waited for count here.
    const awaited = Math.min(machine.delays.topics, machine.topics.expectedCount);
    return making.some(({ topic, delay }) =>
      delay === undefined
        ? count > topicsMax
        : count + awaited > topicsMax && !machine.delays.hasTopic(topic),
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
    if (!this.state.presences.announcesClients) return command;
    const { replica, memory, topicsMax } = this.#options;
    const user = command.login?.user ?? "";
    const making: Command = {
      kind: "create-topic",
      topic: clientTopicOf(command.clientId),
      retention: {},
      ifMissing: true,
    };
    const hasRoom =
      replica.machine.topics.size < topicsMax &&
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
      Math.max(logMs, wallMs() - this.state.calendar.offsetMs),
      logMs + DELAY_CORRECTION_MS_MAX,
    );
    return { ...command, atMs: Math.max(command.atMs, startMs + command.delayMs + 1) };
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
