/** The dependencies of the code that reads stored messages for consumers and shared subscriptions. */
import type { Identity } from "../../base/access/model.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { NodeBroker } from "../../replica/broker.ts";
import type { Command } from "../../state-machine/command.ts";
import type { CommandResult } from "../../state-machine/effects.ts";
import type { Machine } from "../../state-machine/machine.ts";
import type { ReadableStore, TopicSelection } from "../../store/message-store.ts";
import type { FilterSet } from "../../topics/filter-set.ts";

export interface QueueParts {
  readonly broker: Pick<NodeBroker, "submit" | "eventId" | "state"> & {
    readonly messages: Pick<NodeBroker["messages"], "trimmedThrough">;
  };
  /**
   * Returns the current state machine. This is a function because installing a snapshot replaces the
   * instance.
   */
  readonly machine: () => Machine;
  readonly store: Pick<ReadableStore, "read" | "readRecent" | "lastPosition" | "trimmedThrough">;
  readonly selection: (filters: FilterSet) => TopicSelection;
  /**
   * Returns false while this node's store lacks messages that the cluster has. A missing message must not be
   * treated as lost during that time.
   */
  readonly hasMessages: () => boolean;
  /** Returns the memory available for replicated state on the member that has the least left. */
  readonly spareBytes: () => number;
  readonly isLeader: () => boolean;
  /**
   * A clock whose `nowMs` returns the cluster-wide time that is recorded in Raft log entries, instead of this
   * node's wall-clock time.
   */
  readonly clock: Clock;
  readonly logger: Logger;
}

/** How long the leader waits before it repeats a read or a command that failed. */
export const RETRY_MS = 250;

export function submit(
  { broker }: QueueParts,
  command: Command,
  identity?: Identity,
): Promise<CommandResult> {
  return new Promise((resolve) => broker.submit(command, resolve, identity));
}
