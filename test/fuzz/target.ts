/** A fuzz target: a decoder, how to call it, and the invariants that must hold for any input. */

export interface Target {
  readonly name: string;
  /** Valid inputs to start from. */
  readonly seeds: () => readonly Uint8Array[] | Promise<readonly Uint8Array[]>;
  /** Tokens of the format that mutation alone would rarely produce. */
  readonly dictionary?: readonly (string | Uint8Array)[];
  /** The maximum input size, in bytes. */
  readonly inputBytesMax: number;
  /** The largest single allocation that is allowed for an input of this size. */
  readonly allocationMax?: (inputBytes: number) => number;
  /** Fixes the input's checksums in place. Checksums stop random corruption, but not deliberately forged data. */
  readonly repair?: (input: Buffer) => void;
  /** Sets up the state for the next input. Its allocations are not attributed to the input. */
  readonly prepare?: () => Promise<void>;
  /** Runs one input. Throws if an invariant is violated, but not if the decoder rejects the input in an expected way. */
  readonly run: (input: Buffer) => void | Promise<void>;
  /** Releases the target's resources after the last input. */
  readonly close?: () => void;
}

/** A target's module, and the sources whose coverage is measured, as path prefixes from the repository's root. */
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

/** Serializes a value for comparison, ignoring whether bytes are a view or a copy, and the sign of zero. */
export function said(value: object): string {
  return JSON.stringify(value, function text(this: Readonly<Record<string, unknown>>, key, plain) {
    const bytes = this[key];
    return bytes instanceof Uint8Array ? Buffer.from(bytes).toString("latin1") : plain;
  });
}
