/**
 * What the cluster has observed of each issuer's tokens: how far ahead they are dated, and whether they have ids.
 * Revocations depend on both. Nothing is kept for a single token, and only the state machine modifies this table.
 */

/**
 * The kinds of observation. Their order is part of the stored format.
 *
 * - "lead": a token's `iat` was ahead of the cluster's clock, by an amount that a revocation allows for.
 * - "excessive-lead": it was further ahead than that.
 * - "id", "no-id": a token had an id, or had none.
 */
export const OBSERVATION_KINDS = ["lead", "excessive-lead", "id", "no-id"] as const;

export type ObservationKind = (typeof OBSERVATION_KINDS)[number];

export interface Observation {
  readonly kind: ObservationKind;
  /** How far the token's `iat` was ahead, or 0 for the kinds about ids. */
  readonly leadMs: number;
}

export interface StoredObservation extends Observation {
  /** The log time at which the observation is forgotten. */
  readonly endsAtMs: number;
}

/** A lead is remembered only briefly, because nothing shows that a clock has been corrected. */
const LEAD_MEMORY_MS = 5 * 60_000;
const ID_MEMORY_MS = 15 * 86_400_000;
const NONE: readonly StoredObservation[] = [];

/**
 * Returns how long an observation is remembered at least. For a lead, that is until after the token's own `iat`.
 * It is stored for twice as long, so that steady traffic has to renew it only once in this time.
 */
function memoryMsOf({ kind, leadMs }: Observation): number {
  return kind === "id" || kind === "no-id" ? ID_MEMORY_MS : LEAD_MEMORY_MS + leadMs;
}

export class TokenObservations {
  readonly #byIssuer = new Map<string, readonly StoredObservation[]>();

  get size(): number {
    return this.#byIssuer.size;
  }

  issuers(): Iterable<string> {
    return this.#byIssuer.keys();
  }

  of(issuer: string): readonly StoredObservation[] {
    return this.#byIssuer.get(issuer) ?? NONE;
  }

  /** Returns the largest `leadMs` among the remembered observations of a kind, or `null` if there are none. */
  largest(issuer: string, kind: ObservationKind, nowMs: number): number | null {
    const remembered = this.of(issuer).filter((it) => it.kind === kind && it.endsAtMs > nowMs);
    return remembered.length === 0 ? null : Math.max(...remembered.map(({ leadMs }) => leadMs));
  }

  /** Returns whether an observation adds nothing to those that are stored. */
  covers(issuer: string, seen: Observation, nowMs: number): boolean {
    const untilMs = nowMs + memoryMsOf(seen);
    return this.of(issuer).some(
      ({ kind, leadMs, endsAtMs }) => kind === seen.kind && leadMs >= seen.leadMs && endsAtMs >= untilMs,
    );
  }

  /**
   * Stores an observation that `covers` does not know. It replaces those with a smaller lead, and a larger one is
   * about to end, so an issuer has at most two of each kind.
   */
  add(issuer: string, { kind, leadMs }: Observation, nowMs: number): void {
    const kept = this.of(issuer).filter(
      (it) => it.endsAtMs > nowMs && (it.kind !== kind || it.leadMs > leadMs),
    );
    this.set(issuer, [...kept, { kind, leadMs, endsAtMs: nowMs + 2 * memoryMsOf({ kind, leadMs }) }]);
  }

  /** Replaces an issuer's observations. An empty list removes the issuer. */
  set(issuer: string, observations: readonly StoredObservation[]): void {
    if (observations.length === 0) this.#byIssuer.delete(issuer);
    else this.#byIssuer.set(issuer, observations);
  }
}
