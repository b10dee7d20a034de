/**
 * Runs the consumers that push messages to webhooks and MQTT bridges, while this node is the leader.
 *
 * The process first records itself in the Raft log as each consumer's owner. From then on, the state machine
 * assigns the consumer's messages to this process, including those that the previous owner had not finished.
 * Late acknowledgements from that owner are ignored.
 */
import { type Consumer, isBridgeDestination } from "../../state-machine/consumers/consumer-view.js";
import { isSameOwner } from "../../state-machine/effects.js";
import { beforeRetry, type ConsumerParts, submit } from "./parts.js";
import { Load, PushRun, type Shared } from "./push-run.js";
import type { PushSender } from "./sender.js";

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

export class Pusher {
  readonly #shared: Shared;
  readonly #runBridge: RunBridge;
  readonly #runs = new Map<number, Running>();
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
    const run = this.#runs.get(number);
    const isOwn = consumer !== undefined && isSameOwner(consumer.owner, self());
    if (
      isOwn &&
      run !== undefined &&
      run instanceof PushRun !== isBridgeDestination(consumer.settings.destination)
    ) {
      run.look();
      return;
    }
    run?.stop();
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

  async #claim(number: number): Promise<void> {
    const { parts } = this.#shared;
    this.#claiming.add(number);
    const result = await submit(parts, { kind: "claim-push", consumer: number });
    if (result.kind === "failed") await beforeRetry(parts);
    else if (isBridgeDestination(this.#toPush(number)?.settings.destination ?? ""))
      this.#runs.set(number, this.#runBridge(parts, number));
    else this.#runs.set(number, new PushRun(this.#shared, number));
    this.#claiming.delete(number);
    this.look(number);
  }
}
