/**
 * The nodes' brokers, each with the production submitter and state machine. A shared list of proposals replaces Raft.
 * Batches have deadlines, unlike those of `FakeBroker`, because only then is the order across connections enforced.
 */
import type { Identity } from "../../src/base/access/model.ts";
import { limits } from "../../src/base/limits/limits.ts";
import type { Clock } from "../../src/base/runtime/clock.ts";
import { decodeEnvelope } from "../../src/commands/decode.ts";
import type { SessionListener } from "../../src/replica/broker.ts";
import { SessionEvents } from "../../src/replica/client-events.ts";
import { withActor } from "../../src/replica/local-broker.ts";
import type { Done } from "../../src/replica/submitting/batch.ts";
import { Submitter } from "../../src/replica/submitting/submitter.ts";
import { NEWEST_CLUSTER_VERSION } from "../../src/state-machine/cluster-version.ts";
import type { Command, Envelope } from "../../src/state-machine/command.ts";
import type { Applied } from "../../src/state-machine/effects.ts";
import { Machine } from "../../src/state-machine/machine.ts";
import { admissionOf } from "../support/admission.ts";
import { ArrayBroker, adoptBehaviour, type SessionEffect } from "../support/array-broker.ts";
import { ArrayMessageStore } from "../support/array-message-store.ts";
import type { Program, Stall } from "./program.ts";

export class Cluster {
  readonly brokers: readonly ModelBroker[];
  readonly #clock: Clock;
  readonly #commitMs: number;
  readonly #onApplied: (envelope: Envelope, applied: Applied) => void;
  readonly #proposed: Uint8Array[] = [];
  #stall: Stall | null = null;

  constructor(program: Program, clock: Clock, onApplied: (envelope: Envelope, applied: Applied) => void) {
    this.#clock = clock;
    this.#commitMs = program.commitMs;
    this.#onApplied = onApplied;
    this.brokers = Array.from(
      { length: program.nodes },
      (_, node) => new ModelBroker(`${node + 1}`, clock, this),
    );
  }

  stall(stall: Stall): void {
    this.#stall = stall;
    if (stall.saturates) for (const { turns } of this.brokers) turns.stop();
  }

  recover(): void {
    this.#stall = null;
    for (const _ of this.#proposed) this.#clock.soon(() => this.#commit());
    for (const { turns } of this.brokers) turns.resume();
  }

  propose(payload: Uint8Array): boolean {
    this.#proposed.push(payload);
    this.#clock.after(this.#commitMs, () => this.#commit());
    return true;
  }

  #commit(): void {
    const payload = this.#stall === null ? this.#proposed.shift() : undefined;
    if (payload === undefined) return;
    // The leader stamps an entry with the time at which it reaches the log.
    const envelope = { ...decodeEnvelope(payload), timeMs: this.#clock.nowMs() };
    for (const [node, broker] of this.brokers.entries()) {
      const applied = broker.machine.apply(envelope, broker.machine.appliedIndex + 1);
      if (node === 0) this.#onApplied(envelope, applied);
      broker.applied(applied);
    }
  }
}

export class ModelBroker extends ArrayBroker {
  /** Called with each submitted command. Returns the callback that is passed the result in place of `done`. */
  observe: (command: Command, done: Done) => Done = (_, done) => done;
  readonly #nodeId: string;
  readonly #clock: Clock;
  readonly #submitter: Submitter;
  readonly #sessions: SessionEvents;

  constructor(nodeId: string, clock: Clock, cluster: Pick<Cluster, "propose">) {
    super({ machine: new Machine(), store: new ArrayMessageStore(), clock });
    this.#nodeId = nodeId;
    this.#clock = clock;
    this.#sessions = new SessionEvents(nodeId, () => 1);
    this.#submitter = new Submitter({
      origin: nodeId,
      incarnation: () => 1,
      propose: (payload) => cluster.propose(payload),
      isLeader: () => true,
      ...admissionOf(() => this.machine),
      clock,
      publishSeconds: { observe: () => undefined },
      limits,
    });
    this.turns.real = this.#submitter.writes;
    adoptBehaviour(this.machine, NEWEST_CLUSTER_VERSION);
  }

  submit(command: Command, done: Done, identity?: Identity): void {
    this.#submitter.submit(withActor(this.machine, command, identity), this.observe(command, done));
  }

  applied(applied: Applied): void {
    this.carryOut(applied.effects);
    this.#submitter.applied(applied);
  }

  override listenToSessions(listener: SessionListener): void {
    this.#sessions.listen(listener);
  }

  override status(): ReturnType<ArrayBroker["status"]> {
    return { ...super.status(), nodeId: this.#nodeId };
  }

  nowMs(): number {
    return this.#clock.nowMs();
  }

  protected tellSession(effect: SessionEffect): void {
    this.#sessions.happened(effect);
  }
}
