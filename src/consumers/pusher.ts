/**
 * Pushes consumers to their destinations, while this node leads. It claims each one, which ends the leases of the process before
 * and makes the machine ignore that one's answers. The machine then leases to this process every job that is ready.
 */
import type { Acknowledgement, ReportPushCommand } from "../commands/command.js";
import { limits } from "../limits/limits.js";
import type { Cancel } from "../runtime/clock.js";
import type { Consumer, Job } from "../state-machine/consumers/consumer-view.js";
import { isSameOwner, type Lease, leaseOf } from "../state-machine/effects.js";
import { judge, readJobs } from "./job-reader.js";
import { ackOf, beforeRetry, type ConsumerParts, printable, submit } from "./parts.js";
import type { PushOutcome, Sender } from "./sender.js";

/** One consumer may take this part of the node's pushes, so that an endpoint that hangs does not hold up the others. */
const SHARE_MAX = 1 / 4;

type Verdict = Exclude<PushOutcome, { kind: "dropped" }>;

/** Counts pushes that are under way. */
class Load {
  pushes = 0;
  bytes = 0;

  add(bytes: number, sign: 1 | -1): void {
    this.pushes += sign;
    this.bytes += sign * bytes;
  }

  isFull(share: number): boolean {
    return this.pushes >= share * limits.pushesMax || this.bytes >= share * limits.pushBytesMax;
  }
}

/** What all runs of a node share. */
interface Shared {
  readonly parts: ConsumerParts;
  readonly sender: Sender;
  readonly load: Load;
  /** The runs that wait for `load` to fall, in turn. */
  readonly blocked: Set<Run>;
}

/** The pushing of one consumer, from a claim until another process or a change ends it. */
export interface Running {
  /** Called after every change of the consumer. */
  look(): void;
  stop(): void;
}

/** Consumers whose destination is a broker. */
export interface Bridges {
  isBridge(destination: string): boolean;
  run(parts: ConsumerParts, number: number): Running;
}

export class Pusher {
  readonly #shared: Shared;
  readonly #bridges: Bridges;
  readonly #runs = new Map<number, Running>();
  readonly #claiming = new Set<number>();

  constructor(parts: ConsumerParts, sender: Sender, bridges: Bridges) {
    this.#bridges = bridges;
    this.#shared = { parts, sender, load: new Load(), blocked: new Set() };
  }

  /** Called after every change of a consumer, and for all when the leader changes. */
  look(number: number): void {
    const { self } = this.#shared.parts;
    const consumer = this.#toPush(number);
    const run = this.#runs.get(number);
    const isOwn = consumer !== undefined && isSameOwner(consumer.owner, self());
    if (
      isOwn &&
      run !== undefined &&
      run instanceof Run !== this.#bridges.isBridge(consumer.settings.destination)
    ) {
      run.look();
      return;
    }
    run?.stop();
    this.#runs.delete(number);
    if (consumer !== undefined && !this.#claiming.has(number)) void this.#claim(number);
  }

  /** The numbers of the consumers that this node pushes. */
  get running(): readonly number[] {
    return [...this.#runs.keys()];
  }

  #toPush(number: number): Consumer | undefined {
    const { leads, machine } = this.#shared.parts;
    const consumer = leads() ? machine().consumers.byNumber(number) : undefined;
    return consumer?.settings.destination === "" ? undefined : consumer;
  }

  async #claim(number: number): Promise<void> {
    const { parts } = this.#shared;
    this.#claiming.add(number);
    const result = await submit(parts, { kind: "claim-push", consumer: number });
    if (result.kind === "failed") await beforeRetry(parts);
    else if (this.#bridges.isBridge(this.#toPush(number)?.settings.destination ?? ""))
      this.#runs.set(number, this.#bridges.run(parts, number));
    else this.#runs.set(number, new Run(this.#shared, number));
    this.#claiming.delete(number);
    this.look(number);
  }
}

/** Pushes each message in a request of its own. */
class Run implements Running {
  readonly #shared: Shared;
  readonly #number: number;
  readonly #load = new Load();
  /** The jobs that are being read, sent or acknowledged, by number. */
  readonly #busy = new Map<number, Cancel>();
  /** Jobs that met an outage, oldest first. They go last, so that an answer about one message cannot hold up the others. */
  readonly #bounced = new Set<number>();
  /** The pushes that the endpoint has taken, and that count when it last dropped a job. */
  #taken = 0;
  readonly #droppedAt = new Map<number, number>();
  #revision = 0;
  /** The tries that have found the endpoint down; 0 while it is up. */
  #outages = 0;
  /** Ends the pause before the next try; `null` when there is none. */
  #cancelPause: Cancel | null = null;
  /** Grows with each pause, so that pushes which fail together count once. */
  #round = 0;
  #isStopped = false;
  #isLooking = false;

