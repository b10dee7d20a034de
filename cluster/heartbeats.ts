/**
 * Skips heartbeats to a member that is receiving and acknowledging appends, because an append does everything
 * that a heartbeat does. This is safe because Raft tolerates message loss.
 */
import {
  MSG_APPEND,
  MSG_APPEND_RESPONSE,
  MSG_HEARTBEAT,
  type NodeId,
  type PeerMessage,
} from "./base/types.js";

/**
 * The maximum number of consecutive heartbeats to skip. A member may be acknowledging old appends while new
 * ones are stuck in the send queue, so some heartbeats must always be sent.
 */
const SKIPPED_MAX = 3;

interface Member {
  /**
   * Whether the leader sent this follower entries during the current heartbeat interval. If the follower also
   * acknowledged an append (`hasAcknowledged`), the next heartbeat may be skipped.
   */
  wasSentEntries: boolean;
  hasAcknowledged: boolean;
  skipped: number;
}

export class Heartbeats {
  readonly #members = new Map<NodeId, Member>();

  /**
   * Returns false if the message is a heartbeat that can be skipped. Must be called for every outgoing Raft
   * message.
   */
  isNeeded({ kind, to, entries, context }: PeerMessage): boolean {
    if (kind === MSG_APPEND && entries.length > 0) this.#member(to).wasSentEntries = true;
    // Never skip a heartbeat that has a context, because it confirms leadership for a linearizable read.
    if (kind !== MSG_HEARTBEAT || context !== "") return true;
    const member = this.#member(to);
    const isNeeded = !member.wasSentEntries || !member.hasAcknowledged || member.skipped === SKIPPED_MAX;
    member.wasSentEntries = false;
    member.hasAcknowledged = false;
    member.skipped = isNeeded ? 0 : member.skipped + 1;
    return isNeeded;
  }

  received({ kind, from, reject }: PeerMessage): void {
    if (kind === MSG_APPEND_RESPONSE && !reject) this.#member(from).hasAcknowledged = true;
  }

  #member(id: NodeId): Member {
    let member = this.#members.get(id);
    if (member === undefined) {
      member = { wasSentEntries: false, hasAcknowledged: false, skipped: 0 };
      this.#members.set(id, member);
    }
    return member;
  }
}
