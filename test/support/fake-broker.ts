/**
 * A broker for tests of protocol servers: the production submitter, state machine and topic brokers, with messages in an array.
 * There is no Raft log: a proposal is applied at the end of the event loop turn, unless the test holds commits.
 */

import type { Identity } from "../../src/base/access/model.ts";
import type { ErrorCode } from "../../src/base/errors.ts";
import { limits } from "../../src/base/limits/limits.ts";
import { type Clock, systemClock } from "../../src/base/runtime/clock.ts";
import { decodeEnvelope } from "../../src/commands/decode.ts";
import type { WhenInvalid } from "../../src/replica/admission/ledger.ts";
import type { SessionListener } from "../../src/replica/broker.ts";
import { SessionEvents } from "../../src/replica/client-events.ts";
import { withActor } from "../../src/replica/local-broker.ts";
import { Submitter } from "../../src/replica/submitting/submitter.ts";
import { NEWEST_CLUSTER_VERSION } from "../../src/state-machine/cluster-version.ts";
import type { Command, PublishCommand } from "../../src/state-machine/command.ts";
import type { CommandResult } from "../../src/state-machine/effects.ts";
import { Machine } from "../../src/state-machine/machine.ts";
import { admissionOf } from "./admission.ts";
import { ArrayBroker, adoptBehaviour, FANOUT_LIMITS, type SessionEffect } from "./array-broker.ts";
import { ArrayMessageStore } from "./array-message-store.ts";
import { keepChanges, recordsOf } from "./kept-records.ts";

export class FakeBroker extends ArrayBroker {
  /** Every command that was submitted. */
  readonly commands: Command[] = [];
  /** If set, every command is rejected with this error code. */
  refusal: ErrorCode | null = null;
  timeMs = 1_700_000_000_000;
  readonly #submitter: Submitter;
  #proposed: Uint8Array[] = [];
  readonly #sessions = new SessionEvents("1", () => 1);
  #isHeld = false;
  #lost: Command["kind"] | null = null;
  #isReplacing = false;
  /** The state records from which `#copy` loads a state machine. */
  readonly #records = new Map<string, Uint8Array>();

  constructor(clock: Clock = systemClock, behaviour = NEWEST_CLUSTER_VERSION, fanout = FANOUT_LIMITS) {
    super({ machine: new Machine(), store: new ArrayMessageStore(), clock }, fanout);
    this.#submitter = new Submitter({
      origin: "1",
      incarnation: () => 1,
      propose: (payload) => this.#propose(payload),
      isLeader: () => true,
      ...admissionOf(() => this.machine, { unavailability: () => this.refusal }),
      clock: { ...clock, nowMs: () => this.timeMs },
      publishSeconds: { observe: () => undefined },
      limits,
    });
    this.turns.real = this.#submitter.writes;
    adoptBehaviour(this.machine, behaviour);
  }

  /** Delays all commits until the returned function is called. */
  holdCommits(): () => void {
    this.#isHeld = true;
    return () => {
      this.#isHeld = false;
      this.#apply();
    };
  }

  /** The publishes that were submitted. */
  get publishes(): readonly PublishCommand[] {
    return this.commands.filter((command) => command.kind === "publish");
  }

  /** Advances the time, and applies a tick so that due timers fire. */
  async advance(ms: number): Promise<void> {
    this.timeMs += ms;
    await this.perform({ kind: "tick" });
  }

  /** Applies a command from another node, as if it had been committed to the log. */
  performElsewhere(node: string, command: Command): CommandResult {
    const sequence = this.machine.origins.lastOf(node).sequence + 1;
    const envelope = { origin: node, incarnation: 1, sequence, timeMs: this.timeMs, commands: [command] };
    const applied = this.machine.apply(envelope, this.machine.appliedIndex + 1);
    this.carryOut(applied.effects);
    return applied.results[0] ?? { kind: "failed", code: "internal" };
  }

  /** The next command of this kind is applied normally, but its caller gets `outcome_unknown`. */
  loseNext(kind: Command["kind"]): void {
    this.#lost = kind;
  }

  /** Simulates installing a snapshot: `change` modifies the sessions, and no effects announce the changes. */
  replaceState(change: () => void): void {
    const before = this.#copy();
    this.#isReplacing = true;
    change();
    this.#isReplacing = false;
    this.#sessions.restored(before, this.machine);
  }

  submit(
    asked: Command,
    done: (result: CommandResult) => void,
    identity?: Identity,
    whenInvalid?: WhenInvalid,
  ): void {
    this.commands.push(asked);
    const command = withActor(this.machine, asked, identity, whenInvalid === "dead-letter");
    if (command.kind !== this.#lost) {
      this.#submitter.submit(command, done);
      return;
    }
    this.#lost = null;
    this.#submitter.submit(command, () => done({ kind: "failed", code: "outcome_unknown" }));
  }

  /** Submits a command, and resolves with its result. */
  perform(command: Command): Promise<CommandResult> {
    return new Promise((resolve) => this.submit(command, resolve));
  }

  override listenToSessions(listener: SessionListener): void {
    this.#sessions.listen(listener);
  }

  nowMs(): number {
    return this.timeMs;
  }

  #copy(): Machine {
    keepChanges(this.machine, this.#records);
    return Machine.load(recordsOf(this.#records));
  }

  #propose(payload: Uint8Array): boolean {
    this.#proposed.push(payload);
    setImmediate(() => this.#apply());
    return true;
  }

  #apply(): void {
    while (!this.#isHeld) {
      const payload = this.#proposed.shift();
      if (payload === undefined) return;
      const applied = this.machine.apply(decodeEnvelope(payload), this.machine.appliedIndex + 1);
      this.carryOut(applied.effects);
      this.#submitter.applied(applied);
    }
  }

  protected tellSession(effect: SessionEffect): void {
    if (!this.#isReplacing) this.#sessions.happened(effect);
  }
}
