/** One node's consumer service, with a fake log, clock and endpoint that the test controls. */

import { setImmediate as nextTurn } from "node:timers/promises";
import { expect } from "vitest";
import type { Identity } from "../../../src/base/access/model.ts";
import type { ErrorCode } from "../../../src/base/errors.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import type { PresetName } from "../../../src/base/texts/notification-presets.ts";
import { ConsumerService } from "../../../src/services/consumers/consumer-service.ts";
import type { AckRequest, JobDelivery } from "../../../src/services/consumers/consumers.ts";
import type { RunBridge } from "../../../src/services/consumers/pusher.ts";
import type { Push, PushOutcome } from "../../../src/services/consumers/sender.ts";
import type { Command, ConsumerSettings, PutConsumerCommand } from "../../../src/state-machine/command.ts";
import type { CommandResult } from "../../../src/state-machine/effects.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { ArrayMessageStore } from "../../support/array-message-store.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { StoppableWrites } from "../../support/stoppable-writes.ts";
import { type Driver, START_MS } from "../state-machine/driver.ts";
import { put, started } from "./script.ts";

export class Node {
  readonly driver: Driver;
  readonly store = new ArrayMessageStore();
  readonly clock = new ManualClock(START_MS);
  readonly service: ConsumerService;
  /** Lists the push deliveries that are still waiting for the test to give an outcome. */
  calls: (Push & { answer(outcome: PushOutcome): void })[] = [];
  readonly messages: StoredMessage[] = [];
  leads = true;
  spareBytes = Number.POSITIVE_INFINITY;
  rate = 0;
  preset: PresetName | undefined;
  hasMessages = true;
  /** Nothing is committed while this is set. */
  isStalled = false;
  readonly turns = new StoppableWrites();
  /** Commands of this kind are refused at once. */
  refuses: Command["kind"] | null = null;
  refusal: ErrorCode = "overloaded";
  #queue: [Command, (result: CommandResult) => void][] = [];

  constructor(runBridge: RunBridge = () => expect.unreachable(), driver = started()) {
    this.driver = driver;
    const { store } = this;
    const broker = {
      state: driver.machine,
      submit: (command: Command, done: (result: CommandResult) => void, identity?: Identity) => {
        const actor = identity && { actor: { revision: driver.machine.access.revision, identity } };
        if (command.kind === this.refuses) done({ kind: "failed", code: this.refusal });
        else this.#queue.push([{ ...command, ...actor }, done]);
      },
      get head() {
        return driver.machine.head;
      },
      writes: this.turns,
      eventId: (position: number) => `id-${position}`,
      messages: {
        trimmedThrough: (_: unknown, after: number) => store.trimmedThrough({ accepts: () => true }, after),
      },
    };
    this.service = new ConsumerService(
      {
        broker,
        config: { autoCreate: true, payloadBytesMax: 1_024 },
        store,
        machine: () => driver.machine,
        selection: (filters) => ({
          accepts: (id) => filters.matches(driver.machine.topics.byId(id)?.name ?? ""),
        }),
        spareBytes: () => this.spareBytes,
        hasMessages: () => this.hasMessages,
        self: () => ({ node: "1", incarnation: 1 }),
        isLeader: () => this.leads,
        clock: this.clock,
        logger: silentLogger,
      },
      {
        send: (push, done) => this.#call(push, done),
        rateOf: () => this.rate,
        presetOf: () => this.preset,
        close: () => undefined,
      },
      runBridge,
    );
    this.service.start();
  }

  get consumer() {
    return this.driver.machine.consumers.byName("c")!;
  }

  /** Commits these commands, and all that follow from them. */
  async run(...commands: Command[]): Promise<void> {
    for (const command of commands) this.#queue.push([command, () => undefined]);
    for (await nextTurn(); this.#queue.length > 0 && !this.isStalled; await nextTurn()) {
      const batch = this.#queue.splice(0);
      this.driver.timeMs = this.clock.nowMs();
      const { effects, results } = this.driver.apply(...batch.map(([command]) => command));
      for (const effect of effects) {
        if (effect.kind === "append") this.store.append(effect.messages);
        if (effect.kind === "append") this.messages.push(...effect.messages);
        this.service.happened(effect);
      }
      for (const [at, [, done]] of batch.entries()) done(results[at]!);
    }
  }

  put(settings: Partial<ConsumerSettings> = {}, more: Partial<PutConsumerCommand> = {}): Promise<void> {
    return this.run(put(this.driver.machine, "c", settings, more));
  }

  async pass(ms: number): Promise<void> {
    this.clock.advance(ms);
    await this.run({ kind: "tick" });
  }

  async settled<Value>(work: Promise<Value>): Promise<Value> {
    return (await Promise.all([work, this.run()]))[0];
  }

  pull(max = 100): Promise<readonly JobDelivery[]> {
    return this.settled(this.service.pulls.pull(this.consumer, { max, waitMs: 0 }).deliveries);
  }

  ack(...answers: AckRequest[]): Promise<readonly string[]> {
    return this.settled(this.service.pulls.ack(this.consumer, answers));
  }

  /** Completes every pending push with this outcome, and returns them as "position#attempt". */
  async answer(outcome: PushOutcome): Promise<string> {
    const { calls } = this;
    for (const call of calls) call.answer(outcome);
    await this.run();
    return short(calls);
  }

  #call(push: Push, done: (outcome: PushOutcome) => void): () => void {
    const end = (): void => {
      this.calls = this.calls.filter((other) => other !== call);
    };
    const call = {
      ...push,
      answer(outcome: PushOutcome) {
        end();
        done(outcome);
      },
    };
    this.calls = [...this.calls, call];
    return end;
  }
}

export const short = (all: readonly Pick<JobDelivery, "id" | "attempt">[]) =>
  all.map(({ id, attempt }) => `${id.slice(3)}#${attempt}`).join(" ");
