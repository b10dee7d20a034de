/**
 * The broker interface (`NodeBroker`) that this node's MQTT and HTTP servers use. It fills in details of
 * their commands, such as due times, checks that there is capacity for them, and queues them to be proposed
 * to Raft.
 */

import type { Identity } from "../base/access/model.ts";
import { ERROR_CODES } from "../base/errors.ts";
import type { StallSensor } from "../base/runtime/stall-sensor.ts";
import { clientTopicOf } from "../base/topic-names/topic-name.ts";
import { REFUSED_LETTERS_SINCE } from "../state-machine/cluster-version.ts";
import {
  type Command,
  DELAY_CORRECTION_MS_MAX,
  type DelayCommand,
  type OpenSessionCommand,
} from "../state-machine/command.ts";
import { type Failed, nodeOfProcess } from "../state-machine/effects.ts";
import { rulesOf } from "../state-machine/features.ts";
import type { Machine } from "../state-machine/machine.ts";
import { isLasting } from "../state-machine/refusals/rules/keep-refused.ts";
import type { TopicBrokers } from "../topics/registry.ts";
import type { SubscribeRequest, Subscription } from "../topics/subscriber.ts";
import type { AdmissionControl } from "./admission/admission.ts";
import type { WhenInvalid } from "./admission/ledger.ts";
import type { Replica } from "./applying/replica.ts";
import type {
  AccessListener,
  NodeBroker,
  NodeStatus,
  Readiness,
  SessionListener,
  StateQueries,
} from "./broker.ts";
import type { SessionEvents } from "./client-events.ts";
import type { NodeLiveness } from "./maintenance/node-liveness.ts";
import type { EventIds } from "./reading/event-id.ts";
import { MessageReader, type MessageReaderOptions } from "./reading/message-reader.ts";
import { TopicReader, type TopicReaderOptions } from "./reading/topic-reader.ts";
import type { Done } from "./submitting/batch.ts";
import type { SchemaCheck } from "./submitting/schema-revision.ts";
import type { Submitter } from "./submitting/submitter.ts";

export interface LocalBrokerOptions extends MessageReaderOptions {
  readonly replica: Pick<Replica, "machine" | "accessEvents">;
  readonly store: MessageReaderOptions["store"] & TopicReaderOptions["store"];
  readonly brokers: Pick<TopicBrokers, "subscribe" | "selection" | "cachedSelection">;
  readonly submitter: Pick<Submitter, "submit"> & Pick<NodeBroker, "writes">;
  readonly admission: AdmissionControl;
  readonly schemas: SchemaCheck;
  readonly memory: NodeBroker["memory"];
  readonly stalls?: Pick<StallSensor, "unreadMs">;
  readonly sessions: Pick<SessionEvents, "listen">;
  readonly liveness: Pick<NodeLiveness, "otherNode"> & {
    /** Returns the members to which there is no connection. A crash shows here before it is in the log. */
    readonly unreachableMembers?: () => readonly string[];
  };
  /**
   * Returns the converter between message positions and the event ids that clients see. An id includes a tag
   * that identifies the cluster's message stream, so this must not be called before the tag exists. The
   * readiness check keeps clients out until then.
   */
  readonly eventIds: () => EventIds;
  readonly readiness: () => Readiness;
  readonly status: () => NodeStatus;
  /**
   * Returns the time on this node's own wall clock. `nowMs`, in contrast, reads the cluster's replicated
   * clock.
   */
  readonly wallMs: () => number;
}

export class LocalBroker implements NodeBroker {
  readonly topics: TopicReader;
  readonly messages: MessageReader;
  readonly memory: NodeBroker["memory"];
  readonly #options: LocalBrokerOptions;
  #beforeSubmit: ((next: Command) => void) | null = null;

  constructor(options: LocalBrokerOptions) {
    this.#options = options;
    this.topics = new TopicReader(options);
    this.messages = new MessageReader(options);
    this.memory = options.memory;
  }

  get state(): StateQueries {
    return this.#options.replica.machine;
  }

