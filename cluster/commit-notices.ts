/**
 * Saves Raft messages under load. After each commit, the Raft library sends every follower an empty append
 * just to announce the new commit index. This module delays that append briefly. If another append follows,
 * which carries the commit index too, the empty one is dropped. This is safe because Raft tolerates delayed
 * and lost messages.
 */
import { MSG_APPEND, type NodeId, type PeerMessage } from "./base/types.js";

const WAIT_MS = 1;
/**
 * The maximum number of commit index updates that the leader sends to a follower immediately, before it tries
 * delaying one again.
 *
 * Delaying an update saves a message if an append follows, since appends carry the commit index too. If none
 * follows, the delay only added latency. Each time that happens, the leader doubles the number of updates
 * that it sends immediately. At this limit, fewer than 1% are delayed.
 */
const PROMPT_MAX = 128;
/**
 * After a follower forwards a proposal, the leader sends it this many commit index updates immediately.
 * Updates are normally delayed to save messages, but this follower is waiting to hear that its proposal has
 * committed. One is not enough, because the first updates may cover only earlier entries.
 */
const PROMPT_AFTER_PROPOSAL = 16;

interface Member {
  /**
   * Cancels the timer that will send this follower an empty append with the new commit index. It is called
   * when another append makes that message unnecessary. It is `null` if no timer is running.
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
   * Sends a Raft message. An empty append that only announces a new commit index may be delayed briefly. It
   * is dropped if another append to that follower comes first, since that carries the commit index too. Send
   * all messages through this method, so that it sees those appends.
   */
  send(message: PeerMessage): void {
    if (message.kind !== MSG_APPEND || !this.#delays(message)) this.#send(message);
  }

  /**
   * Called on the leader when follower `id` forwards a proposal. The leader normally delays commit index
   * updates briefly, to save messages. It sends this follower the next few immediately, because a client
   * there is waiting for the commit.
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