  constructor(shared: Shared, number: number) {
    this.#shared = shared;
    this.#number = number;
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelPause?.();
    this.#shared.blocked.delete(this);
    for (const cancel of this.#busy.values()) cancel();
  }

  /** Begins the pushes that there is room for. */
  look(): void {
    const consumer = this.#consumer();
    if (consumer === undefined) return;
    // An operator who has changed or resumed the consumer expects a try now.
    if (consumer.revision !== this.#revision) this.#endPause();
    this.#revision = consumer.revision;
    if (consumer.isPaused || consumer.isUnauthorized) {
      for (const job of this.#idle(consumer)) void this.#hold(job, () => this.#ack(ackOf(job, "release")));
      return;
    }
    if (this.#cancelPause !== null) return;
    for (const job of this.#idle(consumer)) {
      // One push finds out whether the endpoint is back.
      if (this.#load.isFull(SHARE_MAX) || (this.#outages > 0 && this.#load.pushes > 0)) return;
      if (this.#shared.load.isFull(1)) {
        this.#shared.blocked.add(this);
        return;
      }
      const lease = leaseOf(job);
      void this.#hold(job, () => this.#push(lease, job.bytes));
    }
  }

  #consumer(): Consumer | undefined {
    return this.#isStopped ? undefined : this.#shared.parts.machine().consumers.byNumber(this.#number);
  }

  /** The open jobs with which nothing is being done. */
  #idle({ open }: Consumer): readonly Job[] {
    const idle = new Map(
      [...open].filter(({ number }) => !this.#busy.has(number)).map((it) => [it.number, it]),
    );
    for (const number of this.#bounced) {
      const job = idle.get(number);
      if (job !== undefined && idle.delete(number)) idle.set(number, job);
      else for (const known of [this.#bounced, this.#droppedAt]) known.delete(number);
    }
    return [...idle.values()];
  }

  /** Keeps a job from being begun again while `work` runs. */
  async #hold({ number }: Job, work: () => Promise<void>): Promise<void> {
    this.#busy.set(number, () => undefined);
    this.#bounced.delete(number);
    await work();
    this.#busy.delete(number);
    this.#lookSoon();
  }

  /** The answers of one entry come together, and one look serves them all. */
  #lookSoon(): void {
    if (this.#isLooking) return;
    this.#isLooking = true;
    queueMicrotask(() => {
      this.#isLooking = false;
      this.look();
    });
  }

  async #push(lease: Lease, bytes: number): Promise<void> {
    const round = this.#round;
    const revision = this.#revision;
    this.#count(bytes, 1);
    const outcome = await this.#send(lease).catch((error: unknown): Verdict => {
      return { kind: "down", reason: `this node cannot read the message: ${(error as Error).message}` };
    });
    const isAnswer = outcome !== null && typeof outcome !== "string";
    // An answer from before a change of the consumer says nothing about its present address.
    const reported = isAnswer && revision === this.#revision ? this.#heard(outcome, round) : undefined;
    this.#count(bytes, -1);
    if (typeof outcome === "string") await this.#ack(ackOf(lease, outcome));
    else if (outcome?.kind === "done") await this.#ack(ackOf(lease, "done"));
    else if (outcome?.kind === "failed") await this.#ack(ackOf(lease, "retry", outcome.reason));
    else if (outcome !== null) this.#bounced.add(lease.number);
    if (isAnswer && outcome.kind === "gone") await reported;
  }

  async #send(lease: Lease): Promise<Verdict | "release" | "skip" | "lost" | null> {
    const { parts, sender } = this.#shared;
    const messages = await readJobs(parts, [lease]);
    const consumer = this.#consumer();
    if (consumer === undefined) return null;
    const verdict = judge(parts, consumer, lease, messages.get(lease.position));
    if (verdict === null || typeof verdict === "string") return verdict;
    const { destination, ackWaitMs: timeoutMs } = consumer.settings;
    const push = { ...verdict, attempt: lease.attempt, consumer: consumer.name, destination, timeoutMs };
    return new Promise((resolve) => {
      const cancel = sender.send(push, (outcome) => resolve(this.#verdictOn(lease, outcome)));
      this.#busy.set(lease.number, () => {
        cancel();
        resolve(null);
      });
    });
  }

  /** A message that crashes the endpoint's handler would otherwise be an outage for ever, and slow all others down. */
  #verdictOn({ number }: Lease, outcome: PushOutcome): Verdict {
    if (outcome.kind === "done") this.#taken += 1;
    const takenBefore = this.#droppedAt.get(number) ?? this.#taken;
    this.#droppedAt.delete(number);
    if (outcome.kind !== "dropped") return outcome;
    if (takenBefore < this.#taken) return { kind: "failed", reason: outcome.reason };
    this.#droppedAt.set(number, this.#taken);
    return { kind: "down", reason: outcome.reason };
  }

  #count(bytes: number, sign: 1 | -1): void {
    const { load, blocked } = this.#shared;
    load.add(bytes, sign);
    this.#load.add(bytes, sign);
    if (sign === 1) return;
    for (const run of [...blocked]) {
      if (load.isFull(1)) return;
      blocked.delete(run);
      run.look();
    }
  }