  submit(command: Command, done: Done, identity?: Identity, whenInvalid: WhenInvalid = "refuse"): void {
    const { replica, schemas } = this.#options;
    const { machine } = replica;
    const listener = this.#beforeSubmit;
    this.#beforeSubmit = null;
    listener?.(command);
    const completed = withActor(
      machine,
      command.kind === "publish" ? command : this.#completed(command),
      identity,
      whenInvalid === "dead-letter",
    );
    if (whenInvalid === "dead-letter" && wouldBeLost(machine, completed)) {
      this.#admitLetter(completed, { code: "topic_not_found" }, done, identity);
      return;
    }
    const needsCheck = machine.schemas.size > 0 && completed.violation === undefined;
    this.#admit(
      needsCheck ? schemas.checked(completed, whenInvalid) : completed,
      done,
      identity,
      whenInvalid,
    );
  }

  #admit(command: Command, done: Done, identity: Identity | undefined, whenInvalid: WhenInvalid): void {
    const { replica, admission, submitter } = this.#options;
    const reservation = admission.reserve(command, identity);
    if (reservation.kind !== "failed") {
      reservation.whenInvalid = whenInvalid;
      const admitted =
        whenInvalid === "refuse-at-once" ? withActor(replica.machine, command, identity, true) : command;
      submitter.submit(admitted, done, reservation);
    } else if (whenInvalid === "dead-letter" && command.violation === undefined && isLasting(reservation))
      this.#admitLetter(command, reservation, done, identity);
    else done(reservation);
  }

  #admitLetter(command: Command, refusal: Omit<Failed, "kind">, done: Done, identity?: Identity): void {
    const { code, detail = ERROR_CODES[code] } = refusal;
    const withCode: Done = (result) => done(result.kind === "dead-lettered" ? { ...result, code } : result);
    this.#admit(this.#options.schemas.refused(command, detail), withCode, identity, "dead-letter");
  }

  schemaFaultOf(command: Command, identity?: Identity): string | null {
    const { replica, schemas } = this.#options;
    if (replica.machine.schemas.size === 0) return null;
    return schemas.checked(withActor(replica.machine, command, identity), "refuse").violation?.reason ?? null;
  }

  beforeNextSubmit(listener: (next: Command) => void): void {
    this.#beforeSubmit = listener;
  }

  get writes(): NodeBroker["writes"] {
    return this.#options.submitter.writes;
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

  /**
   * Fills in the fields of `command` that depend on this node's clock or capacity, such as the due time of a
   * delayed message. Returns the completed command.
   */
  #completed(command: Command): Command {
    if (command.kind !== "open-session")
      return rulesOf(command).withDelays?.(command, (delay) => this.#notEarly(delay)) ?? command;
    const seenMs = this.#options.replica.machine.timeMs;
    const timed = command.arrivedMs === undefined ? command : { ...command, seenMs };
    if (!this.state.presences.announcesClients) return timed;
    return this.#withTopicIfCapacity(
      this.#isOwnerUnreachable(command.clientId) ? { ...timed, isOwnerUnreachable: true } : timed,
    );
  }

  /**
   * Returns whether the client's previous connection is on a member that cannot be reached. After a crash,
   * clients often reconnect before the leader has declared the member down.
   */
  #isOwnerUnreachable(clientId: string): boolean {
    const owner = this.state.sessions.byClientId(clientId)?.owner;
    if (!owner) return false;
    return this.#options.liveness.unreachableMembers?.().includes(nodeOfProcess(owner.node)) === true;
  }

  /**
   * Checks that there is capacity for a connecting client's status topic, on which the broker announces that
   * the client is online. If there is none, returns the command with `withoutTopic` set, so that the client
   * can still connect.
   */
  #withTopicIfCapacity(command: OpenSessionCommand): Command {
    const hasCapacity = this.#options.admission.allowsTopic(
      clientTopicOf(command.clientId),
      command.identity,
    );
    return hasCapacity ? command : { ...command, withoutTopic: true };
  }

  /**
   * Sets a delayed message's due time so that it is not published early.
   *
   * The delay is counted on the cluster's replicated clock, and this node's copy of that clock may lag. With
   * a lag of 20 ms, a delay of 1,000 ms would end after 980 ms. So the lag behind the wall clock is added, up
   * to `DELAY_CORRECTION_MS_MAX`, plus 1 ms for rounding.
   */
  #notEarly(command: DelayCommand): DelayCommand {
    if (command.delayMs === 0) return command;
    const { nowMs, wallMs } = this.#options;
    // Read each clock only once. A clock could tick between two reads and skew this message's due time, so
    // that two messages with the same delay would be published in the wrong order.
    const logMs = nowMs();
    const startMs = Math.min(
      Math.max(logMs, wallMs() - this.state.calendar.offsetMs),
      logMs + DELAY_CORRECTION_MS_MAX,
    );
    return { ...command, atMs: Math.max(command.atMs, startMs + command.delayMs + 1) };
  }
}

/** Adds to a command who sends it, and whether that sender cannot be told of a refusal. */
export function withActor(
  machine: Machine,
  command: Command,
  identity: Identity | undefined,
  isOneWay = false,
): Command {
  const cannotBeTold = (isOneWay && machine.clusterVersion >= REFUSED_LETTERS_SINCE) || undefined;
  if (identity === undefined) return cannotBeTold ? { ...command, cannotBeTold } : command;
  const { revision } = machine.access;
  if (command.kind !== "publish") return { ...command, actor: { revision, identity }, cannotBeTold };
  // Copy the fields explicitly: an object spread that adds a field takes microseconds, as long as the rest of
  // a publish.
  const { kind, topic, messages, autoCreate, idempotency, sessionNumber, epoch, receipt, violation } =
    command;
  // To save space, omit the publisher's identity if the state machine can look it up in the publisher's
  // session. An identity with many groups takes kilobytes. Never omit an anonymous identity: if a logged-in
  // user took over the session first, the lookup would attribute the publish to that user.
  const actor = { revision, identity: sessionNumber !== 0 && identity.user !== "" ? null : identity };
  return {
    kind,
    topic,
    messages,
    autoCreate,
    idempotency,
    sessionNumber,
    epoch,
    receipt,
    actor,
    violation,
    cannotBeTold,
  };
}

/**
 * Returns whether a write needs a topic that is missing, at a cluster version whose state machine makes no dead letter
 * for that. The node then has to refuse the write itself.
 */
function wouldBeLost({ clusterVersion, topics }: Machine, command: Command): boolean {
  if (clusterVersion >= REFUSED_LETTERS_SINCE || command.violation !== undefined) return false;
  const isWrite = command.kind === "publish" || (command.kind === "receive" && !command.isStateReport);
  return isWrite && !command.autoCreate && topics.byName(command.topic) === undefined;
}
