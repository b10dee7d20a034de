/**
 * Checks consumers (job queues) against the committed log. Each consumer has a model (consumer-model.ts), which this
 * class updates from the log. Every job that goes to a worker or a webhook endpoint is then compared with that model.
 */

import { limits } from "../../../src/base/limits/limits.ts";
import type { JobDelivery } from "../../../src/services/consumers/consumers.ts";
import {
  type AckCommand,
  type BuryCommand,
  type Command,
  type Envelope,
  type PutConsumerCommand,
  SEEK_LATEST,
  type TransactionCommand,
} from "../../../src/state-machine/command.ts";
import type { ConsumerState } from "../../../src/state-machine/consumers/consumer-state.ts";
import { type Applied, type CommandResult, type Lease, leaseOf } from "../../../src/state-machine/effects.ts";
import type { Machine } from "../../../src/state-machine/machine.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { readMessageProperties } from "../../../src/state-machine/message-properties.ts";
import type { AccessBook } from "../access/access-book.ts";
import {
  ALARMS,
  isDeadLetter,
  isFromBridge,
  isFromDeleted,
  isLetterOfGroup,
  isLetterOfRefusal,
} from "../checkers/ledger.ts";
import { ABANDONED_QUEUE } from "../retention/log-model.ts";
import type { TimeBook } from "../time/time-book.ts";
import type { World } from "../world/world.ts";
import { ConsumerModel, dateIn, type Grant, type Moment, type Work } from "./consumer-model.ts";

export class ConsumerBook implements Moment {
  readonly name = "a consumer";
  readonly world: World;
  readonly time: TimeBook;
  index = 0;
  timeMs = 0;
  version = 0;
  readonly deletedTopics = new Set<number>();
  readonly deletedNames = new Map<string, number>();
  /** All models by consumer number, including deleted consumers, because a lagging node may still deliver for them. */
  readonly #all = new Map<number, ConsumerModel>();
  readonly #live = new Map<number, ConsumerModel>();
  /** A state machine that has applied the whole log. Consumer numbers and webhook leases are read from it, since no command result has them. */
  readonly #machine: Machine;
  readonly #access: AccessBook;
  readonly #mayTrim: boolean;
  /** All messages through the end of the current batch, indexed by position - 1. */
  readonly #messages: StoredMessage[] = [];
  /** A lower bound for the stream's length at the current command. */
  #head = 0;
  /**
   * Messages up to this position may have been published before or after the current command, so the checks allow both.
   * Wills, delayed messages and dead letters cause this, because no command result shows their place in a batch.
   */
  #unsureThrough = 0;
  /** The current batch's dead letters that have not been matched with a command yet. */
  #letters: StoredMessage[] = [];
  /** The results that the webhook endpoint has returned, for each lease of a job. */
  readonly #heard = new WeakMap<Grant | Work, Set<string>>();

  constructor(world: World, time: TimeBook, machine: Machine, access: AccessBook, mayTrim: boolean) {
    this.world = world;
    this.time = time;
    this.#machine = machine;
    this.#access = access;
    this.#mayTrim = mayTrim;
  }

  /** Describes a job that is still outstanding, or is `null` if there is none. */
  get lacks(): string | null {
    for (const [number, model] of this.#live) {
      if (model.name === ABANDONED_QUEUE) continue;
      for (const work of model.unfinished.values()) {
        if (model.isBrokerInitiated(work) && this.mayRead(model, work.original.topic.name))
          return `the end of ${work.stored.position} at ${model.name}, which is ${work.state}`;
      }
      if (this.hasWork(number)) return `an empty table and backlog at ${model.name}`;
    }
    return null;
  }