  /** Learns from an outcome how the endpoint is doing. */
  async #heard(outcome: Verdict, round: number): Promise<void> {
    const consumer = this.#consumer();
    if (consumer === undefined || (round !== this.#round && outcome.kind !== "gone")) return;
    if (outcome.kind === "done" || outcome.kind === "failed") {
      this.#outages = 0;
      if (consumer.downSinceMs !== 0) await this.#report(consumer, "up", "");
      return;
    }
    const doubledMs = Math.min(limits.outageFirstMs * 2 ** this.#outages, limits.outageMsMax);
    const askedMs = outcome.kind === "down" ? outcome.retryAfterMs : undefined;
    this.#pause(Math.min(Math.max(askedMs ?? doubledMs, limits.outageFirstMs), limits.retryAfterMsMax));
    await this.#report(consumer, outcome.kind, printable(outcome.reason));
  }

  #pause(pauseMs: number): void {
    this.#cancelPause?.();
    this.#outages += 1;
    this.#round += 1;
    this.#cancelPause = this.#shared.parts.clock.after(pauseMs, () => {
      this.#cancelPause = null;
      this.look();
    });
  }

  #endPause(): void {
    this.#cancelPause?.();
    this.#cancelPause = null;
    this.#outages = 0;
  }

  /** A report that is lost is made again after the next push. */
  async #report(consumer: Consumer, endpoint: ReportPushCommand["endpoint"], reason: string): Promise<void> {
    const { parts } = this.#shared;
    const { number, name, revision, downSinceMs, isPaused } = consumer;
    if (endpoint === "down" && downSinceMs === 0)
      parts.logger.warn({ consumer: name, reason }, "a consumer's endpoint is down: its messages wait");
    else if (endpoint === "gone" && !isPaused)
      parts.logger.warn({ consumer: name, reason }, "a consumer's endpoint is gone: the consumer is paused");
    await submit(parts, { kind: "report-push", consumer: number, revision, endpoint, reason });
  }

  /** Repeats the answer until it is committed, because a push has no deadline in the machine. */
  async #ack(ack: Acknowledgement): Promise<void> {
    const { parts } = this.#shared;
    while (this.#consumer() !== undefined) {
      const result = await submit(parts, { kind: "ack", consumer: this.#number, acks: [ack] });
      if (result.kind !== "failed") return;
      await beforeRetry(parts);
    }
  }
}
