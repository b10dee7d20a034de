/**
 * Saves messages by letting the leader skip heartbeats to a follower that is receiving and acknowledging
 * appends. Those appends already show both sides that the other is alive. To Raft, a skipped heartbeat is
 * just a lost message, which it tolerates.
 */
import {
  MSG_APPEND,
  MSG_APPEND_RESPONSE,
  MSG_HEARTBEAT,
  type NodeId,
  type PeerMessage,
} from "./base/types.ts";

/**
 * The maximum number of heartbeats in a row that the leader skips because a follower is acknowledging
 * appends. A limit is needed because late acknowledgements do not prove that the follower still hears from
 * the leader. Newer appends may be stuck in the send queue, and without heartbeats the follower would start
 * an election.
 */
const SKIPPED_MAX = 3;

interface Member {
  /**
   * Whether the leader has sent this follower entries since the last heartbeat was due. If so, and the
   * follower has acknowledged an append, the next heartbeat is redundant and can be skipped.
   */
  wasSentEntries: boolean;
  hasAcknowledged: boolean;
  skipped: number;
}

export class Heartbeats {
  readonly #members = new Map<NodeId, Member>();

  /**
   * Returns whether an outgoing Raft message needs to be sent. It is false only for a heartbeat to a follower
   * that has just received and acknowledged appends. Call it for every outgoing message, because it also
   * records those appends.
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
