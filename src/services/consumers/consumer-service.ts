/**
 * Runs a node's consumers, which are durable queues of messages to process. Every node serves the clients
 * that pull from these queues. The leader also refills the queues, writes dead letters, and delivers to
 * webhooks and bridges. An idle consumer uses no timer.
 */

import type { Consumer } from "../../state-machine/consumers/consumer-view.ts";
import { type Effect, isSameOwner } from "../../state-machine/effects.ts";
import { QueueMaintenance } from "../queues/maintenance.ts";
import { ConsumerWork } from "./maintenance.ts";
import type { ConsumerParts } from "./parts.ts";
import { warnOfPausedPushes } from "./paused-pushes.ts";
import { Pulls } from "./pulls.ts";
import { Pusher, type RunBridge } from "./pusher.ts";
import type { PushSender } from "./sender.ts";

export class ConsumerService {
  readonly pulls: Pulls;
  readonly #parts: ConsumerParts;
  readonly #sender: PushSender;
  readonly #maintenance: QueueMaintenance<Consumer>;
  readonly #pusher: Pusher;
  #isRunning = false;

  constructor(parts: ConsumerParts, sender: PushSender, runBridge: RunBridge) {
    this.#parts = { ...parts, isLeader: () => this.#isRunning && parts.isLeader() };
    this.#sender = sender;
    this.pulls = new Pulls(this.#parts, sender);
    this.#maintenance = new QueueMaintenance(this.#parts, new ConsumerWork(this.#parts));
    this.#pusher = new Pusher(this.#parts, sender, runBridge);
  }

  /**
   * Starts the consumers' background work, including delivery to webhooks and bridges. Nothing may be
   * delivered from outdated state. So call this only after the node has caught up with the Raft log, and has
   * checked whether it was started from a copied data directory.
   */
  start(): void {
    this.#isRunning = true;
    warnOfPausedPushes(this.#parts.machine().consumers.all(), this.#parts.logger);
    this.lookAtAll();
  }

  stop(): void {
    this.#isRunning = false;
    this.lookAtAll();
    this.#sender.close();
  }

  /**
   * Reacts to an event produced by applying a log entry, if it changes a consumer or assigns messages to a
   * pull request on this process. Call this for every such `Effect`; the other kinds are ignored.
   */
  happened(effect: Effect): void {
    if (effect.kind === "leased" && isSameOwner(effect.to, this.#parts.self())) this.pulls.leased(effect);
    if (effect.kind !== "consumer-changed") return;
    this.pulls.changed(effect.consumer);
    this.#look(effect.consumer);
  }

  /**
   * Re-evaluates every consumer. Called after a leader change and after a snapshot has replaced the state.
   */
  lookAtAll(): void {
    this.pulls.lookAtAll();
    for (const number of this.#pusher.running) this.#pusher.look(number);
    for (const { number } of this.#parts.machine().consumers.all()) this.#look(number);
  }

  #look(number: number): void {
    this.#maintenance.look(number);
    this.#pusher.look(number);
  }
}
