/** A node's part in consumers: pulls on every node, and upkeep and pushes on the leader. It sets no timer for an idle consumer. */
import { type Effect, isSameOwner } from "../../state-machine/effects.js";
import { Keeper } from "./keeper.js";
import type { ConsumerParts } from "./parts.js";
import { Pulls } from "./pulls.js";
import { Pusher, type RunBridge } from "./pusher.js";
import type { PushSender } from "./sender.js";

export class ConsumerService {
  readonly pulls: Pulls;
  readonly #parts: ConsumerParts;
  readonly #sender: PushSender;
  readonly #keeper: Keeper;
  readonly #pusher: Pusher;
  #isRunning = false;

  constructor(parts: ConsumerParts, sender: PushSender, runBridge: RunBridge) {
    this.#parts = { ...parts, leads: () => this.#isRunning && parts.leads() };
    this.#sender = sender;
    this.pulls = new Pulls(this.#parts);
    this.#keeper = new Keeper(this.#parts);
    this.#pusher = new Pusher(this.#parts, sender, runBridge);
  }

  /** Only once the node has caught up and found out whether its data is a copy: nothing may be pushed before. */
  start(): void {
    this.#isRunning = true;
    this.lookAtAll();
  }

  stop(): void {
    this.#isRunning = false;
    this.lookAtAll();
    this.#sender.close();
  }

  /** Takes every effect of the state machine. */
  happened(effect: Effect): void {
    if (effect.kind === "leased" && isSameOwner(effect.to, this.#parts.self())) this.pulls.leased(effect);
    if (effect.kind !== "consumer-changed") return;
    this.pulls.changed(effect.consumer);
    this.#look(effect.consumer);
  }

  /** After a change of leader, and after a snapshot has replaced the state. */
  lookAtAll(): void {
    this.pulls.lookAtAll();
    for (const number of this.#pusher.running) this.#pusher.look(number);
    for (const { number } of this.#parts.machine().consumers.all()) this.#look(number);
  }

  #look(number: number): void {
    this.#keeper.look(number);
    this.#pusher.look(number);
  }
}
