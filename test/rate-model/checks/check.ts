/** What the checks have in common. */
import type { History } from "../history.ts";
import type { Queue } from "./queues.ts";

/** Something that a rule forbids. `rule` is the same for all violations of one kind. */
export interface Violation {
  readonly rule: string;
  readonly detail: string;
}

export type Check = (history: History, queues: readonly Queue[]) => Iterable<Violation>;

/** The time within which the server must react to anything that the rate limit may not delay. */
export const PROMPT_MS = 1_000;
export const BURST_MS = 1_000;

export function seconds(ms: number): string {
  return `${(ms / 1_000).toFixed(3)} s`;
}

/** Returns whether a stall long enough for commands to time out overlaps the period, or ended just before it. */
export function isInOutage({ program }: History, fromMs: number, toMs: number): boolean {
  return program.stalls.some(
    (stall) => stall.toMs - stall.fromMs > 8_000 && stall.fromMs <= toMs && fromMs <= stall.toMs + PROMPT_MS,
  );
}
