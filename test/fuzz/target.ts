/** A fuzz target: a decoder, how to call it, and the invariants that must hold for any input. */

export interface Target {
  readonly name: string;
  /** Valid inputs to start from. */
  readonly seeds: () => readonly Uint8Array[] | Promise<readonly Uint8Array[]>;
  /** Tokens of the format that mutation alone would rarely produce. */
  readonly dictionary?: readonly (string | Uint8Array)[];
  /** The maximum input size, in bytes. */
  readonly inputBytesMax: number;
  /** Returns the largest single allocation that an input of this size may cause. */
  readonly allocationMax?: (inputBytes: number) => number;
  /** Recomputes the input's checksums in place, so that a mutated input gets past them, as deliberately forged data would. */
  readonly repair?: (input: Buffer) => void;
  /** Sets up the state for the next input. Memory allocated here does not count against that input's limit. */
  readonly prepare?: () => Promise<void>;
  /** Runs one input. Throws if an invariant is violated, but not if the decoder rejects the input in an expected way. */
  readonly run: (input: Buffer) => void | Promise<void>;
  /** Releases the target's resources after the last input. */
  readonly close?: () => void;
}

/** Names a fuzz target's module, and the source paths whose coverage is measured. */
export interface TargetPlace {
  readonly name: string;
  readonly module: string;
  readonly covers: readonly string[];
}

/** Any input may allocate this much, for fixed-size buffers. Larger allocations must be proportional to the input. */
const ALLOCATION_FREE_BYTES = 1024 * 1024;
const ALLOCATION_FACTOR = 16;

export function allocationMax(target: Target, inputBytes: number): number {
  return target.allocationMax?.(inputBytes) ?? ALLOCATION_FREE_BYTES + ALLOCATION_FACTOR * inputBytes;
}

/** The error for a violated invariant. */
export class Broken extends Error {
  constructor(what: string, options?: ErrorOptions) {
    super(what, options);
    this.name = "Broken";
  }
}

export function must(holds: boolean, what: string): asserts holds {
  if (!holds) throw new Broken(what);
}

/** Serializes a value for comparison. It ignores the sign of zero, and whether bytes are a view or a copy. */
export function said(value: object): string {
  return JSON.stringify(value, function text(this: Readonly<Record<string, unknown>>, key, plain) {
    const bytes = this[key];
    return bytes instanceof Uint8Array ? Buffer.from(bytes).toString("latin1") : plain;
  });
}
