/**
 * Saves Raft messages under load. After each commit, the Raft library sends every follower an empty append
 * just to announce the new commit index. This module delays that append briefly. If another append follows,
 * which carries the commit index too, the empty one is dropped. This is safe because Raft tolerates delayed
 * and lost messages.
 */
import { MSG_APPEND, type NodeId, type PeerMessage } from "./base/types.ts";

const WAIT_MS = 1;
/**
 * The leader briefly delays telling a follower about a commit, in the hope that the next AppendEntries will
 * carry the news. Under light load, that only adds latency. So after each useless delay, it skips the delay
 * for a growing number of commits.
 *
 * This is the most that it skips in a row, which leaves fewer than 1% delayed.
 */
const PROMPT_MAX = 128;
/**
 * How many commit notifications the leader sends without the usual short delay to a follower that has
 * forwarded a client's write. That client is waiting for the commit. Several are needed, because earlier
 * entries may commit first, each with its own notification.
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
