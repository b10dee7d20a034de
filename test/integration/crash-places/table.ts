/** Collects a campaign's results for each crash point, separately for a single node and for a cluster of three. */
import { CRASH_POINTS, type CrashPoint } from "../../../cluster/ready-loop.ts";

export type Scope = "one node" | "one of three";

interface Row {
  readonly name: string;
  readonly rounds: number;
  readonly violations: number;
}

export class Table {
  readonly #rows = new Map<string, { hits: number; violations: number }>();

  add(scope: Scope, point: string, hit: boolean, violations: number): void {
    const name = `${scope}: ${point}`;
    const row = this.#rows.getOrInsert(name, { hits: 0, violations: 0 });
    row.hits += Number(hit);
    row.violations += violations;
  }

  /** Returns one row per crash point. A row counts only the rounds that reached the point. */
  rows(): readonly Row[] {
    return [...this.#rows].map(([name, { hits, violations }]) => ({ name, rounds: hits, violations }));
  }

  /** Returns the named crash points that no round of this scope reached. */
  unreached(scope: Scope): readonly CrashPoint[] {
    return CRASH_POINTS.filter((point) => (this.#rows.get(`${scope}: ${point}`)?.hits ?? 0) === 0);
  }
}
