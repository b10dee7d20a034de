/**
 * Serves the clients that pull messages from a consumer's queue through this node. It reserves messages for
 * each request through Raft, loads them from the store, and submits the clients' acknowledgements.
 */
import type { Identity } from "../../base/access/model.ts";
import { JangadaError } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import type { Cancel } from "../../base/runtime/clock.ts";
import type { JobAcknowledgement } from "../../state-machine/command.ts";
import { deniedAmong, isSameList, NO_FILTERS } from "../../state-machine/consumers/consumer-permissions.ts";
import { type Consumer, mayPull } from "../../state-machine/consumers/consumer-view.ts";
import type { Effect, Lease } from "../../state-machine/effects.ts";
import { submit } from "../queues/parts.ts";
import { readJobs } from "../queues/reading.ts";
import type { AckRequest, ConsumerPort, JobDelivery, Pull, PullRequest } from "./consumers.ts";
import { evaluateLease } from "./evaluate-lease.ts";
import { HeldRequests } from "./held-requests.ts";
import { ackOf, type ConsumerParts, sanitizeReason } from "./parts.ts";
import { formatReceipt, parseReceipt } from "./receipt.ts";
import type { PushSender } from "./sender.ts";

/**
 * How long a consumer's client is kept waiting for the leader's background work. A pull waits for stored
 * messages to be queued for delivery, even if it asked not to wait. An acknowledgement that gives up on a
 * message waits for the dead letter to be written.
 */
const LEADER_WAIT_MS = 2_000;

interface Running extends PullRequest {
  readonly consumer: number;
  /**
   * How many messages to take from the consumer's queue in the next attempt to serve this pull request. It
   * grows when all messages of an attempt turn out to be undeliverable, for example expired. Each attempt
   * costs a Raft commit, so larger attempts get past many expired messages faster.
   */
  asks: number;
  isCancelled: boolean;
  /**
   * Set if this pull request stopped waiting for messages because the state machine may have lost track of
   * it, for example after a snapshot was installed, or because the client's deny rules have changed. The request
   * is then submitted again, instead of returning an empty result.
   */
  isInterrupted: boolean;
  /** Stops this pull request from waiting for messages. */
  withdraw: Cancel;
}

export class Pulls implements ConsumerPort {
  readonly sender: PushSender;
  readonly #parts: ConsumerParts;
  readonly #held: HeldRequests;
  /**
   * The pull requests that are waiting for messages, keyed by request number. Each callback receives the
   * messages that the state machine assigns to its request.
   */
  readonly #waiting = new Map<number, (leases: readonly Lease[]) => void>();
  /** The callbacks to run after each change to a consumer, keyed by consumer number. */
  readonly #watchers = new Map<number, Set<() => void>>();
  #lastPull = 0;
  /**
   * Incremented when the state machine may have lost track of the pull requests that are waiting for
   * messages. Each request notices the new value and submits itself again.
   */
  #round = 0;

  constructor(parts: ConsumerParts, sender: PushSender) {
    this.sender = sender;
    this.#parts = parts;
    this.#held = new HeldRequests(parts);
  }

