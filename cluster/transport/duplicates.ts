/**
 * Keeps two processes from acting as one member, as happens when a copy of a data directory starts while the
 * original runs. They would have two votes, and take each other's connections. There are three rules:
 *
 * 1. A node that starts at a new address first dials its former ones. It stops if another process answers
 *    there as this member. This needs no help from its peers.
 * 2. A node accepts no second process for a member while it hears the first. It refuses the second as a
 *    duplicate once the first has answered a new handshake. Incoming data is no such proof, because the
 *    network may still be delivering it after the process has exited.
 * 3. A process that is refused as a duplicate stops, unless it is the older one and some peer accepts it.
 *    Exactly one therefore stops even if the peers have accepted different processes.
 */
import type { NodeId } from "../base/types.ts";
import { type HandshakeSelf, isSameProcess, type PeerProcess, type ProcessIdentity } from "./handshake.ts";
import { type IdentifyOptions, identify } from "./identify.ts";
import type { TransportTimings } from "./timings.ts";
import type { Duplicate } from "./transport.ts";

export interface DuplicatesOptions extends Pick<IdentifyOptions, "resolve" | "ticker"> {
  readonly self: () => HandshakeSelf;
  readonly timings: TransportTimings;
  /** Returns the monotonic time, excluding periods in which this node's event loop was stalled. */
  readonly nowMs: () => number;
  readonly onWarning: (facts: object, text: string) => void;
  /** Called when this process is the duplicate, and must stop. `text` gives the cause and the remedy. */
  readonly onDuplicate: (text: string) => void;
}

/** The refusal of a second process. `other` is set if the first has just answered. */
export interface DuplicateRefusal {
  readonly text: string;
  readonly other?: PeerProcess;
}

/** A second process that keeps dialing this node. */
interface Contest {
  readonly first: ProcessIdentity;
  readonly second: ProcessIdentity;
  readonly sinceMs: number;
  /** When the first process last answered a handshake. */
  answeredMs: number;
  isAsking: boolean;
}

/** For how long a duplicate is reported after it was last seen. It usually stops within a second. */
const REPORT_MS = 5 * 60_000;

export class Duplicates {
  readonly #options: DuplicatesOptions;
  /** The contests of each member, by the id of the second process. */
  readonly #contests = new Map<NodeId, Map<string, Contest>>();
  readonly #seen = new Map<NodeId, { readonly duplicate: Duplicate; readonly atMs: number }>();
  readonly #stopped = new AbortController();

  constructor(options: DuplicatesOptions) {
    this.#options = options;
  }

  /** Returns the latest duplicate of each member that has had one recently. */
  recent(): readonly Duplicate[] {
    const sinceMs = this.#options.nowMs() - REPORT_MS;
    return [...this.#seen.values()].filter(({ atMs }) => atMs > sinceMs).map(({ duplicate }) => duplicate);
  }

  /** Applies rule 1, and resolves with whether this process may dial its peers. */
  async checkFormerAddresses(addresses: readonly string[]): Promise<boolean> {
    const { id } = this.#options.self();
    const isTwin = (peer: ProcessIdentity | null): boolean => peer !== null && this.#isOwnDuplicate(peer);
    const answers = await Promise.all(addresses.map((address) => this.#identify(address, id, isTwin)));
    const other = addresses.find((_, at) => isTwin(answers[at] ?? null));
    if (other !== undefined) this.#giveUp(other);
    return other === undefined;
  }

  /** Reports an authenticated process that has dialed this one, if it claims to be this member. */
  dialedBy(peer: ProcessIdentity): void {
    if (this.#isOwnDuplicate(peer)) this.#report(this.#options.self(), peer);
  }

  /**
   * Applies rule 2 to a connection from `second`, while `first` is heard. Returns `null` if it is too early
   * to tell. The connection is then closed without a verdict, so that an ordinary restart redials at once.
   */
  refusalOf(first: ProcessIdentity, second: ProcessIdentity): DuplicateRefusal | null {
    const { nowMs, timings } = this.#options;
    const contest = this.#contestOf(first, second);
    const text = describe(first, second);
    if (nowMs() - contest.answeredMs < timings.silenceMs) return { text, other: first };
    if (!contest.isAsking) void this.#ask(contest);
    if (nowMs() - contest.sinceMs < timings.acceptedSilenceMs) return null;
    // The first process keeps sending but cannot be dialed. The second may wait, but must not be stopped.
    this.#report(first, second);
    return { text };
  }

  /** Applies rule 3. `isAccepted` says whether this process has a link to any peer. */
  refused(other: PeerProcess, isAccepted: boolean): void {
    const self = this.#options.self();
    const isOlder = self.processId < other.processId;
    if (!isOlder || !isAccepted) this.#giveUp(other.address);
  }

  /** Ends the handshakes in progress. */
  stop(): void {
    this.#stopped.abort();
  }

  #contestOf(first: ProcessIdentity, second: ProcessIdentity): Contest {
    const contests = this.#contests.getOrInsert(first.id, new Map());
    const nowMs = this.#options.nowMs();
    for (const [key, known] of contests)
      if (!isSameProcess(known.first, first) || nowMs - known.sinceMs > REPORT_MS) contests.delete(key);
    const key = second.processId;
    const contest = contests.get(key) ?? {
      first,
      second,
      sinceMs: nowMs,
      answeredMs: -Infinity,
      isAsking: false,
    };
    contests.set(key, contest);
    return contest;
  }

  async #ask(contest: Contest): Promise<void> {
    const { first, second } = contest;
    contest.isAsking = true;
    const answer = await this.#identify(first.address, first.id, () => false);
    contest.isAsking = false;
    if (answer?.id !== first.id || !isSameProcess(answer, first)) return;
    contest.answeredMs = this.#options.nowMs();
    this.#report(first, second);
  }

  #identify(
    address: string,
    to: NodeId,
    introducesTo: (peer: ProcessIdentity) => boolean,
  ): Promise<ProcessIdentity | null> {
    const { self, resolve, ticker, timings } = this.#options;
    const { signal } = this.#stopped;
    const timeoutMs = timings.silenceMs;
    return identify(address, to, { self: self(), resolve, ticker, timeoutMs, signal, introducesTo });
  }

  #isOwnDuplicate(peer: ProcessIdentity): boolean {
    const self = this.#options.self();
    const isThisMember = peer.id === self.id && peer.tag === self.tag && peer.clusterId === self.clusterId;
    return isThisMember && !isSameProcess(peer, self);
  }

  #report(first: ProcessIdentity, second: ProcessIdentity): void {
    const duplicate = { id: first.id, address: first.address, newcomer: second.address };
    this.#seen.set(first.id, { duplicate, atMs: this.#options.nowMs() });
    const { id: peer, address, newcomer } = duplicate;
    this.#options.onWarning({ code: "member_duplicate", peer, address, newcomer }, describe(first, second));
  }

  #giveUp(otherAddress: string): void {
    if (this.#stopped.signal.aborted) return;
    const { id, address } = this.#options.self();
    this.#options.onDuplicate(
      `node ${id} is already running at ${otherAddress}, so this process at ${address} stops: the two have copies of one data directory. ` +
        "To move the member, stop it first and then copy its directory again. " +
        "To add a member, start with --join, a new --node-id and an empty --data-dir",
    );
  }
}

function describe(first: ProcessIdentity, second: ProcessIdentity): string {
  return `two processes run as node ${first.id}: the member at ${first.address}, and a duplicate at ${second.address}, which is refused and must be stopped`;
}
