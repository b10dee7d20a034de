import type { ErrorCode } from "../../../../../src/base/errors.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../../../src/state-machine/command.ts";
import type { CommandResult, SharedItem } from "../../../../../src/state-machine/effects.ts";
import { Machine } from "../../../../../src/state-machine/machine.ts";
import type { OutgoingMessage } from "../../../../../src/state-machine/message.ts";
import type { FanoutLimits } from "../../../../../src/topics/registry.ts";
import { ArrayBroker, adoptBehaviour, type SessionEffect } from "../../../../support/array-broker.ts";
import { ArrayMessageStore } from "../../../../support/array-message-store.ts";
import { ManualClock } from "../../../../support/manual-clock.ts";
import { ROOMY } from "../../../topics/fan-out-bench.ts";

/** The replicated state and messages, which survive a node crash. */
export class Replicated {
  readonly clock = new ManualClock();
  readonly machine = new Machine();
  readonly store = new ArrayMessageStore();
  lives = 0;

  constructor(behaviour = NEWEST_CLUSTER_VERSION) {
    this.adopt(behaviour);
  }

  adopt(behaviour: number): void {
    adoptBehaviour(this.machine, behaviour);
  }
}

interface Pending {
  readonly command: Command;
  readonly done: (result: CommandResult) => void;
}

export class TestNode extends ArrayBroker {
  readonly replicated: Replicated;
  /** The submitted commands that are not committed yet, oldest first. */
  pending: Pending[] = [];
  /** If set, every command is rejected with this error code. */
  refusal: ErrorCode | null = null;
  /** If set, each command is committed at the end of the turn in which it was submitted. */
  isPrompt = true;
  readonly submitted: Command[] = [];
  /** Called for every command that this node applies, with the newest position before the command. */
  onApplied: (command: Command, result: CommandResult, head: number) => void = () => undefined;
  /** Called when the connection with this session and epoch has lost its session. */
  onDisplaced: (session: number, epoch: number) => void = () => undefined;
  /** The shared subscription listeners of the connected clients, by session number. */
  readonly members = new Map<number, (items: readonly SharedItem[]) => void>();
  readonly #name: string;
  #sequence = 0;
  #isCommitAsked = false;

  constructor(state: Replicated, limits: Partial<FanoutLimits> = {}) {
    super(state, { ...ROOMY, ...limits });
    this.replicated = state;
    state.lives += 1;
    this.#name = `n${state.lives}`;
  }

  submit(command: Command, done: (result: CommandResult) => void): void {
    this.submitted.push(command);
    if (this.refusal !== null) {
      done({ kind: "failed", code: this.refusal });
      return;
    }
    this.pending.push({ command, done });
    if (!this.isPrompt || this.#isCommitAsked) return;
    this.#isCommitAsked = true;
    this.replicated.clock.soon(() => {
      this.#isCommitAsked = false;
      if (this.isPrompt) this.commit();
    });
  }

  /** Commits the oldest `count` pending commands as one log entry, and applies it. */
  commit(count = this.pending.length): void {
    const batch = this.pending.splice(0, count);
    if (batch.length === 0) return;
    const results = this.#apply(batch);
    for (const [index, { done }] of batch.entries()) done(results[index]!);
  }

  /** Crashes the node. The first `committed` pending commands still commit. */
  die(committed = 0): void {
    this.isPrompt = false;
    const batch = this.pending.splice(0, committed);
    if (batch.length > 0) this.#apply(batch);
    this.pending = [];
    this.brokers.stop();
  }

  /** Submits a command, commits it along with all pending ones, and returns its result. */
  perform(command: Command): CommandResult {
    let given: CommandResult | null = null;
    this.submit(command, (result) => {
      given = result;
    });
    this.commit();
    return given!;
  }

  /** Publishes messages `m<position>`; returns the last position. */
  publish(
    topic: string,
    more: Partial<OutgoingMessage> & { sessionNumber?: number; count?: number } = {},
  ): number {
    const { sessionNumber = 0, count = 1, ...message } = more;
    const messages = Array.from({ length: count }, (_, index) => ({
      payload: Buffer.from(`m${this.head + 1 + index}`),
      contentType: "",
      qos: 1 as const,
      retain: false,
      expiresAtMs: 0,
      properties: new Uint8Array(0),
      ...message,
    }));
    const options = { autoCreate: true, idempotency: null, sessionNumber, receipt: null };
    const result = this.perform({ kind: "publish", topic, messages, ...options });
    if (result.kind !== "published") throw new Error(JSON.stringify(result));
    return result.lastPosition;
  }

  nowMs(): number {
    return this.replicated.clock.nowMs();
  }

  #apply(batch: readonly Pending[]): readonly CommandResult[] {
    const { machine, clock } = this.replicated;
    this.#sequence += 1;
    const applied = machine.apply(
      {
        origin: this.#name,
        incarnation: 1,
        sequence: this.#sequence,
        timeMs: clock.nowMs(),
        commands: batch.map(({ command }) => command),
      },
      machine.appliedIndex + 1,
    );
    if (applied.outcome !== "applied") throw new Error(applied.outcome);
    let { head } = this;
    for (const [index, { command }] of batch.entries()) {
      const result = applied.results[index]!;
      this.onApplied(command, result, head);
      if (result.kind === "published") head = Math.max(head, result.lastPosition);
    }
    this.carryOut(applied.effects);
    return applied.results;
  }

  protected tellSession(effect: SessionEffect): void {
    if (effect.kind === "shared-assigned") this.members.get(effect.session)?.(effect.items);
    else this.onDisplaced(effect.session, effect.epoch);
  }
}
