/**
 * The declaration of a replicated feature, which features.ts gathers. A field that every command has to decide has no default, so that a
 * forgotten one does not compile. docs/adding-a-command.md has an example.
 */

import type { Login } from "../base/access/model.js";
import type { CommandCodec } from "../base/codec/command-codec.js";
import type { Metrics } from "../base/runtime/metrics.js";
import type { Actor } from "./access/commands.js";
import type { DelayCommand, Envelope } from "./command.js";
import type { CommandResult, EffectList } from "./effects.js";
import type { Needs } from "./needs.js";
import type { RecordBatch } from "./records/record-batch.js";
import type { Meta, StateRecord } from "./records/records.js";
import type { State } from "./state.js";

export interface Feature<Commands extends { readonly kind: string }, Queries = object> {
  readonly commands: { readonly [Kind in Commands as Kind["kind"]]: CommandRules<Kind> };
  /** The fields of `State` that write its records, in that order. */
  readonly stored: readonly StoredName[];
  /** Reads those records back. */
  readonly loader: ((state: State, loading: Loading) => Loader) | null;
  /** See footprint.ts. */
  readonly memoryBytes: (state: State) => number;
  /** The part of `memoryBytes` that lies outside the heap. */
  readonly outsideBytes?: (state: State) => number;
  /** The time at which the leader has to propose a tick, if no other envelope comes; 0 for none. */
  readonly nextDueMs?: (state: State) => number;
  /** Its `runDue` stores messages, and is left out while the disks have no room for them. */
  readonly dueNeedsRoom?: true;
  /** Begins each envelope, before any feature's `runDue` can see what has expired. */
  readonly expire?: (state: State) => void;
  /** Carries out what is due, before the commands of an envelope. */
  readonly runDue?: (state: State, effects: EffectList) => void;
  /** Ends each envelope. */
  readonly settle?: (state: State, effects: EffectList) => void;
  /** Runs for an entry without an envelope: a new leader's first one, or a change of membership. */
  readonly leaderChanged?: (state: State) => void;
  /** The views through which the rest of the node reads the feature. Each becomes a field of `Machine` and of `Broker.state`. */
  queries?(state: State): Queries;
  /** Registers what every process reports of the feature. `view` is a getter because a snapshot replaces the state. */
  metrics?(metrics: Pick<Metrics, "gauge" | "gauges" | "totals">, view: () => Queries): void;
  /** The overview shows a problem for each of these that is nearly reached. */
  ceilings?(view: Queries, settings: { readonly topicsMax: number }): readonly Ceiling[];
}

export type Ceiling = readonly [subject: string, used: number, max: number, remedy: string];

export interface CommandRules<Kind> {
  /**
   * The oldest behaviour that has the command with these fields. It gives the version of the envelope, and until the group has adopted
   * it a node refuses the command, which an older member could not read.
   */
  readonly since: (command: Kind) => number;
  readonly codec: CommandCodec<Kind>;
  /** Whether the login may still do this, after a change of the access rules. `clientId` is that of a publishing session, or "". */
  readonly right: (state: State, login: Login, command: Kind, clientId: string) => boolean;
  readonly growth: GrowthRules<Kind>;
  /** True for a record that something has ended or was done, which stays true and undoes nothing newer. Some are not submitted again. */
  readonly outlivesDeadline: (command: Kind) => boolean;
  /** True if a node that has stood still may submit it all the same. Any other command of a client is refused then, as perhaps out of date. */
  readonly outlivesStall?: (command: Kind) => boolean;
  /** For a command that is or holds delayed publishes: the same with each of them changed, since the node corrects their times. */
  readonly withDelays?: (command: Kind, changed: (delay: DelayCommand) => DelayCommand) => Kind;
  /** A refused command gives a `failed` result and does not throw. */
  readonly apply: (
    state: State,
    command: Kind & { readonly actor?: Actor },
    effects: EffectList,
    envelope: Envelope,
  ) => CommandResult;
}

export interface GrowthRules<Kind> {
  /** A full disk refuses a command that "takes" room, and gives its last bytes to one that "frees" some. */
  readonly disk: (command: Kind) => "takes" | "none" | "frees";
  /**
   * Adds what the command would store, in the state as it is now, and changes nothing. test/unit/state-machine/admission.test.ts
   * compares that with what it really stores.
   */
  readonly check: (state: State, command: Kind & { readonly actor?: Actor }, needs: Needs) => void;
}

export const NO_GROWTH: GrowthRules<unknown> = { disk: () => "none", check: () => undefined };

export const FREES_DISK: GrowthRules<unknown> = { ...NO_GROWTH, disk: () => "frees" };

/** The `right` of management, and of commands that no client submits. */
export function isAdmin({ access }: State, login: Login): boolean {
  return access.rightsOf(login, "").isAdmin;
}

export interface StoredPart {
  /** About how many records `writeChanges` has to write, if they can be many. */
  readonly changedCount?: number;
  /** Writes the records that have changed since the last call. It may stop when `out` is full, and go on at the next call. */
  writeChanges(out: RecordBatch): void;
  writeAll(out: RecordBatch): void;
}

export type StoredName = {
  [Name in keyof State]: State[Name] extends StoredPart ? Name : never;
}[keyof State];

/** Both methods throw `FatalError` `store_corrupt` or `store_version`. */
export interface Loader {
  /** Records come in any order. Returns false for one of another feature. It keeps no view, because the store may use the bytes again. */
  take(record: StateRecord): boolean;
  /** After the last record, and after the features that come earlier in the table. */
  finish(meta: Meta): void;
}

/** Stops a load before it has filled the memory. */
export interface Loading {
  /** Counts a record that `take` keeps for `finish`. */
  waits(memoryBytes: number, outsideBytes?: number): void;
  /** For a `finish` that takes more memory than its records did. Throws `FatalError` `memory_too_small`. */
  checkMemory(): void;
}
