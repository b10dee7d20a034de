/** Stands in for Raft. It commits proposals in order, and takes the time that their commands cost. */
import type { Clock } from "../../src/base/runtime/clock.ts";
import { decodeEnvelope } from "../../src/commands/decode.ts";
import type { Command, Envelope } from "../../src/state-machine/command.ts";
import { ModelBroker } from "../rate-model/cluster.ts";
import { costMsOf, type Scenario } from "./scenario.ts";

export class Log {
  readonly brokers: readonly ModelBroker[];
  /** The time that the cluster has spent on each topic's messages, and their number. */
  readonly byTopic = new Map<string, { ms: number; messages: number }>();
  readonly #scenario: Scenario;
  readonly #clock: Clock;
  #freeAtMs = 0;

  constructor(scenario: Scenario, clock: Clock) {
    this.#scenario = scenario;
    this.#clock = clock;
    this.brokers = Array.from(
      { length: scenario.nodes },
      (_, at) => new ModelBroker(`${at + 1}`, clock, this),
    );
  }

  propose(payload: Uint8Array): boolean {
    const envelope = decodeEnvelope(payload);
    const nowMs = this.#clock.monotonicMs();
    const costMs = envelope.commands.reduce((sum, command) => sum + this.#costMsOf(command), 0);
    this.#freeAtMs = Math.max(this.#freeAtMs, nowMs + this.#scenario.commitMs) + costMs;
    this.#clock.after(this.#freeAtMs - nowMs, () => this.#apply(envelope));
    return true;
  }

  #costMsOf(command: Command): number {
    const messages = command.kind === "publish" ? command.messages : [];
    const bytes = messages.reduce((sum, { payload }) => sum + payload.length, 0);
    return costMsOf(this.#scenario, bytes, messages.length);
  }

  #apply(envelope: Envelope): void {
    for (const command of envelope.commands) {
      if (command.kind !== "publish") continue;
      const total = this.byTopic.get(command.topic) ?? { ms: 0, messages: 0 };
      this.byTopic.set(command.topic, {
        ms: total.ms + this.#costMsOf(command),
        messages: total.messages + command.messages.length,
      });
    }
    for (const broker of this.brokers) {
      const applied = broker.machine.apply(envelope, broker.machine.appliedIndex + 1);
      // Nobody reads the messages, and they would take gigabytes.
      broker.applied({ ...applied, effects: applied.effects.filter(({ kind }) => kind !== "append") });
    }
  }
}
