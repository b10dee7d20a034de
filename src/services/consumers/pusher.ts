/**
 * Runs the consumers that push messages to webhooks and MQTT bridges, while this node is the leader.
 *
 * The process first records itself in the Raft log as each consumer's owner. From then on, the state machine
 * assigns the consumer's messages to this process, including those that the previous owner had not finished.
 * Late acknowledgements from that owner are ignored.
 */
import { PRESETS, type PresetName } from "../../base/texts/notification-presets.ts";
import { type Consumer, isBridgeDestination } from "../../state-machine/consumers/consumer-view.ts";
import { isSameOwner } from "../../state-machine/effects.ts";
import { submit } from "../queues/parts.ts";
import { Notifier } from "./notifier.ts";
import { beforeRetry, type ConsumerParts } from "./parts.ts";
import { Load, PushRun, type Shared } from "./push-run.ts";
import type { PushSender } from "./sender.ts";

/**
 * A webhook consumer or MQTT bridge that is delivering messages from this process. It runs until another
 * process takes over or a configuration change stops it.
 */
export interface Running {
  /**
   * Makes this webhook or bridge act on its replicated settings and delivery queue, for example by sending
   * new messages. Called whenever they change.
   */
  look(): void;
  stop(): void;
}

/** Starts a bridge, which is a consumer whose destination is another MQTT broker. */
export type RunBridge = (parts: ConsumerParts, number: number) => Running;

type RunKind = "bridge" | "webhook" | PresetName;

/** A running consumer, with the destination from which its kind was last determined. */
interface Started {
  readonly run: Running;
  readonly kind: RunKind;
  destination: string;
}

export class Pusher {
  readonly #shared: Shared;
  readonly #runBridge: RunBridge;
  readonly #runs = new Map<number, Started>();
  readonly #claiming = new Set<number>();

  constructor(parts: ConsumerParts, sender: PushSender, runBridge: RunBridge) {
    this.#runBridge = runBridge;
    this.#shared = { parts, sender, load: new Load(), blocked: new Set() };
  }

  /**
   * Starts, updates or stops the webhook or MQTT bridge with id `number` in this process, to match the
   * replicated state. Called whenever its state changes, and for every id when the leader changes.
   */
  look(number: number): void {
    const { self } = this.#shared.parts;
    const consumer = this.#toPush(number);
    const started = this.#runs.get(number);
    const isOwn = consumer !== undefined && isSameOwner(consumer.owner, self());
    if (isOwn && started !== undefined && this.#canServe(started, consumer.settings.destination)) {
      started.destination = consumer.settings.destination;
      started.run.look();
      return;
    }
    started?.run.stop();
    this.#runs.delete(number);
    if (consumer !== undefined && !this.#claiming.has(number)) void this.#claim(number);
  }

  /** The numbers of the push consumers that are running on this node. */
  get running(): readonly number[] {
    return [...this.#runs.keys()];
  }

  #toPush(number: number): Consumer | undefined {
    const { isLeader, machine } = this.#shared.parts;
    const consumer = isLeader() ? machine().consumers.byNumber(number) : undefined;
    return consumer?.settings.destination === "" ? undefined : consumer;
  }

  #canServe(started: Started, destination: string): boolean {
    return started.destination === destination || started.kind === this.#kindOf(destination);
  }

  #kindOf(destination: string): RunKind {
    if (isBridgeDestination(destination)) return "bridge";
    return this.#shared.sender.presetOf?.(destination) ?? "webhook";
  }

  #start(kind: RunKind, number: number): Running {
    if (kind === "bridge") return this.#runBridge(this.#shared.parts, number);
    if (kind === "webhook") return new PushRun(this.#shared, number);
    return new Notifier(this.#shared, number, PRESETS[kind]);
  }

  async #claim(number: number): Promise<void> {
    const { parts } = this.#shared;
    this.#claiming.add(number);
    const result = await submit(parts, { kind: "claim-push", consumer: number });
    const destination = this.#toPush(number)?.settings.destination;
    if (result.kind === "failed") await beforeRetry(parts);
    else if (destination !== undefined) {
      const kind = this.#kindOf(destination);
      this.#runs.set(number, { run: this.#start(kind, number), kind, destination });
    }
    this.#claiming.delete(number);
    this.look(number);
  }
}
