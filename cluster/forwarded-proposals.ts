/**
 * The leader's queue of proposals that followers have forwarded to it. The leader may safely drop a proposal,
 * because the follower keeps resending it until it has been applied.
 */

import type { RateLimitedLog } from "../common/rate-limited-log.ts";
import type { NodeId } from "./base/types.ts";
import type { RaftCore } from "./engine/raft-core.ts";

export interface ForwardedProposalsOptions {
  readonly core: Pick<RaftCore, "isLeader" | "canAppend" | "append">;
  /** Returns whether the state machine can decode the payload. See `StateMachine.canRead`. */
  readonly canRead: (payload: Uint8Array) => boolean;
  readonly warnings: Pick<RateLimitedLog, "warn">;
}

/**
 * The maximum bytes of followers' proposals that the leader queues before appending them to its log. The
 * queue grows when the leader's disk stalls and followers keep resending.
 */
const RECEIVED_BYTES_MAX = 64 * 1024 * 1024;
/**
 * The maximum number of entries passed to the Raft library in one call. The library turns them into separate
 * function arguments (`...entries`), so too many would overflow the stack.
 */
const APPEND_ENTRIES_MAX = 1_000;

export class ForwardedProposals {
  readonly #options: ForwardedProposalsOptions;
  /**
   * The proposals that followers have forwarded to this leader, and that it has not yet appended to the Raft
   * log.
   */
  #received: Uint8Array[] = [];
  #receivedBytes = 0;

  constructor(options: ForwardedProposalsOptions) {
    this.#options = options;
  }

  /**
   * On the leader, queues a proposal that the follower `from` has forwarded. A proposal that cannot be
   * decoded is dropped. If it were committed, every node would fail to apply it and stop.
   */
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

  /**
   * Appends all queued proposals from followers to the Raft log together, which is far cheaper than one by
   * one.
   */
  flush(): void {
    const { core } = this.#options;
    const payloads = this.#received;
    if (payloads.length === 0) return;
    // A new leader accepts no proposals until it has applied the entries from earlier terms. Leave the
    // forwarded proposals queued until then. That is usually much faster than dropping them and waiting for
    // the followers to resend.
    if (core.isLeader && !core.canAppend) return;
    this.#received = [];
    this.#receivedBytes = 0;
    for (let at = 0; at < payloads.length; at += APPEND_ENTRIES_MAX) {
      core.append(payloads.slice(at, at + APPEND_ENTRIES_MAX));
    }
  }
}
