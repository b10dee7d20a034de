/**
 * Defines the interface that each feature of the state machine implements; features.ts lists them all. Fields
 * that every command must specify have no default, so that forgetting one is a compile error. See
 * docs/contributing/adding-a-command.md for an example.
 */

import type { Identity } from "../base/access/model.ts";
import type { CommandCodec } from "../base/codec/command-codec.ts";
import type { Metrics } from "../base/runtime/metrics.ts";
import type { CommandActor } from "./access/commands.ts";
import type { Command, DelayCommand, Envelope } from "./command.ts";
import type { CommandResult, EffectList } from "./effects.ts";
import type { Reacting } from "./hooks.ts";
import type { Needs } from "./needs.ts";
import type { RecordBatch } from "./records/record-batch.ts";
import type { Meta, StateRecord } from "./records/records.ts";
import type { State } from "./state.ts";

export interface Feature<Commands extends { readonly kind: string }, Queries = object>
  extends Reacting<State> {
  readonly commands: { readonly [Kind in Commands as Kind["kind"]]: CommandRules<Kind> };
  /**
   * The names of the `State` fields that hold this feature's persistent data. They are saved to disk in this
   * order.
   */
  readonly stored: readonly StoredName[];
  /** Creates the loader that reads the feature's stored records, or `null` if the feature stores none. */
  readonly loader: ((state: State, loading: Loading) => Loader) | null;
  /**
   * Whether the feature takes part in every log entry. By default, an entry of ordinary messages skips a
   * feature that has neither memory nor a timer (see active-features.ts). Set this if a publish can create
   * the feature's first data, or if `expire` or `settle` has work to do without any.
   */
  readonly isAlwaysActive?: true;
  /** Returns the feature's estimated memory use in bytes, from running totals. See footprint.ts. */
  readonly memoryBytes: (state: State) => number;
  /** Returns the part of `memoryBytes` that is allocated outside the V8 heap. */
  readonly outsideBytes?: (state: State) => number;
  /**
   * Returns when the feature's next timer fires, on the cluster's replicated clock, or 0 if it has none.
   * Timers fire only when a log entry is applied, so the leader proposes a no-op `tick` command at that time
   * unless another entry arrives.
   */
  readonly nextDueMs?: (state: State) => number;
  /** Whether the feature's timers store messages. If so, `runDue` is skipped while the disks are full. */
  readonly dueNeedsCapacity?: true;
  /**
   * Removes the feature's expired data, such as old idempotency keys, at the start of each batch of commands.
   * It is called for all features before any timer runs (`runDue`), so that timers never see expired data.
   */
  readonly expire?: (state: State) => void;
  /** Runs the feature's due timers before a batch's commands, if any feature's `nextDueMs` has come. */
  readonly runDue?: (state: State, effects: EffectList) => void;
  /** Finishes the feature's work after the commands of each batch are applied. */
  readonly settle?: (state: State, effects: EffectList) => void;
  /** Runs for a log entry without commands: a new leader's first entry, or a membership change. */
  readonly leaderChanged?: (state: State) => void;
  /**
   * Returns the objects and functions with which code outside the state machine reads this feature's data.
   * Each property of the result becomes a field of `Machine` and of `Broker.state`.
   */
  queries?(state: State): Queries;
  /**
   * Registers the feature's metrics, which every process reports. `view` is a function because installing a
   * snapshot replaces the state.
   */
  metrics?(metrics: Pick<Metrics, "gauge" | "gauges" | "totals">, view: () => Queries): void;
  /**
   * Returns the feature's limits and their current usage. The cluster overview reports a problem for each
   * limit that is nearly reached.
   */
  ceilings?(view: Queries, settings: { readonly topicsMax: number }): readonly FeatureLimit[];
  /**
   * Creates an observer of the writes that a process rejects for lack of disk space. The state machine never
   * sees those, so the observer must `submit` a command for any change of the state.
   */
  observeRefusals?(view: () => Queries, submit: (command: Command) => void): RefusalObserver;
}

/** See `Feature.observeRefusals`, and replica/admission/full-signal.ts, which calls it. */
export interface RefusalObserver {
  /** Records that a command of `user` was rejected with `disk_full`. */
  refused(user: string, needs: Needs): void;
  /**
   * Runs periodically while any user is out of disk space. `recovered` lists the users who have ceased to be
   * since the last call. `nowMs` is the process's monotonic time.
   */
  review(nowMs: number, recovered: readonly string[]): void;
}

export type FeatureLimit = readonly [subject: string, used: number, max: number, remedy: string];

