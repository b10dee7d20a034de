/**
 * Tracks which features are in use, their total size and their earliest timer, so that a log entry of
 * ordinary messages does not call the other features.
 *
 * A feature is in use while it has memory or a timer. Features do not report when that begins, so none can
 * forget to: every due timer, and every command other than a publish or delivery progress, activates all of
 * them. The unused ones are dropped again before the next entry.
 */

import type { StateSize } from "../base/limits/limits.ts";
import type { Command } from "./command.ts";
import { FEATURES, IN_HOOK_ORDER, stateSizeOf } from "./features.ts";
import type { State } from "./state.ts";

const ALL_APPEND_HOOKS = appendHooksOf(FEATURES);

export class ActiveFeatures {
  readonly #state: State;
  #list = FEATURES;
  /** Whether all features were activated, and the unused ones have not been dropped since. */
  #hasUnused = true;
  #size: StateSize | null = null;
  #nextDueMs: number | null = null;

  constructor(state: State) {
    this.#state = state;
    this.activateAll();
  }

  /** The features that may be in use, in the order of features.ts. */
  get list(): typeof FEATURES {
    return this.#list;
  }

  /** The estimated memory use of the state. It is computed at most once per log entry. */
  get size(): StateSize {
    this.#size ??= stateSizeOf(this.#state, this.list);
    return this.#size;
  }

  /** See `Machine.nextDueMs`. With `hasCapacity`, it is computed at most once per log entry. */
  nextDueMs(hasCapacity: boolean): number {
    if (!hasCapacity) return this.#earliestMs(false);
    this.#nextDueMs ??= this.#earliestMs(true);
    return this.#nextDueMs;
  }

  /**
   * Selects the features for a batch of commands. Call it once the state has the batch's time, and before
   * any feature runs. Returns whether a timer is due.
   */
  begin(commands: readonly Command[]): boolean {
    const dueMs = this.nextDueMs(true);
    const isDue = dueMs !== 0 && dueMs <= this.#state.timeMs;
    if (isDue || !commands.every(isMessageTraffic)) this.activateAll();
    else this.#dropUnused();
    return isDue;
  }

  /** Activates all features. Call it when the state changes outside a batch of commands. */
  activateAll(): void {
    this.#list = FEATURES;
    this.#state.appendHooks = ALL_APPEND_HOOKS;
    this.#hasUnused = true;
    this.#clearTotals();
  }

  #dropUnused(): void {
    if (this.#hasUnused) {
      this.#list = featuresInUse(this.#state);
      this.#state.appendHooks = appendHooksOf(this.#list);
    }
    this.#hasUnused = false;
    this.#clearTotals();
  }

  #clearTotals(): void {
    this.#size = null;
    this.#nextDueMs = null;
  }

  #earliestMs(hasCapacity: boolean): number {
    let dueMs = 0;
    for (const { nextDueMs, dueNeedsCapacity } of this.list)
      if (hasCapacity || dueNeedsCapacity !== true) dueMs = earlier(dueMs, nextDueMs?.(this.#state) ?? 0);
    return dueMs;
  }
}

function isMessageTraffic({ kind }: Command): boolean {
  return kind === "publish" || kind === "progress";
}

function featuresInUse(state: State): typeof FEATURES {
  return FEATURES.filter(
    ({ isAlwaysActive, memoryBytes, nextDueMs }) =>
      isAlwaysActive === true || memoryBytes(state) !== 0 || (nextDueMs?.(state) ?? 0) !== 0,
  );
}

function appendHooksOf(features: typeof FEATURES): State["appendHooks"] {
  const hooks: State["appendHooks"][number][] = [];
  for (const feature of IN_HOOK_ORDER)
    if (feature.onMessage !== undefined && features.includes(feature)) hooks.push(feature.onMessage.appended);
  return hooks;
}

/** Returns the earlier of two due times, where 0 means never. */
function earlier(oneMs: number, otherMs: number): number {
  return oneMs === 0 || (otherMs !== 0 && otherMs < oneMs) ? otherMs : oneMs;
}