  /**
   * How long the consumers wait to retry their failing endpoints, if log time may have jumped, and otherwise 0. The
   * delay grows with an outage's length in log time, so a jump can make it five minutes at once.
   */
  get retryAfterJumpMs(): number {
    if (this.time.isTrue) return 0;
    const dueMs = [...this.#live.keys()].map(
      (number) => (this.#machine.consumers.byNumber(number) as ConsumerState).probeAtMs,
    );
    return Math.min(Math.max(this.timeMs, ...dueMs) - this.timeMs, limits.outageMsMax);
  }

  /** The number of messages that consumers have yet to finish or skip. It cannot grow after publishes and changes have stopped. */
  get unfinished(): number {
    return [...this.#live.values()].reduce((sum, { unfinished }) => sum + unfinished.size, 0);
  }

  /** Returns whether the consumer has work according to the product's own state. */
  hasWork(number: number): boolean {
    const consumer = this.#machine.consumers.byNumber(number);
    if (consumer === undefined || consumer.isUnauthorized) return false;
    const hasBookmark = [...consumer.bookmarks.values()].some(({ isWithheld }) => !isWithheld);
    const hasJob = consumer.size > redrivenBehindWithheld(consumer as ConsumerState);
    return hasJob || hasBookmark || consumer.backlog !== null || consumer.redrive !== null;
  }

  /** Checks a committed batch. `AccessBook` must have applied it first. */
  applied(envelope: Envelope, { results, effects }: Applied, index: number): void {
    this.index = index;
    this.timeMs = Math.max(this.timeMs, envelope.timeMs);
    for (const effect of effects) {
      if (effect.kind === "topic-deleted") {
        this.deletedTopics.add(effect.topic.id);
        this.deletedNames.set(effect.topic.name, this.#messages.length);
      } else if (effect.kind === "append") this.#messages.push(...effect.messages);
    }
    this.#letters = this.#messages
      .slice(this.#head)
      .filter((it) => isDeadLetter(it) && !isLetterOfGroup(it) && !isLetterOfRefusal(it));
    for (const model of this.#live.values()) model.expire();
    const origin = `${envelope.origin}/${envelope.incarnation}`;
    for (const [at, command] of envelope.commands.entries()) {
      const result = results[at]!;
      if (command.kind === "transaction") this.#fenced(command, result, origin);
      if (result.kind === "failed") continue;
      if (command.kind === "put-consumer" || command.kind === "change-access")
        this.#unsure(results.slice(at));
      this.#command(command, result, origin);
    }
    this.#advanceTo(this.#messages.length);
    for (const effect of effects) {
      if (effect.kind !== "topic-deleted") continue;
      for (const model of this.#live.values()) model.forgetTopic(effect.topic.id);
    }
    for (const effect of effects) if (effect.kind === "leased") this.#leased(effect.consumer, effect.leases);
    for (const [number, model] of this.#live) this.#compare(number, model);
    const [extra] = this.#letters;
    this.world.check(extra === undefined, () => `the dead letter at ${extra?.position} is one too many`);
  }

  /** Records a leader change, which appears in the log as an entry without a batch. */
  leaderChanged(): void {
    for (const model of this.#live.values()) model.leaderChanged();
  }

  /** Checks a delivery to a pulling worker. `user` is the authenticated user, or "". */
  pulled(consumer: number, delivery: JobDelivery, user: string): void {
    const model = this.#all.get(consumer)!;
    const [job, lease] = delivery.receipt.split(".").slice(2).map(Number);
    const grant = model.grants.findLast((it) => it.number === job && it.lease === lease);
    this.#delivered(model, grant, delivery);
    if (grant === undefined) return;
    this.world.check(!this.#heard.has(grant), () => `two workers get the receipt ${delivery.receipt}`);
    this.#heard.set(grant, new Set());
    this.#checkRight(model.settings.user, grant, grant.version);
    this.#checkRight(user, grant, grant.version, model.settings.workers?.includes(user));
  }

  /**
   * Checks a job that a node pushes to the webhook endpoint. `index` is the last log entry that the node has applied,
   * and `version` is the version of its access rules. Returns a set to which the caller adds the endpoint's responses.
   * Repeated pushes under the same lease get the same set.
   */
  pushed(consumer: number, push: Omit<JobDelivery, "receipt">, index: number, version: number): Set<string> {
    const model = this.#all.get(consumer)!;
    const grant = grantAt(model, push.message.position, index);
    this.#delivered(model, grant, push);
    if (grant === undefined) return new Set();
    this.#checkRight(model.settings.user, grant, version);
    return this.#heardUnder(grant);
  }

  /** Like `pushed`, but for a message that a bridge sends. Results are kept per job, because a response can arrive after the lease ends. */
  bridged(consumer: number, position: number, index: number): Set<string> {
    const grant = grantAt(this.#all.get(consumer)!, position, index);
    this.world.check(grant !== undefined, () => `the bridge sends ${position} without a lease`);
    return grant === undefined ? new Set() : this.#heardUnder(grant.work);
  }

  isUnfinished(consumer: number, position: number): boolean {
    return this.#all.get(consumer)!.unfinished.has(position);
  }

  #heardUnder(key: Grant | Work): Set<string> {
    if (!this.#heard.has(key)) this.#heard.set(key, new Set());
    return this.#heard.get(key)!;
  }

  #delivered(model: ConsumerModel, grant: Grant | undefined, delivery: Omit<JobDelivery, "receipt">): void {
    const { message, attempt, id } = delivery;
    const what = `consumer ${model.name} delivers ${message.position}`;
    if (grant?.position !== message.position || grant.attempt !== attempt) {
      this.world.fail(`${what} without a lease`);
      return;
    }
    const { original } = grant.work;
    // A worker may receive a dead letter whose payload was erased. A command that retries dead letters must skip such a letter.
    const isErased = grant.work.stored === original && this.#isErased(message, grant.work);
    const isSame =
      (isErased ||
        (hasBodyOf(message, original) && Buffer.compare(message.properties, original.properties) === 0)) &&
      message.topic.name === original.topic.name &&
      message.offset === original.offset &&
      grant.work.timesMs.has(message.timestampMs) &&
      namesPosition(id, original);
    this.world.check(isSame, () => `${what} otherwise than it was published at ${original.position}`);
  }

  #isErased({ payload }: StoredMessage, { stored }: Work): boolean {
    return payload.length === 0 && isFromDeleted(stored, this.deletedNames);
  }

  /** A named worker needs no grant, so only a block or a deny rule keeps a job from it. */
  #checkRight(user: string, { work, position }: Grant, since: number, isNamed = false): void {
    const topic = work.original.topic.name;
    let hasRight = user === "";
    for (let version = since; !hasRight && version <= this.version; version += 1)
      hasRight = isNamed
        ? !this.#access.barsAt(version, user, topic)
        : this.#access.permitsAt(version, user, "read", topic);
    this.world.check(hasRight, () => `${user} consumes ${position} of ${topic} without the right`);
  }

  #command(command: Command, result: CommandResult, origin: string): void {
    if (result.kind === "published") this.#advanceTo(result.firstPosition + result.count - 1);
    if (command.kind === "put-consumer") this.#put(command);
    if (command.kind === "change-access") {
      this.version += 1;
      for (const model of this.#live.values()) this.#narrow(model);
    }
    if (command.kind === "delete-topic")
      for (const model of this.#live.values())
        if (command.topic === `$dead/${model.name}`) model.discardLetters();
    if (!("consumer" in command)) return;
    const model = this.#live.get(command.consumer)!;
    if (command.kind === "delete-consumer") this.#live.delete(command.consumer);
    else if (command.kind === "claim-push") model.claim(origin);
    else if (command.kind === "report-push") model.isPaused ||= command.endpoint === "gone";
    else if (command.kind === "bury") this.#bury(model, command);
    else if (command.kind === "fill") this.world.counts.fills += 1;
    else if (command.kind === "fill-lanes") this.world.counts["fills of lanes"] += 1;
    else if (result.kind === "leased") this.#leased(command.consumer, result.leases);
    else if (command.kind === "ack" && result.kind === "acked")
      this.#ack(model, command, result.stale, origin);
  }

  #fenced({ conditions, done }: TransactionCommand, result: CommandResult, origin: string): void {
    const isHeld = [...conditions, ...done].every((it) => {
      if ("topic" in it) return true;
      const model = this.#live.get(it.consumer);
      const ack = { ...it, outcome: "extend", afterMs: null, reason: "" } as const;
      return model?.isPushed === false && model.workOf(ack, origin) !== null;
    });
    if (!isHeld) this.world.counts["fenced workers"] += 1;
    this.world.check(
      isHeld !== (result.kind === "failed" && result.code === "lease_lost"),
      () => `a worker ${isHeld ? "is refused although it holds" : "publishes without holding"} its job`,
    );
  }

  #unsure(later: readonly CommandResult[]): void {
    const next = later.find((result) => result.kind === "published" && !result.replayed);
    this.#unsureThrough = next?.kind === "published" ? next.firstPosition - 1 : this.#messages.length;
  }

  #put({ name, revision, settings, seek, isPaused, redrives }: PutConsumerCommand): void {
    if (revision === 0) {
      const { number } = this.#machine.consumers.byName(name)!;
      const made = new ConsumerModel(this, name, settings);
      for (const index of [this.#all, this.#live]) index.set(number, made);
    }
    const model = [...this.#live.values()].find((it) => it.name === name)!;
    const unread = this.#messages.slice(0, this.#head).filter(({ topic }) => !model.matches(topic.name));
    const uncovered = this.#raisedAlarms().filter(
      ({ topic }) => revision === 0 || !model.sendsAlarm(topic.name),
    );
    model.configure(settings);
    if (seek !== null || revision === 0) {
      model.seek();
      // Add the earlier messages as jobs. They are optional in runs where retention may already have removed them.
      for (const message of this.#messages.slice(seek ?? SEEK_LATEST, this.#head))
        this.#offer(model, message, this.#mayTrim);
    } else {
      // New filters may match older messages in the backlog. The consumer may deliver or skip such messages.
      for (const message of unread) if (!model.knows(message.position)) this.#offer(model, message, true);
    }
    for (const alarm of uncovered) if (model.sendsAlarm(alarm.topic.name)) model.addRaised(alarm);
    if (isPaused !== null) model.isPaused = isPaused;
    if (redrives) model.redrive();
    this.#narrow(model);
  }

  /** Returns the messages of the raised alarms. An alarm is raised if its topic's last message is retained. */
  #raisedAlarms(): StoredMessage[] {
    const alarms = this.#messages.slice(0, this.#head).filter(({ topic }) => topic.name.startsWith(ALARMS));
    const lastOfTopic = new Map(alarms.map((message) => [message.topic.id, message]));
    return [...lastOfTopic.values()].filter(({ retain }) => retain);
  }

  #advanceTo(head: number): void {
    for (; this.#head < head; this.#head += 1) {
      const message = this.#messages[this.#head]!;
      for (const model of this.#live.values()) this.#offer(model, message, this.#head < this.#unsureThrough);
    }
  }

  #offer(model: ConsumerModel, message: StoredMessage, isOptional: boolean): void {
    const { name } = message.topic;
    // A run has only one bridge, so sending out a message that came in through the bridge would be an echo.
    if (isFromBridge(message) && model.isBridge) return;
    // Keep a message that may have been published before the filters changed in this batch, because the old filters may have matched it.
    if (isDeadLetter(message) || !(model.matches(name) || message.position <= this.#unsureThrough)) return;
    model.add(message, message, isOptional || !this.#keeps(model, name));
  }

  /** Marks as optional the jobs that the consumer's filters or permissions no longer cover. */
  #narrow(model: ConsumerModel): void {
    for (const work of model.unfinished.values()) {
      const { name } = work.original.topic;
      // A redriven job does not wait for a permission, but becomes a dead letter again.
      work.isOptional ||=
        !this.#keeps(model, name) || (work.stored !== work.original && !this.mayRead(model, name));
    }
  }

  /** Returns whether the consumer must keep this topic's messages. Retention may remove those that it may not read. */
  #keeps(model: ConsumerModel, topic: string): boolean {
    return model.matches(topic) && (!this.#mayTrim || this.mayRead(model, topic));
  }

  mayRead({ settings: { user } }: ConsumerModel, topic: string): boolean {
    return user === "" || this.#access.permitsAt(this.version, user, "read", topic);
  }

  #leased(consumer: number, leases: readonly Lease[]): void {
    for (const lease of leases) {
      this.#advanceTo(lease.position);
      this.#live.get(consumer)!.leased(lease, leases.length > 1);
    }
  }

  #ack(model: ConsumerModel, { acks, consumer }: AckCommand, stale: readonly number[], origin: string): void {
    const { world } = this;
    for (const [at, ack] of acks.entries()) {
      if (model.withdraws(ack, origin)) {
        world.check(!stale.includes(at), () => `consumer ${model.name} takes a good receipt for stale`);
        continue;
      }
      const work = model.workOf(ack, origin);
      world.check(
        stale.includes(at) === (work === null),
        () =>
          `consumer ${model.name} takes a ${work === null ? "stale receipt for good" : "good receipt for stale"}`,
      );
      if (work === null) world.counts["stale receipts"] += 1;
      if (work === null) continue;
      // A pushed job may finish only after the endpoint has responded. A job that a worker pulled before pushing was turned on is exempt.
      const isPush = model.isPushed && work.state === "leased";
      const needed = { done: "done", unconfirmed: "done", retry: "failed", failed: "refused", dead: "dead" }[
        ack.outcome as string
      ];
      // A redriven dead letter that cannot be delivered becomes a dead letter again without a push.
      const isReturned =
        ack.outcome === "dead" && work.stored !== work.original && ack.reason.startsWith("not redriven");
      world.check(
        !isPush ||
          isReturned ||
          needed === undefined ||
          this.#heardUnder(model.isBridge ? work : work.grant!).has(needed),
        () =>
          `consumer ${model.name} counts ${work.stored.position} as ${needed}, which its endpoint never said`,
      );
      model.answered(work, ack, this.#machine.consumers.byNumber(consumer)?.job(ack.job)?.state === "dying");
    }
  }

  #bury(model: ConsumerModel, command: BuryCommand): void {
    const work = model.dying(command.job);
    if (work === null) return;
    if (command.letter === null) {
      model.drop(work, "no dead letter");
      return;
    }
    const letter = this.#letters.shift();
    const isRight =
      letter?.topic.name === `$dead/${model.name}` && isLetterOf(letter, work, this.#isErased(letter, work));
    this.world.check(
      isRight,
      () => `consumer ${model.name} has no true dead letter of ${work.stored.position}`,
    );
    if (letter === undefined) return;
    this.world.counts["dead letters"] += 1;
    this.#advanceTo(letter.position);
    model.buried(work, letter);
  }

  /** Compares the product's consumer with its model at the end of a batch. */
  #compare(number: number, model: ConsumerModel): void {
    const consumer = this.#machine.consumers.byNumber(number)!;
    const open = model.isPushed ? [...consumer.open] : [];
    this.#leased(number, open.filter((job) => !model.isGranted(job)).map(leaseOf));
    model.noteDates();
    const withheld = [...consumer.open].filter((job) => job.isWithheld || consumer.isUnauthorized);
    model.noteWithheld(new Set(withheld.map(({ number }) => number)));
    const isAsked =
      model.owner !== null ||
      (consumer as ConsumerState).pulls.some(
        ({ untilMs, denied }) => untilMs > this.timeMs && denied.length === 0,
      );
    // A job that is ready must be offered to a waiting worker, unless the leader has yet to read that job from the store.
    const isRead = consumer.wanted + consumer.hungry.size === 0;
    const ready = isAsked && isRead && !consumer.isUnauthorized ? model.ready() : undefined;
    this.world.check(
      ready === undefined,
      () => `consumer ${model.name} keeps ${ready?.stored.position} from a taker that waits`,
    );
    const { done } = consumer.counts;
    this.world.check(
      done === model.done,
      () => `consumer ${model.name} counts ${done} done of ${model.done}`,
    );
  }
}

/** Counts the redriven jobs that wait for their turn in an ordered topic, whose first job waits for a permission. */
function redrivenBehindWithheld({ table }: ConsumerState): number {
  if (table.redrivenCount === 0) return 0;
  return [...table.all()].filter(
    ({ isRedriven, isWithheld, state, lane }) =>
      isRedriven &&
      !isWithheld &&
      (state === "waiting" || state === "held") &&
      table.laneSize(lane) > 0 &&
      table.firstOf(lane)!.isWithheld,
  ).length;
}

function grantAt({ grants }: ConsumerModel, position: number, index: number): Grant | undefined {
  return grants.findLast((it) => it.position === position && it.index <= index && index < it.endIndex);
}

function hasBodyOf(message: StoredMessage, original: StoredMessage): boolean {
  return (
    message.contentType === original.contentType && Buffer.compare(message.payload, original.payload) === 0
  );
}

function namesPosition(eventId: string, { position }: StoredMessage): boolean {
  return eventId.startsWith(`${position}-`);
}

function isLetterOf(
  letter: StoredMessage,
  { original, attempts, reason, datesMs }: Work,
  isErased: boolean,
): boolean {
  const said = new Map(readMessageProperties(letter.properties).userProperties);
  return (
    (isErased || hasBodyOf(letter, original)) &&
    said.get("jangada-topic") === original.topic.name &&
    namesPosition(said.get("jangada-id") ?? "", original) &&
    said.get("jangada-offset") === String(original.offset) &&
    datesMs.has(dateIn(letter)) &&
    said.get("jangada-attempts") === String(attempts) &&
    (reason === "" || said.get("jangada-reason") === reason)
  );
}
