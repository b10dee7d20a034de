/** The memory that a command would add to the state as it is now, for the node that submits it. See footprint.ts. */

export interface Growth {
  /**
   * "lasting" stays until it is deleted. "passing" comes and goes with ordinary work: idempotency keys, the messages of shares. "session" comes with a
   * connection: a session that is not kept, or a will.
   */
  readonly kind: "lasting" | "passing" | "session";
  readonly bytes: number;
  /** It is small, and goes when the connection ends. */
  readonly leavesNothing?: boolean;
}

/** A device's state varies in length, so a replacement may be this much longer and still pass. A first retained message costs more. */
export const JITTER_BYTES = 128;

export function growthBy(kind: Growth["kind"], bytes: number): Growth | null {
  return bytes > 0 ? { kind, bytes } : null;
}