export interface CommandRules<Kind> {
  /**
   * Returns the lowest cluster version that supports the command with these fields. It determines the format
   * version of the batch. Nodes reject the command until the cluster has adopted that version, because an
   * older member could not decode it. Only a command that `BASE_FORMAT_VERSION` fully supports may omit it,
   * which test/unit/state-machine/features.test.ts checks. `apply` must not reject a command for needing
   * that version, because it also replays older entries.
   */
  readonly since?: (command: Kind) => number;
  readonly codec: CommandCodec<Kind>;
  /**
   * Returns whether a client may run the command. It is called if permissions changed while the command was
   * on its way through the Raft log. `clientId` is the publisher's MQTT client id, or "" if there is none.
   */
  readonly isAuthorized: (state: State, identity: Identity, command: Kind, clientId: string) => boolean;
  readonly growth: GrowthRules<Kind>;
  /**
   * Returns whether the command is applied even if it reaches the Raft log after its deadline. Return true
   * for commands that only record that something has ended, such as a logout. Applying those late does no
   * harm, whereas a rejected one might never be sent again.
   */
  readonly outlivesDeadline: (command: Kind) => boolean;
  /**
   * Returns whether a node accepts this command from a client right after the node's process was frozen. By
   * default it does not, because the request may have sat unread in a socket for so long that the client has
   * given up.
   */
  readonly outlivesStall?: (command: Kind) => boolean;
  /**
   * Returns `command` with each delayed publish in it replaced by the result of calling `changed` on that
   * publish. The node uses this to adjust due times, so that no message is published early. This function is
   * defined only for kinds of command that are or can contain a delayed publish.
   */
  readonly withDelays?: (command: Kind, changed: (delay: DelayCommand) => DelayCommand) => Kind;
  /**
   * Applies the command to the state. A rejected command must return a `failed` result instead of throwing.
   */
  readonly apply: (
    state: State,
    command: Kind & { readonly actor?: CommandActor },
    effects: EffectList,
    envelope: Envelope,
  ) => CommandResult;
}

export interface GrowthRules<Kind> {
  /**
   * Returns the command's effect on disk space. When the disk is full, a command that "takes" space is
   * rejected, and one that "frees" space may use the last free bytes.
   */
  readonly disk: (command: Kind) => "takes" | "none" | "frees";
  /**
   * Adds to `needs` what the command would store given the current state, without changing the state.
   * test/unit/state-machine/admission.test.ts compares this estimate with what the command really stores.
   */
  readonly check: (state: State, command: Kind & { readonly actor?: CommandActor }, needs: Needs) => void;
}

export const NO_GROWTH: GrowthRules<unknown> = { disk: () => "none", check: () => undefined };

export const FREES_DISK: GrowthRules<unknown> = { ...NO_GROWTH, disk: () => "frees" };

/**
 * Returns whether a client is an administrator. Management commands use this as their permission check. So do
 * the broker's internal commands, because every kind of command must name a check.
 */
export function isAdmin({ access }: State, identity: Identity): boolean {
  return access.permissionsOf(identity, "").isAdmin;
}

export interface StoredPart {
  /**
   * The approximate number of records that `writeChanges` has to write. It may be omitted if there are never
   * many.
   */
  readonly changedCount?: number;
  /**
   * Writes the records that have changed since the last call. It may stop when `out` is full, and resume at
   * the next call.
   */
  writeChanges(out: RecordBatch): void;
  writeAll(out: RecordBatch): void;
}

export type StoredName = {
  [Name in keyof State]: State[Name] extends StoredPart ? Name : never;
}[keyof State];

/**
 * Rebuilds one feature's state from stored records. Both methods may throw `FatalError` `store_corrupt` or
 * `store_version`.
 */
export interface Loader {
  /**
   * Loads one record, or returns false if it belongs to another feature. Records arrive in any order. The
   * loader must copy any bytes that it keeps, because the store may reuse the buffer.
   */
  take(record: StateRecord): boolean;
  /**
   * Completes the loading. It is called after the last record, for each feature in the order of features.ts.
   */
  finish(meta: Meta): void;
}

/** Tracks memory use while the state is loaded, so that loading fails before the memory is exhausted. */
export interface Loading {
  /**
   * Reports the memory of a record that has been read from disk but cannot be added to the state until all
   * records are read. It is counted so that loading can stop before memory runs out. `outsideBytes` is the
   * part outside the V8 heap.
   */
  waits(memoryBytes: number, outsideBytes?: number): void;
  /**
   * Throws `FatalError` `memory_too_small` if the loaded state no longer fits in memory. This is checked
   * automatically after each record. A loader that allocates more memory after the last record, in
   * `Loader.finish`, must call this itself.
   */
  checkMemory(): void;
}
