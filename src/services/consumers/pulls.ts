/** Serves this node's workers: asks the machine for leases, reads their messages, and submits the answers. */
import type { Login } from "../../base/access/model.js";
import { JangadaError } from "../../base/errors.js";
import { limits } from "../../base/limits/limits.js";
import type { Cancel } from "../../base/runtime/clock.js";
import type { Acknowledgement } from "../../state-machine/command.js";
import { type Consumer, mayPull } from "../../state-machine/consumers/consumer-view.js";
import type { Effect, Lease } from "../../state-machine/effects.js";
import type { Answer, ConsumerPort, Delivery, Pull, PullRequest } from "./consumers.js";
import { judge, readJobs } from "./job-reader.js";
import { ackOf, type ConsumerParts, printable, submit } from "./parts.js";
import { formatReceipt, parseReceipt } from "./receipt.js";

/** How long a request waits for the leader to fill the table or to write a dead letter, although it asked for no wait. */
const LEADER_WAIT_MS = 2_000;

interface Running extends PullRequest {
  readonly consumer: number;
  /** How many leases to ask for. It grows while all are passed over, so that a run of expired jobs takes few commits. */
  asks: number;
  isCancelled: boolean;
  /** Its wait was ended by `askAgain`, and not by its time. */
  isInterrupted: boolean;
  /** Ends the present wait. */
  withdraw: Cancel;
}

export class Pulls implements ConsumerPort {
  readonly #parts: ConsumerParts;
  /** By the number of the pull. */
  readonly #waiting = new Map<number, (leases: readonly Lease[]) => void>();
  /** By the number of the consumer. Each is called after every change of it. */
  readonly #watchers = new Map<number, Set<() => void>>();
  #lastPull = 0;
  /** Counts the calls of `askAgain`. */
  #round = 0;

  constructor(parts: ConsumerParts) {
    this.#parts = parts;
  }

  byName(name: string): Consumer | undefined {
    return this.#parts.machine().consumers.byName(name);
  }

  all(): Iterable<Consumer> {
    return this.#parts.machine().consumers.all();
  }

  pull({ number }: Consumer, request: PullRequest): Pull {
    const running: Running = {
      ...request,
      consumer: number,
      asks: request.max,
      isCancelled: false,
      isInterrupted: false,
      withdraw: () => undefined,
    };
    return {
      deliveries: this.#run(running),
      cancel(): void {
        running.isCancelled = true;
        running.withdraw();
      },
    };
  }

