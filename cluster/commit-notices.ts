/**
 * Reduces the number of commit notices: the empty append messages that the Raft engine sends to every member
 * after each commit. Under steady load, the next append carries the same commit index a moment later. A
 * notice is therefore delayed briefly, and dropped if another append follows. This is safe because Raft
 * tolerates delayed and lost messages.
 */
import { MSG_APPEND, type NodeId, type PeerMessage } from "./base/types.js";

const WAIT_MS = 1;
/**
 * The backoff limit, as a number of commit notices sent without delay. The backoff doubles each time a notice
 * is delayed and no append follows, so fewer than 1% of notices are delayed under light traffic.
 */
const PROMPT_MAX = 128;
/**
 * The number of commit notices sent to a member without delay after it forwards a proposal. This is enough to
 * cover the commits that precede the proposal's own.
 */
const PROMPT_AFTER_PROPOSAL = 16;

interface Member {
  /** Discards the member's delayed commit notice. It is `null` when no notice is being delayed. */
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
   * Sends an outgoing Raft message immediately, unless it is a commit notice that should be delayed. Must be
   * called for every outgoing message.
   */
  send(message: PeerMessage): void {
    if (message.kind !== MSG_APPEND || !this.#delays(message)) this.#send(message);
  }

  /**
   * Records that member `id` forwarded a proposal. Its next commit notices are not delayed, because its
   * publishers are waiting for the commit.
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
