/**
 * Defines the lifecycle of a service: code on a Raft member that uses the disk, the clock or other nodes. The
 * deterministic state machine may use none of these, so a feature puts such code in a service and its
 * replicated logic in the state machine (state-machine/feature.ts).
 *
 * src/node/maintenance.ts lists the services and calls the lifecycle methods. HTTP handlers reach a service
 * through `NodeServices.ofMember`.
 */

import type { Metrics } from "../base/runtime/metrics.ts";
import type { OverviewProblem, OverviewSection } from "./overview/base/report.ts";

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
   * Returns the health problems that this service sees on the local node, for the cluster overview that
   * operators read. `history.lost` is the number of messages that MQTT sessions have lost on this node in the
   * last hour.
   */
  problems?(history: { readonly lost: number }): Iterable<OverviewProblem>;
  /**
   * Returns this service's section of the cluster overview, the status report for operators. It is called
   * only on the Raft member that handles the HTTP request for the overview.
   */
  overview?(mayRead: (name: string) => boolean): OverviewSection;
}
