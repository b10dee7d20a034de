/**
 * Decides which disk calls of one process fail or stall. A call may return an error, find the disk full, run out of
 * file descriptors, or take very long. The process may stop with `disk_failed` or `disk_full` only after such a fault.
 */

import { systemError } from "../disks/sim-files.ts";
import type { Chance } from "../world/chance.ts";

export type DiskCall =
  "open" | "read" | "write" | "durable write" | "sync" | "truncate" | "list" | "name" | "sync directory";

/** The result of a disk call that does not fail at once: completed, half written, or lost by a failed sync. */
export type Outcome = "done" | "half" | "lost";

/** A fault that a disk call can hit. */
export type DiskFault = keyof typeof CODES;
type Armed = Exclude<DiskFault, "disk full (ENOSPC)" | "no descriptors (EMFILE)">;

const CODES = {
  "disk call fails (EIO)": "EIO",
  "fsync fails (EIO)": "EIO",
  "write done by half": "EIO",
  "disk full (ENOSPC)": "ENOSPC",
  "no descriptors (EMFILE)": "EMFILE",
} as const;

/** Returns an error's code, or "" if it has none. */
export function codeOf(error: unknown): string {
  return error instanceof Error && "code" in error && typeof error.code === "string" ? error.code : "";
}

const GROWING: ReadonlySet<DiskCall> = new Set(["write", "durable write", "name", "sync", "sync directory"]);
const SYNCING: ReadonlySet<DiskCall> = new Set(["durable write", "sync"]);

export class DiskFaults {
  /** The pending fault, and the number of matching disk calls until it fires. */
  #armed: { readonly kind: Armed; calls: number } | null = null;
  #fullUntilMs = 0;
  #noDescriptorsUntilMs = 0;
  #slowUntilMs = 0;
  #isMet = false;
  readonly #nowMs: () => number;
  readonly #chance: Chance;
  readonly #onMet: (fault: DiskFault, call: DiskCall) => void;

  constructor(nowMs: () => number, chance: Chance, onMet: (fault: DiskFault, call: DiskCall) => void) {
    this.#nowMs = nowMs;
    this.#chance = chance;
    this.#onMet = onMet;
  }

  /** Returns whether the error is a disk error that an injected fault explains. */
  explains(error: unknown): boolean {
    return this.#isMet && /^disk_(failed|full)$/.test(codeOf(error));
  }

  arm(kind: Armed, calls: number): void {
    this.#armed = { kind, calls };
  }

  fill(forMs: number): void {
    this.#fullUntilMs = this.#nowMs() + forMs;
  }

  takeDescriptors(forMs: number): void {
    this.#noDescriptorsUntilMs = this.#nowMs() + forMs;
  }

  slowDown(forMs: number): void {
    this.#slowUntilMs = this.#nowMs() + forMs;
  }

  heal(): void {
    this.#armed = null;
    this.#fullUntilMs = 0;
    this.#noDescriptorsUntilMs = 0;
    this.#slowUntilMs = 0;
  }

  /** The extra time that a sync currently takes. */
  get waitMs(): number {
    return Math.max(0, this.#slowUntilMs - this.#nowMs());
  }

  /** Decides the result of a disk call. Throws a system error if the call fails without any effect. */
  outcome(call: DiskCall): Outcome {
    if (call === "open" && this.#nowMs() < this.#noDescriptorsUntilMs)
      this.#fails("no descriptors (EMFILE)", call);
    if (GROWING.has(call) && this.#nowMs() < this.#fullUntilMs) this.#fails("disk full (ENOSPC)", call);
    const armed = this.#armed;
    if (armed === null || !isAimedAt(armed.kind, call)) return "done";
    armed.calls -= 1;
    if (armed.calls > 0) return "done";
    this.#armed = null;
    if (armed.kind === "write done by half") {
      this.#onMet("write done by half", call);
      return "half";
    }
    if (SYNCING.has(call) && this.#chance.of(0.7)) {
      this.#isMet = true;
      this.#onMet(armed.kind, call);
      return "lost";
    }
    return this.#fails(armed.kind, call);
  }

  #fails(fault: DiskFault, call: DiskCall): never {
    this.#isMet = true;
    this.#onMet(fault, call);
    throw systemError(CODES[fault], call);
  }
}

function isAimedAt(kind: Armed, call: DiskCall): boolean {
  if (kind === "fsync fails (EIO)") return SYNCING.has(call) || call === "sync directory";
  if (kind === "write done by half") return call === "durable write" || call === "write";
  return true;
}