  holdsRequest(identity: Identity, responseTopic: string, catchUp: () => Promise<void>): Promise<boolean> {
    return this.#held.holdsRequest(identity, responseTopic, catchUp);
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

  async ack(
    { number }: Consumer,
    ackRequests: readonly AckRequest[],
    identity?: Identity,
  ): Promise<readonly string[]> {
    const acks = ackRequests.map((ackRequest) => this.#ackOf(number, ackRequest));
    if (acks.length === 0) return [];
    const result = await submit(this.#parts, { kind: "ack", consumer: number, acks }, identity);
    if (result.kind === "failed") throw new JangadaError(result.code, result.detail);
    // If these acknowledgements turn messages into dead letters, wait for the dead letters to be written
    // before responding. Otherwise a client that lists them right afterwards would not find them.
    const failed = acks.filter(({ outcome }) => outcome === "dead" || outcome === "retry");
    if (failed.length > 0)
      await this.#until(number, (it) => failed.every(({ job }) => it.job(job)?.state !== "dying"));
    return result.kind === "acked" ? result.stale.flatMap((at) => ackRequests[at]?.receipt ?? []) : [];
  }

  /**
   * Called when the state machine has assigned messages to one of this process's pull requests. Passes them
   * to that request, or returns them to the consumer's queue if the request has already ended.
   */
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
   * Submits all waiting pull requests to the state machine again, each with its remaining timeout. Call this
   * whenever they might otherwise get no answer:
   *
   * - The cluster declared this process down, and so stopped assigning messages to its requests.
   * - This node installed a snapshot, and so skipped log entries that may have answered them.
   */
  askAgain(): void {
    this.#round += 1;
    this.lookAtAll();
  }

  /**
   * Converts a client's acknowledgement of a pulled message to the form used in the Raft log. `receipt` is
   * the token that came with the message.
   *
   * A receipt from before a restore, or before the consumer was recreated, could match the wrong message. Its
   * acknowledgement is therefore given the number 0, which matches none.
   */
  #ackOf(consumer: number, { receipt: text, outcome, afterMs, reason = "" }: AckRequest): JobAcknowledgement {
    const { streamTag, consumers } = this.#parts.machine();
    const { tag, consumer: of, number, lease } = parseReceipt(text);
    const other = tag === streamTag && of !== consumer ? consumers.byNumber(of) : undefined;
    if (other !== undefined)
      throw new JangadaError(
        "invalid_request",
        `the receipt "${text}" is of another consumer: send it to that one`,
      );
    const job = tag === streamTag && of === consumer ? number : 0;
    return { job, lease, outcome, afterMs: afterMs ?? null, reason: sanitizeReason(reason) };
  }

  async #run(running: Running): Promise<readonly JobDelivery[]> {
    const { clock } = this.#parts;
    const endsMs = clock.monotonicMs() + running.waitMs;
    while (!running.isCancelled) {
      running.isInterrupted = false;
      let leases = await this.#ask(running, Math.max(0, Math.round(endsMs - clock.monotonicMs())));
      // No message was ready, but the leader is still loading stored messages into the consumer's queue. Wait
      // briefly for those, since an empty response would suggest that there is nothing left.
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

  /**
   * Returns the consumer that a pull request reads from. Throws if the consumer has been deleted, or if the
   * requesting client may no longer pull from it.
   */
  #present({ consumer: number, identity }: Running): Consumer {
    const machine = this.#parts.machine();
    const consumer = machine.consumers.byNumber(number);
    if (consumer === undefined) throw new JangadaError("consumer_not_found");
    if (consumer.settings.destination !== "") throw new JangadaError("consumer_pushed");
    if (identity !== undefined && !mayPull(machine, identity, consumer.settings))
      throw new JangadaError("not_authorized", "the permission was revoked, or a deny rule applies");
    return consumer;
  }

  /** Returns the filters of the consumer's topics that deny rules now keep from the requesting client. */
  #denied({ consumer, identity }: Running): readonly string[] {
    const { consumers, access } = this.#parts.machine();
    const filters = consumers.byNumber(consumer)?.settings.filters ?? NO_FILTERS;
    return identity === undefined ? NO_FILTERS : deniedAmong(access.permissionsOf(identity, ""), filters);
  }

  /**
   * Asks the state machine for a consumer's next messages with one `pull` command, and resolves with the
   * leases that reserve them for this request. If no message is ready, it waits up to `waitMs` for a later
   * log entry to provide some.
   */
  #ask(
    running: Running,
    waitMs: number,
    isOver = (_: Consumer): boolean => false,
  ): Promise<readonly Lease[]> {
    const { broker, clock, machine } = this.#parts;
    const { consumer, asks: max, identity } = running;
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
      let denied = NO_FILTERS;
      const look = (): void => {
        const present = machine().consumers.byNumber(consumer);
        // A request that waits with deny rules must learn when they are removed. New ones are found on delivery.
        const isOutdated =
          round !== this.#round || (denied.length > 0 && !isSameList(denied, this.#denied(running)));
        running.isInterrupted ||= isOutdated;
        if (isOutdated || present?.settings.destination !== "" || isOver(present)) running.withdraw();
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
            denied = this.#denied(running);
            cancels.push(
              clock.after(waitMs, () => take([])),
              this.#watch(consumer, look),
            );
            look();
          }
        },
        identity,
      );
    });
  }

  async #open(running: Running, leases: readonly Lease[]): Promise<readonly JobDelivery[]> {
    const parts = this.#parts;
    const leased = parts.machine().consumers.byNumber(running.consumer);
    const bytes = leases.reduce((sum, { number }) => sum + (leased?.job(number)?.bytes ?? 0), 0);
    const read = () => readJobs(parts, leases);
    const messages = await (running.reserve?.(leases.length, bytes, read) ?? read());
    const consumer = this.#present(running);
    const { streamTag } = parts.machine();
    const denied = this.#denied(running);
    const deliveries: JobDelivery[] = [];
    const acks: JobAcknowledgement[] = [];
    for (const lease of leases) {
      if (running.isCancelled || deliveries.length === running.max) {
        acks.push(ackOf(lease, "release"));
        continue;
      }
      const verdict = evaluateLease(parts, consumer, lease, messages.get(lease.position), denied);
      if (verdict === null) continue;
      if ("outcome" in verdict) acks.push(ackOf(lease, verdict.outcome, verdict.reason));
      else {
        const receipt = formatReceipt(streamTag, consumer.number, lease);
        const delivery = { message: verdict.message, id: verdict.id, receipt, attempt: lease.attempt };
        deliveries.push(consumer.job(lease.number)?.isAlone ? { ...delivery, isAlone: true } : delivery);
      }
    }
    this.#submitAcks(consumer.number, acks);
    return deliveries;
  }

  #release(consumer: number, leases: readonly Lease[]): void {
    this.#submitAcks(
      consumer,
      leases.map((lease) => ackOf(lease, "release")),
    );
  }

  /**
   * Submits acknowledgements of a consumer's messages to Raft, without waiting for the commit. Losing them is
   * harmless, because an unacknowledged delivery times out.
   */
  #submitAcks(consumer: number, acks: readonly JobAcknowledgement[]): void {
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
