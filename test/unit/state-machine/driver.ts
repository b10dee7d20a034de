/** Drives a state machine as replication would: sequences and indexes in order, and a clock that tests advance by hand. */
import type { Command, Envelope } from "../../../src/state-machine/command.ts";
import type { Applied, CommandResult } from "../../../src/state-machine/effects.ts";
import { Machine, type MachineOptions, type StateRecord } from "../../../src/state-machine/machine.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { keepChanges, recordsOf } from "../../support/kept-records.ts";

export const START_MS = 1_790_000_000_000;

export class Driver {
  machine: Machine;
  timeMs = START_MS;
  /** Whether the envelopes ask for publishers, as a node's do from cluster version 10. */
  recordsPublishers = false;
  #index = 0;
  /** Each node's incarnation and the sequence number of its last proposal. */
  readonly #origins = new Map<string, { incarnation: number; sequence: number }>();
  readonly #records = new Map<string, Uint8Array>();
  readonly #options: MachineOptions;

  constructor(options: MachineOptions = {}) {
    this.#options = options;
    this.machine = new Machine(options);
  }

  /** Applies one envelope of these commands. */
  apply(...commands: Command[]): Applied {
    return this.applyFrom("1", ...commands);
  }

  /** Applies one envelope that this node proposed. */
  applyFrom(node: string, ...commands: Command[]): Applied {
    const origin = this.#origin(node);
    origin.sequence += 1;
    const { timeMs } = this;
    const envelope = { origin: node, ...origin, timeMs, commands };
    return this.applyEnvelope(this.recordsPublishers ? { ...envelope, recordsPublishers: true } : envelope);
  }

  applyEnvelope(envelope: Envelope): Applied {
    this.#index += 1;
    return this.machine.apply(envelope, this.#index);
  }

  /** Applies an empty log entry, such as a new leader's first one. */
  skip(): void {
    this.#index += 1;
    this.machine.skip(this.#index);
  }

  /** Simulates a restart of this node: its later proposals have a new incarnation. */
  startAgain(node: string): void {
    const origin = this.#origin(node);
    origin.incarnation += 1;
    origin.sequence = 0;
  }

  /** The node's current incarnation. */
  incarnationOf(node: string): number {
    return this.#origin(node).incarnation;
  }

  /** The result of one command, applied in an envelope of its own. */
  result(command: Command): CommandResult {
    return this.apply(command).results[0]!;
  }

  /** Saves the changes to the records, as a checkpoint does. Returns the keys, with a minus before deleted ones. */
  checkpoint(): string[] {
    return keepChanges(this.machine, this.#records);
  }

  /** The checkpointed records, ordered by key. */
  records(): StateRecord[] {
    return recordsOf(this.#records).sort((a, b) => (a.key < b.key ? -1 : 1));
  }

  /** Replaces the state machine with one loaded from the last checkpoint. */
  restart(options = this.#options): void {
    this.machine = Machine.load(this.records(), options);
  }

  #origin(node: string): { incarnation: number; sequence: number } {
    return this.#origins.getOrInsert(node, { incarnation: 1, sequence: 0 });
  }
}

/** The messages of all append effects, in order. */
export function appended(applied: Applied): StoredMessage[] {
  return applied.effects.flatMap((effect) => (effect.kind === "append" ? effect.messages : []));
}

/** Describes the effects briefly: "+a" created, "-a" deleted, "~a" removed when empty, "a@3" a message of topic a at position 3. */
export function story(applied: Applied): string {
  const parts = applied.effects.map((effect) => {
    if (effect.kind === "topic-created") return `+${effect.topic.name}`;
    if (effect.kind === "topic-deleted") return `-${effect.topic.name}`;
    if (effect.kind === "name-deleted") return `${effect.kind} ${effect.name}`;
    if (effect.kind === "topic-ended") return `~${effect.topic.name}`;
    if (effect.kind === "holds-released") return `${effect.kind} ${effect.of.node}`;
    if (effect.kind === "replied") return `${effect.kind} ${effect.topic}`;
    if (effect.kind === "group-in-need") return `${effect.kind} ${effect.group}`;
    if ("consumer" in effect) return `${effect.kind} ${effect.consumer}`;
    if (effect.kind !== "append") return `${effect.kind} ${effect.session}`;
    return `[${effect.messages.map(({ topic, position }) => `${topic.name}@${position}`).join(" ")}]`;
  });
  return parts.join(" ");
}
