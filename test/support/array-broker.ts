/** The production broker, state machine and topic brokers, with messages in an array. A subclass replaces the Raft log. */

import { limits } from "../../src/base/limits/limits.ts";
import type { Clock } from "../../src/base/runtime/clock.ts";
import type { Readiness } from "../../src/replica/broker.ts";
import { AccessEvents } from "../../src/replica/client-events.ts";
import { LocalBroker } from "../../src/replica/local-broker.ts";
import { EventIds } from "../../src/replica/reading/event-id.ts";
import type { Done } from "../../src/replica/submitting/batch.ts";
import { topicsOf } from "../../src/replica/topic-directory.ts";
import { RuleKeeper } from "../../src/services/retention/rule-keeper.ts";
import { CommandSchemaCheck } from "../../src/services/schemas/schema-check.ts";
import type { Command } from "../../src/state-machine/command.ts";
import type { Effect } from "../../src/state-machine/effects.ts";
import type { Machine } from "../../src/state-machine/machine.ts";
import { type FanoutLimits, TopicBrokers } from "../../src/topics/registry.ts";
import { admissionOf } from "./admission.ts";
import type { ArrayMessageStore } from "./array-message-store.ts";
import { MemoryMessageStore } from "./memory-store.ts";
import { fixedTerms, sizeServices } from "./retention-services.ts";
import { StoppableWrites } from "./stoppable-writes.ts";

interface Parts {
  readonly machine: Machine;
  readonly store: ArrayMessageStore;
  readonly clock: Clock;
}

export type SessionEffect = Extract<Effect, { readonly session: number }>;

export function adoptBehaviour(machine: Machine, clusterVersion: number): void {
  const index = machine.appliedIndex + 1;
  const commands = [{ kind: "adopt-behaviour" as const, clusterVersion }];
  machine.apply({ origin: "leader", incarnation: index, sequence: 1, timeMs: 0, commands }, index);
}

export const FANOUT_LIMITS: FanoutLimits = {
  ...limits,
  recentBatchBytesMax: 2 ** 25,
  fanoutBytesMax: 2 ** 28,
};

export abstract class ArrayBroker extends LocalBroker {
  readonly turns: StoppableWrites;
  readonly machine: Machine;
  readonly store: ArrayMessageStore;
  readonly brokers: TopicBrokers;
  readonly retention: RuleKeeper;
  /** The value that `otherNode` returns. A test can set it, and can likewise set `ready` to control `readiness`. */
  elsewhere: string | null = null;
  ready: Readiness = { ready: true };
  readonly #accessEvents: AccessEvents;

  constructor({ machine, store, clock }: Parts, fanout: FanoutLimits = FANOUT_LIMITS) {
    const accessEvents = new AccessEvents();
    const ids = new EventIds(0, { streamTag: "test", formerTags: [] });
    const brokers = new TopicBrokers({
      store,
      topics: topicsOf(() => machine),
      clock,
      head: () => store.lastPosition,
      metrics: { deliverySeconds: { observe: () => undefined } },
      onError: (error) => {
        throw error;
      },
      limits: fanout,
    });
    // This store reports no disk usage, because the messages are in an array and not in files.
    const noFiles = new MemoryMessageStore();
    const rules = new RuleKeeper({
      machine: () => machine,
      store: {
        survey: async () => [],
        bytes: () => 0,
        held: noFiles.held,
        stats: (id) => store.stats(id),
        read: (query) => store.read(query),
        startOfHistory: (query) => store.startOfHistory(query),
      },
      ...sizeServices(noFiles, machine, clock),
      clock,
      ...fixedTerms({ ageMs: 86_400_000, bytes: 2 ** 30 }, () => this.nowMs()),
      disks: () => new Map(),
      isLeader: () => false,
      submit: () => undefined,
    });
    const writes = new StoppableWrites();
    super({
      scheduler: clock.scheduler,
      replica: { machine, accessEvents },
      store,
      brokers,
      submitter: { submit: () => undefined, writes },
      schemas: new CommandSchemaCheck({ machine }),
      sessions: { listen: () => undefined },
      liveness: { otherNode: () => this.elsewhere },
      eventIds: () => ids,
      readiness: () => this.ready,
      status: () => ({ nodeId: "1", leaderId: "1", term: 1, commitIndex: 0, appliedIndex: 0, members: [] }),
      nowMs: () => this.nowMs(),
      wallMs: () => 0,
      historyBytesMax: 1_000_000,
      ...admissionOf(() => machine),
    });
    this.turns = writes;
    this.machine = machine;
    this.store = store;
    this.brokers = brokers;
    this.retention = rules;
    this.#accessEvents = accessEvents;
  }

  abstract override submit(command: Command, done: Done): void;
  abstract override nowMs(): number;
  protected abstract tellSession(effect: SessionEffect): void;

  /** Carries out the effects of an applied entry, as the replica does. */
  protected carryOut(effects: readonly Effect[]): void {
    this.#accessEvents.notice(this.state.access);
    for (const effect of effects) {
      if (effect.kind === "append") this.store.append(effect.messages);
      if (effect.kind === "topic-deleted" || effect.kind === "topic-ended")
        this.store.forget(effect.topic.id);
      this.brokers.happened(effect);
      if ("owner" in effect) this.tellSession(effect);
    }
  }
}
