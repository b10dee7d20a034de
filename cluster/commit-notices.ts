/**
 * Reduces the number of commit notices: the empty append messages that the Raft engine sends to every member
 * after each commit. Under steady load, the next append carries the same commit index a moment later. A
 * notice is therefore delayed briefly, and dropped if another append follows. This is safe because Raft
 * tolerates delayed and lost messages.
 */
import { MSG_APPEND, type NodeId, type PeerMessage } from "./base/types.js";

const WAIT_MS = 1;
/**
 * The leader briefly delays an empty append that only announces a commit, hoping that another append will
 * replace it. If none does, it sends a number of them without delay before trying again. That number doubles
 * up to this limit, so under light traffic fewer than 1% are delayed.
 */
const PROMPT_MAX = 128;
/**
 * After a follower forwards a proposal, the leader sends it this many commit index updates without the usual
 * brief delay. One would not be enough, because other entries may commit before that proposal.
 */
const PROMPT_AFTER_PROPOSAL = 16;

interface Member {
  /**
   * Cancels the delayed sending of an empty append that only tells this member the new commit index. It is
   * `null` if no such append is waiting.
   */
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

  /**
   * Sends a Raft message. An empty append that only announces a new commit index may be delayed briefly, and
   * is dropped if another append follows. Every outgoing message must pass through here.
   */
  send(message: PeerMessage): void {
    if (message.kind !== MSG_APPEND || !this.#delays(message)) this.#send(message);
  }

  /**
   * Records that follower `id` forwarded a proposal. Its clients are waiting for that proposal to commit, so
   * the leader stops delaying the next few commit index updates to it.
   */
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
