/**
 * Leaves out heartbeats to a member that gets appends and answers them, since these do all that a heartbeat does. To Raft this is a
 * lost message.
 */
import {
  MSG_APPEND,
  MSG_APPEND_RESPONSE,
  MSG_HEARTBEAT,
  type NodeId,
  type PeerMessage,
} from "./base/types.js";

/** The answers may be to old appends while the new ones are stuck in their lane, so some heartbeats always leave. */
const LEFT_OUT_MAX = 3;

interface Member {
  /** Both since the last heartbeat was due. */
  wasSentEntries: boolean;
  hasAnswered: boolean;
  leftOut: number;
}

export class Heartbeats {
  readonly #members = new Map<NodeId, Member>();

  /** Takes every outgoing message; false for a heartbeat that need not leave. */
  isNeeded({ kind, to, entries, context }: PeerMessage): boolean {
    if (kind === MSG_APPEND && entries.length > 0) this.#member(to).wasSentEntries = true;
    // A context asks for the confirmation of a read.
    if (kind !== MSG_HEARTBEAT || context !== "") return true;
    const member = this.#member(to);
    const isNeeded = !member.wasSentEntries || !member.hasAnswered || member.leftOut === LEFT_OUT_MAX;
    member.wasSentEntries = false;
    member.hasAnswered = false;
    member.leftOut = isNeeded ? 0 : member.leftOut + 1;
    return isNeeded;
  }

  received({ kind, from, reject }: PeerMessage): void {
    if (kind === MSG_APPEND_RESPONSE && !reject) this.#member(from).hasAnswered = true;
  }

  #member(id: NodeId): Member {
    let member = this.#members.get(id);
    if (member === undefined) {
      member = { wasSentEntries: false, hasAnswered: false, leftOut: 0 };
      this.#members.set(id, member);
    }
    return member;
  }
}
