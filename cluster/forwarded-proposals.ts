/** The leader's queue of batches that followers have sent. A batch may be dropped: its submitter sends it until it is applied. */

import type { RateLimitedLog } from "../common/rate-limited-log.js";
import type { NodeId } from "./base/types.js";
import type { RaftCore } from "./raft-core.js";

export interface ForwardedProposalsOptions {
  readonly core: Pick<RaftCore, "isLeader" | "canAppend" | "append">;
  /** See `StateMachine.canRead`. */
  readonly canRead: (payload: Uint8Array) => boolean;
  readonly warnings: Pick<RateLimitedLog, "warn">;
}

/** Bounds the queue while this node's disk stalls and followers keep resending. */
const RECEIVED_BYTES_MAX = 64 * 1024 * 1024;
/** Entries in one append: the engine spreads them as arguments. */
const APPEND_ENTRIES_MAX = 1_000;

export class ForwardedProposals {
  readonly #options: ForwardedProposalsOptions;
  /** Batches received since the last round. */
  #received: Uint8Array[] = [];
  #receivedBytes = 0;

  constructor(options: ForwardedProposalsOptions) {
    this.#options = options;
  }

  /** Queues a follower's batch. An unreadable batch is dropped: in the log it would stop every node. */
  received(from: NodeId, payload: Uint8Array): void {
    const { core, canRead, warnings } = this.#options;
    if (!core.isLeader) return;
    if (this.#receivedBytes + payload.byteLength > RECEIVED_BYTES_MAX) return;
    if (!canRead(payload)) {
      warnings.warn(
        from,
        { peer: from },
        "a peer sent a command that this release cannot read, so it was not added to the Raft log",
      );
      return;
    }
    this.#received.push(payload);
    this.#receivedBytes += payload.byteLength;
  }

  /** Appends the queued batches together, which is far cheaper than one by one. */
  flush(): void {
    const { core } = this.#options;
    const payloads = this.#received;
    if (payloads.length === 0) return;
    // A new leader is usually ready long before a follower would send its batches again.
    if (core.isLeader && !core.canAppend) return;
    this.#received = [];
    this.#receivedBytes = 0;
    for (let at = 0; at < payloads.length; at += APPEND_ENTRIES_MAX) {
      core.append(payloads.slice(at, at + APPEND_ENTRIES_MAX));
    }
  }
}
