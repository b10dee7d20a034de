/**
 * After each commit the engine sends every member a notice: an append without entries. Under steady publishing the next append
 * carries the same commit index a moment later, so the notice waits for it and is dropped. To Raft this is a delayed or lost message.
 */
import { MSG_APPEND, type NodeId, type PeerMessage } from "./base/types.js";

const WAIT_MS = 1;
/** Each wait in vain doubles the notices that leave at once, up to this many: sparse traffic has under 1% of them delayed. */
const PROMPT_MAX = 128;
/** Notices that leave at once after a member's proposal: enough for the commits that are ahead of it. */
const PROMPT_AFTER_PROPOSAL = 16;

interface Member {
  /** Drops the waiting notice. */
  cancel: (() => void) | null;
  promptLeft: number;
  promptAfterMiss: number;
}

export class CommitNotices {
  readonly #send: (message: PeerMessage) => void;
  readonly #after: (delayMs: number, task: () => void) => () => void;
  readonly #members = new Map<NodeId, Member>();

  constructor(
    send: (message: PeerMessage) => void,
    after: (delayMs: number, task: () => void) => () => void,
  ) {
    this.#send = send;
    this.#after = after;
  }

  /** Takes every outgoing message, and passes on at once all but a notice that waits. */
  send(message: PeerMessage): void {
    if (message.kind !== MSG_APPEND || !this.#delays(message)) this.#send(message);
  }

  /** The member forwarded a batch, whose publishers wait for the notice. */
  proposed(id: NodeId): void {
    const member = this.#member(id);
    member.promptLeft = Math.max(member.promptLeft, PROMPT_AFTER_PROPOSAL);
  }

  #delays(append: PeerMessage): boolean {
    const member = this.#member(append.to);
    if (member.cancel !== null) {
      member.cancel();
      member.cancel = null;
      member.promptAfterMiss >>= 1;
      return false;
    }
    if (append.entries.length > 0) return false;
    if (member.promptLeft > 0) {
      member.promptLeft -= 1;
      return false;
    }
    member.cancel = this.#after(WAIT_MS, () => {
      member.cancel = null;
      member.promptLeft += member.promptAfterMiss;
      member.promptAfterMiss = Math.min(2 * member.promptAfterMiss + 1, PROMPT_MAX);
      this.#send(append);
    });
    return true;
  }

  #member(id: NodeId): Member {
    let member = this.#members.get(id);
    if (member === undefined) {
      member = { cancel: null, promptLeft: PROMPT_MAX, promptAfterMiss: PROMPT_MAX };
      this.#members.set(id, member);
    }
    return member;
  }
}
