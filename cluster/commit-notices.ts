/**
 * Saves Raft messages under load. After each commit, the Raft library sends every follower an empty append
 * just to announce the new commit index. This module delays that append briefly. If another append follows,
 * which carries the commit index too, the empty one is dropped. This is safe because Raft tolerates delayed
 * and lost messages.
 */
import { MSG_APPEND, type NodeId, type PeerMessage } from "./base/types.js";

const WAIT_MS = 1;
/**
 * The most commit index updates in a row that the leader sends to a follower without delay.
 *
 * The leader normally delays such an update, in case new entries follow that can carry it. Under light
 * traffic, that only adds latency. So after each useless delay, it sends twice as many updates immediately as
 * last time, up to this limit. Fewer than 1% are then delayed.
 */
const PROMPT_MAX = 128;
/**
 * How many commit index updates the leader sends immediately to a follower that has just forwarded a
 * proposal. Updates are normally delayed to save messages, but this follower is waiting for its proposal to
 * commit. Several are needed, because other entries may commit first.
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
   * Sends a Raft message. An empty append that only announces a new commit index may be delayed briefly, and
   * is dropped if another append follows. Every outgoing message must pass through here.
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
