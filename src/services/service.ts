/**
 * The declaration of the part of a feature that needs a member's disk, clock or peers. The state machine may use none of those, so
 * the replicated part has a declaration of its own (state-machine/feature.ts). src/node/upkeep.ts lists the services and calls
 * these methods. A route reaches a service's other methods through `NodeServices.ofMember`.
 */

import type { Metrics } from "../base/runtime/metrics.js";
import type { OverviewSection, Problem } from "./overview/report.js";

export interface Service {
  /** Runs when the stores are open, before the first entry is applied. */
  open?(): Promise<void>;
  /** Runs once the member has caught up. */
  start(): void | Promise<void>;
  /** Runs after each envelope. */
  applied?(): void;
  stop(): void | Promise<void>;
  metrics?(metrics: Metrics): void;
  /** The problems that only this member can see. `lost` counts the messages that sessions have lost here in the last hour. */
  problems?(history: { readonly lost: number }): Iterable<Problem>;
  /** Its part of the overview, when this member is the one that is asked. */
  overview?(mayRead: (name: string) => boolean): OverviewSection;
}
