/**
 * A service is the part of a feature that needs a member's disk, clock or peers. The state machine may use
 * none of these, so the replicated part is declared separately (state-machine/feature.ts).
 * src/node/maintenance.ts lists the services and calls these methods. Routes reach a service's other methods
 * through `NodeServices.ofMember`.
 */

import type { Metrics } from "../base/runtime/metrics.js";
import type { OverviewProblem, OverviewSection } from "./overview/report.js";

export interface MemberService {
  /**
   * Prepares the service at node startup. It runs after the node has opened its on-disk stores and before it
   * applies the first Raft log entry.
   */
  open?(): Promise<void>;
  /** Starts the service. Called once the member has caught up with the Raft log. */
  start(): void | Promise<void>;
  /** Called after each batch of commands (envelope) has been applied to the state machine. */
  applied?(): void;
  stop(): void | Promise<void>;
  metrics?(metrics: Metrics): void;
  /**
   * Returns the problems that only this member can detect. `lost` is the number of messages that sessions
   * have lost on this member in the last hour.
   */
  problems?(history: { readonly lost: number }): Iterable<OverviewProblem>;
  /** Returns the service's section of the overview. Called only on the member that serves the request. */
  overview?(mayRead: (name: string) => boolean): OverviewSection;
}
