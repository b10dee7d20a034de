/**
 * Keeps reporting an edge that vanished without shutting down, after the cluster has declared it down. An edge
 * gets a new name at each start, so any edge that connects at about that time or later is its replacement.
 */
import { formatSpan } from "../../common/format.ts";
import type { Clock } from "../base/runtime/clock.ts";
import { isEdge, nodeOfWorker } from "../state-machine/effects.ts";
import type { OverviewProblem } from "./overview/base/report.ts";
import { HOUR_MS, problem } from "./overview/health/problems.ts";
import type { MemberService } from "./service.ts";

export interface LostEdgesOptions {
  readonly nodes: () => { readonly edgeCount: number; up(): Iterable<{ readonly node: string }> };
  /** How long an edge may be unreachable before it is declared down. */
  readonly goneAfterMs: number;
  readonly clock: Pick<Clock, "monotonicMs">;
}

/** The connection time of an edge that cannot be a replacement, because it is old or has replaced another. */
const NOT_NEW = Number.NEGATIVE_INFINITY;

export class LostEdges implements MemberService {
  readonly #options: LostEdgesOptions;
  #connectedAtMs = new Map<string, number>();
  #lost: { readonly name: string; readonly atMs: number }[] = [];
  #edgeCount = 0;

  constructor(options: LostEdgesOptions) {
    this.#options = options;
  }

  start(): void {
    this.#update(NOT_NEW);
  }

  stop(): void {
    this.#lost = [];
  }

  applied(): void {
    if (this.#options.nodes().edgeCount !== this.#edgeCount) this.#update();
  }

  /** Notes that this member, as the leader, has declared the process `name` down because it was silent. */
  declaredDown(name: string): void {
    if (isStandaloneEdge(name)) this.#lost.push({ name, atMs: this.#options.clock.monotonicMs() });
  }

  problems(): readonly OverviewProblem[] {
    this.#update();
    const nowMs = this.#options.clock.monotonicMs();
    return this.#lost.map(({ name, atMs }) =>
      problem("edge_silent", false, {
        node: name,
        cause: `Edge ${name} stopped responding without shutting down, and was declared down ${formatSpan(Math.round(nowMs - atMs))} ago.`,
        remedy:
          "Read its log, check its network, and start it again. This is listed until an edge connects, or for an hour.",
      }),
    );
  }

  #update(newAtMs?: number): void {
    const { nodes, goneAfterMs, clock } = this.#options;
    const nowMs = clock.monotonicMs();
    const names = [...nodes().up()].map(({ node }) => node).filter(isStandaloneEdge);
    const connected = new Map(names.map((name) => [name, this.#connectedAtMs.get(name) ?? newAtMs ?? nowMs]));
    this.#lost = this.#lost.filter(({ atMs }) => {
      // A service manager may restart an edge before the cluster has noticed that it died.
      const replacement = names.find((name) => (connected.get(name) ?? NOT_NEW) >= atMs - 2 * goneAfterMs);
      if (replacement !== undefined) connected.set(replacement, NOT_NEW);
      return replacement === undefined && nowMs - atMs < HOUR_MS;
    });
    this.#connectedAtMs = connected;
    this.#edgeCount = nodes().edgeCount;
  }
}

/** Returns whether `name` is an edge that runs on its own. A node restarts its workers itself. */
function isStandaloneEdge(name: string): boolean {
  return isEdge(name) && nodeOfWorker(name) === null;
}