  async ack({ number }: Consumer, answers: readonly Answer[], login?: Login): Promise<readonly string[]> {
    const acks = answers.map((answer) => this.#ackOf(number, answer));
    if (acks.length === 0) return [];
    const result = await submit(this.#parts, { kind: "ack", consumer: number, acks }, login);
    if (result.kind === "failed") throw new JangadaError(result.code, result.detail);
    // A worker that has given a job up expects to find its dead letter.
    const failed = acks.filter(({ outcome }) => outcome === "dead" || outcome === "retry");
    await this.#until(number, (it) => failed.every(({ job }) => it.job(job)?.state !== "dying"));
    return result.kind === "acked" ? result.stale.flatMap((at) => answers[at]?.receipt ?? []) : [];
  }

  /** Jobs for a pull that waited at this process. If it has ended meanwhile, they go back. */
  leased({ consumer, pull, leases }: Extract<Effect, { kind: "leased" }>): void {
    const take = this.#waiting.get(pull);
    if (take === undefined) this.#release(consumer, leases);
    else take(leases);
  }

  changed(consumer: number): void {
    for (const watcher of this.#watchers.get(consumer) ?? []) watcher();
  }

  lookAtAll(): void {
    for (const consumer of this.#watchers.keys()) this.changed(consumer);
  }

  /**
   * The state may have lost the pulls that wait here: it passes over those of a process that counts as down, and a snapshot hides
   * which ones it has served. Each is withdrawn, and made anew for the rest of its time.
   */
  askAgain(): void {
    this.#round += 1;
    this.lookAtAll();
  }

  /** A receipt of an earlier stream, or of an earlier consumer of this name, names the job 0, which never exists. */
  #ackOf(consumer: number, { receipt: text, outcome, afterMs, reason = "" }: Answer): Acknowledgement {
    const { streamTag, consumers } = this.#parts.machine();
    const { tag, consumer: of, number, lease } = parseReceipt(text);
    const other = tag === streamTag && of !== consumer ? consumers.byNumber(of) : undefined;
    if (other !== undefined)
      throw new JangadaError(
        "invalid_request",
        `the receipt "${text}" is of another consumer: send it to that one`,
      );
    const job = tag === streamTag && of === consumer ? number : 0;
    return { job, lease, outcome, afterMs: afterMs ?? null, reason: printable(reason) };
  }

  async #run(running: Running): Promise<readonly Delivery[]> {
    const { clock } = this.#parts;
    const endsMs = clock.monotonicMs() + running.waitMs;
    while (!running.isCancelled) {
      running.isInterrupted = false;
      let leases = await this.#ask(running, Math.max(0, Math.round(endsMs - clock.monotonicMs())));
      // "Nothing" would be a wrong answer while there is a backlog that the leader has yet to read.
      if (leases.length === 0 && !running.isCancelled && isFilling(this.#present(running)))
        leases = await this.#ask(running, LEADER_WAIT_MS, (consumer) => !isFilling(consumer));
      if (leases.length === 0 && running.isInterrupted) continue;
      if (leases.length === 0) break;
      const deliveries = await this.#open(running, leases).catch((error: unknown) => {
        this.#release(running.consumer, leases);
        throw error;
      });
      if (deliveries.length > 0) return deliveries;
      running.asks = Math.min(4 * running.asks, limits.pullMessagesMax);
    }
    return [];
  }

  /** Throws if the consumer is gone, or the worker may not have its messages any more. */
  #present({ consumer: number, login }: Running): Consumer {
    const { consumers, access } = this.#parts.machine();
    const consumer = consumers.byNumber(number);
    if (consumer === undefined) throw new JangadaError("consumer_not_found");
    if (consumer.settings.destination !== "") throw new JangadaError("consumer_pushed");
    if (login !== undefined && !mayPull(access, login, consumer.settings))
      throw new JangadaError("not_authorized", "the right was revoked: an administrator can grant it");
    return consumer;
  }

  /** Resolves with the leases of one command, which may come at once or as an effect of a later entry. */
  #ask(
    running: Running,
    waitMs: number,
    isOver = (_: Consumer): boolean => false,
  ): Promise<readonly Lease[]> {
    const { broker, clock, machine } = this.#parts;
    const { consumer, asks: max, login } = running;
    this.#lastPull += 1;
    const pull = this.#lastPull;
    return new Promise((resolve, reject) => {
      const cancels: Cancel[] = [];
      const end = (): boolean => {
        for (const cancel of cancels) cancel();
        return this.#waiting.delete(pull);
      };
      const take = (leases: readonly Lease[]): void => {
        if (end()) resolve(leases);
        else this.#release(consumer, leases);
      };
      running.withdraw = (): void => {
        if (this.#waiting.has(pull) && waitMs > 0)
          broker.submit({ kind: "pull", consumer, pull, max: 0, waitMs: 0 }, () => undefined);
        take([]);
      };
      const round = this.#round;
      const look = (): void => {
        const present = machine().consumers.byNumber(consumer);
        running.isInterrupted ||= round !== this.#round;
        if (round !== this.#round || present?.settings.destination !== "" || isOver(present))
          running.withdraw();
      };
      this.#waiting.set(pull, take);
      const command = { kind: "pull", consumer, pull, max, waitMs } as const;
      broker.submit(
        command,
        (result) => {
          const leases = result.kind === "leased" ? result.leases : [];
          if (result.kind === "failed") {
            if (end()) reject(new JangadaError(result.code, result.detail));
          } else if (leases.length > 0 || waitMs === 0) take(leases);
          else if (this.#waiting.has(pull)) {
            cancels.push(
              clock.after(waitMs, () => take([])),
              this.#watch(consumer, look),
            );
            look();
          }
        },
        login,
      );
    });
  }

  async #open(running: Running, leases: readonly Lease[]): Promise<readonly Delivery[]> {
    const parts = this.#parts;
    const leased = parts.machine().consumers.byNumber(running.consumer);
    const bytes = leases.reduce((sum, { number }) => sum + (leased?.job(number)?.bytes ?? 0), 0);
    const read = () => readJobs(parts, leases);
    const messages = await (running.reserve?.(leases.length, bytes, read) ?? read());
    const consumer = this.#present(running);
    const { streamTag } = parts.machine();
    const deliveries: Delivery[] = [];
    const acks: Acknowledgement[] = [];
    for (const lease of leases) {
      const verdict =
        running.isCancelled || deliveries.length === running.max
          ? "release"
          : judge(parts, consumer, lease, messages.get(lease.position));
      if (typeof verdict === "string") acks.push(ackOf(lease, verdict));
      else if (verdict !== null) {
        const receipt = formatReceipt(streamTag, consumer.number, lease);
        const alone = consumer.job(lease.number)?.isAlone === true && { isAlone: true as const };
        deliveries.push({ ...verdict, receipt, attempt: lease.attempt, ...alone });
      }
    }
    this.#answer(consumer.number, acks);
    return deliveries;
  }

  #release(consumer: number, leases: readonly Lease[]): void {
    this.#answer(
      consumer,
      leases.map((lease) => ackOf(lease, "release")),
    );
  }

  /** If this is lost, the leases end by their time. */
  #answer(consumer: number, acks: readonly Acknowledgement[]): void {
    if (acks.length > 0) this.#parts.broker.submit({ kind: "ack", consumer, acks }, () => undefined);
  }

  #until(number: number, isMet: (consumer: Consumer) => boolean): Promise<void> {
    const { machine, clock } = this.#parts;
    return new Promise((resolve) => {
      const cancels: Cancel[] = [];
      const end = (): void => {
        for (const cancel of cancels) cancel();
        resolve();
      };
      const isOver = (): boolean => {
        const consumer = machine().consumers.byNumber(number);
        return consumer === undefined || isMet(consumer);
      };
      if (isOver()) end();
      else
        cancels.push(
          clock.after(LEADER_WAIT_MS, end),
          this.#watch(number, () => isOver() && end()),
        );
    });
  }

  #watch(consumer: number, watcher: () => void): Cancel {
    const watchers = this.#watchers.get(consumer) ?? new Set();
    this.#watchers.set(consumer, watchers.add(watcher));
    return () => {
      if (watchers.delete(watcher) && watchers.size === 0) this.#watchers.delete(consumer);
    };
  }
}

function isFilling({ wanted, hungry, isPaused, open, settings }: Consumer): boolean {
  return wanted + hungry.size > 0 && !isPaused && open.size < settings.maxOpen;
}
