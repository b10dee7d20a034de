/**
 * Replaces a leader that sends heartbeats but cannot commit, as behind a link that drops large packets. The followers
 * decide, because such a leader may never see the writes that they forward, and may not hear their complaints.
 *
 * 1. A write is late after an election timeout. A follower notices that of its own proposals, and a leader tells the
 *    followers about its entries.
 * 2. A follower then exchanges a large probe with each other voter. Those that respond in time are its partners.
 * 3. Each of them probes the leader, and allows it far more time. It blames the leader if that fails. It also does if
 *    the leader has entries waiting, but commits none and sends it none, although its own disk is idle.
 * 4. If a majority of the voters blames the leader and the write is still missing, they ignore the leader for a while.
 *    They elect another, and the old one cannot win although its log may be the longest.
 *
 * A cluster that is slow everywhere, or that needs its leader for a majority, therefore keeps it. A follower that is
 * receiving a snapshot or a backlog blames nobody, unless the leader's link is far worse than the others'.
 */
import {
  type LogIndex,
  MSG_APPEND,
  MSG_PRE_VOTE,
  MSG_VOTE,
  type NodeId,
  type PeerMessage,
  type Term,
  type Timers,
} from "./base/types.ts";
import { type Calls, pause } from "./calls.ts";
import { CommitWatch, type ProposalNamer } from "./commit-watch.ts";
import type { RaftCore } from "./engine/raft-core.ts";
import { isCount } from "./log/snapshot-meta.ts";
import type { CallParams } from "./transport/transport.ts";

const METHODS = {
  late: "leader-late",
  probe: "leader-probe",
  judge: "leader-judge",
  replace: "leader-replace",
} as const;

/** The size of a probe in each direction: enough packets that a link with heavy loss cannot pass it by luck. */
const PROBE_BYTES = 48 * 1024;
/** A probe may take this many election timeouts. The leader gets `LEADER_FACTOR` times a partner's time if that is more. */
const PROBE_TIMEOUTS = 2;
const LEADER_FACTOR = 8;
/** More bytes than the pings and empty appends of a few seconds, which show that entries are on their way. */
const RECEIVING_BYTES = 8 * 1024;
/** For how many election timeouts a replaced leader is ignored. Afterwards it may be needed again. */
const IGNORED_TIMEOUTS = 10;
/** While writes stay late, each replacement doubles the pause before the next, up to this many times. */
const DOUBLINGS_MAX = 6;
/** After this many election timeouts without a late write, the pause between replacements ends. */
const CALM_TIMEOUTS = 20;

export interface StalledLeaderOptions {
  readonly id: NodeId;
  readonly calls: Calls;
  readonly core: Pick<
    RaftCore,
    "isLeader" | "leaderId" | "term" | "commit" | "lastIndex" | "status" | "reportUnreachable"
  >;
  readonly ticker: Timers;
  readonly electionTicks: number;
  readonly electionMs: number;
  readonly nameOf: ProposalNamer;
  readonly voters: () => readonly NodeId[];
  readonly isAlive: (id: NodeId) => boolean;
  /** Returns whether this member could help another leader to commit. */
  readonly canHelp: () => boolean;
  /** Returns the index of the last entry on this member's disk. */
  readonly writtenIndex: () => LogIndex;
  /** Returns how many bytes of appends have arrived from a peer, including incomplete ones. It may restart at 0. */
  readonly receivedBytes: (from: NodeId) => number;
  readonly onWarning: (facts: object, text: string) => void;
}

/** A leader whose writes are late. */
interface Suspect {
  readonly leader: NodeId;
  readonly term: Term;
  /** The entry that the leader is waiting for, or 0 if the late write is a follower's proposal. */
  readonly index: LogIndex;
  /** Whether the followers should be receiving entries. They are not while one waits for a snapshot. */
  readonly expectsEntries: boolean;
}

export class StalledLeader {
  readonly watch: CommitWatch;
  readonly #options: StalledLeaderOptions;
  #ticks = 0;
  #watchedTerm = 0;
  #isChecking = false;
  #lateAtTick = 0;
  #replacements = 0;
  /** The leader that this member has last helped to replace. */
  #replaced: { readonly leader: NodeId; readonly term: Term; readonly atTick: number } | null = null;
  #steppedDownAtMs: number | null = null;

  constructor(options: StalledLeaderOptions) {
    this.#options = options;
    this.watch = new CommitWatch(options.nameOf);
    const { calls } = options;
    calls.handle(METHODS.probe, async () => ({ bytes: new Uint8Array(PROBE_BYTES) }));
    calls.handle(METHODS.late, async (_, params) => {
      void this.#check(suspectIn(params));
      return {};
    });
    calls.handle(METHODS.judge, async (_, params) => ({
      params: { blames: await this.#blames(suspectIn(params), Number(params["timeoutMs"])) },
    }));
    calls.handle(METHODS.replace, async (_, params) => {
      this.#replace(suspectIn(params));
      return {};
    });
  }

  /** How long ago the followers replaced this member as their leader, or `null` if they have not since it started. */
  get steppedDownAgoMs(): number | null {
    return this.#steppedDownAtMs === null ? null : this.#options.ticker.monotonicMs() - this.#steppedDownAtMs;
  }

  /** Returns whether a peer's message may reach the Raft engine. A replaced leader may still vote and follow. */
  admits({ from, kind, term, entries }: PeerMessage): boolean {
    if (kind === MSG_APPEND) this.watch.received(entries);
    if (!this.#isIgnored(from)) return true;
    return term > (this.#replaced?.term ?? 0) && kind !== MSG_VOTE && kind !== MSG_PRE_VOTE;
  }

  tick(): void {
    const { core, electionTicks } = this.#options;
    const { watch } = this;
    this.#ticks += 1;
    if (core.term !== this.#watchedTerm) watch.forgetProposal();
    this.#watchedTerm = core.term;
    watch.tick(core.isLeader ? core : null);
    if (this.#timeoutsSince(this.#lateAtTick) >= CALM_TIMEOUTS) this.#replacements = 0;
    if (watch.entryTicks > 0 && watch.entryTicks % electionTicks === 0) this.#reportLate();
    else if (watch.proposalTicks >= electionTicks)
      void this.#check({ leader: core.leaderId, term: core.term, index: 0, expectsEntries: false });
  }

  #isIgnored(member: NodeId): boolean {
    return this.#replaced?.leader === member && this.#timeoutsSince(this.#replaced.atTick) < IGNORED_TIMEOUTS;
  }

  #timeoutsSince(tick: number): number {
    return (this.#ticks - tick) / this.#options.electionTicks;
  }

  #reportLate(): void {
    const { id, core, isAlive } = this.#options;
    const followers = this.#othersThan(id);
    const { progress } = core.status();
    const expectsEntries = !followers.some((voter) => isAlive(voter) && progress.get(voter)?.awaitsSnapshot);
    const suspect = { leader: id, term: core.term, index: this.watch.awaitedIndex, expectsEntries };
    for (const follower of followers) this.#tell(follower, METHODS.late, suspect);
  }

  #othersThan(leader: NodeId): readonly NodeId[] {
    const { id, voters } = this.#options;
    return voters().filter((voter) => voter !== id && voter !== leader);
  }

  /** Returns whether this member follows the suspect, and may take part in replacing it. */
  #mayReplace({ leader, term }: Suspect): boolean {
    const { id, core, canHelp } = this.#options;
    const pauseTimeouts = this.#replacements === 0 ? 0 : IGNORED_TIMEOUTS * 2 ** (this.#replacements - 1);
    // Over a bad link, a member loses and finds the same leader again and again.
    const isFollower =
      leader !== "" && leader !== id && [leader, ""].includes(core.leaderId) && core.term === term;
    const isRested = this.#timeoutsSince(this.#replaced?.atTick ?? 0) >= pauseTimeouts;
    return isFollower && isRested && canHelp();
  }

  /** Finds out whether a majority blames the leader, and replaces it if so. Never rejects. */
  async #check(suspect: Suspect): Promise<void> {
    const { id, core, voters, isAlive, electionTicks } = this.#options;
    this.#lateAtTick = this.#ticks;
    if (this.#isChecking || !this.#mayReplace(suspect)) return;
    // A learner may start the check, because its writes may be the only late ones, but only voters count.
    const isMajority = (others: readonly NodeId[]): boolean =>
      2 * [id, ...others].filter((member) => voters().includes(member)).length > voters().length;
    const others = this.#othersThan(suspect.leader).filter(isAlive);
    if (!isMajority(others)) return;
    this.#isChecking = true;
    const blaming = await this.#gatherBlame(suspect, others);
    this.#isChecking = false;
    const isStillLate = core.commit < suspect.index || this.watch.proposalTicks >= electionTicks;
    this.watch.forgetProposal();
    if (!isStillLate || !isMajority(blaming) || !this.#mayReplace(suspect)) return;
    for (const member of [...blaming, suspect.leader]) this.#tell(member, METHODS.replace, suspect);
    this.#replace(suspect);
  }

  /** Returns the partners that blame the leader, or none if this member does not. */
  async #gatherBlame(suspect: Suspect, others: readonly NodeId[]): Promise<readonly NodeId[]> {
    const { calls, ticker, electionMs } = this.#options;
    const begunMs = ticker.monotonicMs();
    const probeMs = PROBE_TIMEOUTS * electionMs;
    const partners = await filterAsync(others, (other) => this.#probe(other, probeMs));
    if (partners.length === 0) return [];
    const partnersMs = Math.min(probeMs, ticker.monotonicMs() - begunMs);
    const timeoutMs = Math.max(probeMs, LEADER_FACTOR * partnersMs);
    const blames = (partner: NodeId): Promise<boolean> =>
      calls
        .call(partner, METHODS.judge, { ...suspect, timeoutMs }, { timeoutMs: timeoutMs + electionMs })
        .then(
          ({ params }) => params["blames"] === true,
          () => false,
        );
    const [isBlamed, blaming] = await Promise.all([
      this.#blames(suspect, timeoutMs),
      filterAsync(partners, blames),
    ]);
    return isBlamed ? blaming : [];
  }

  async #blames(suspect: Suspect, timeoutMs: number): Promise<boolean> {
    const { core, ticker, writtenIndex, receivedBytes } = this.#options;
    const { leader } = suspect;
    this.#lateAtTick = this.#ticks;
    if (!this.#mayReplace(suspect) || !(timeoutMs > 0)) return false;
    const { commit } = core;
    const written = writtenIndex();
    const bytes = receivedBytes(leader);
    const waited = pause((delayMs, task) => ticker.after(delayMs, task), timeoutMs);
    if (!(await this.#probe(leader, timeoutMs))) return this.#mayReplace(suspect);
    if (!suspect.expectsEntries) return false;
    await waited;
    const isIdle = core.lastIndex === written && Math.abs(receivedBytes(leader) - bytes) < RECEIVING_BYTES;
    return isIdle && core.commit === commit && commit < suspect.index && this.#mayReplace(suspect);
  }

  /** Sends a peer a large request. Resolves with true if its equally large response arrives within `timeoutMs`. */
  #probe(peer: NodeId, timeoutMs: number): Promise<boolean> {
    const padding = " ".repeat(PROBE_BYTES);
    return this.#options.calls.call(peer, METHODS.probe, { padding }, { timeoutMs, isBulk: true }).then(
      () => true,
      // Only a timeout counts against the peer. Other errors, such as too many pending calls, can be this node's.
      ({ code }: { readonly code: string }) => code !== "call_timeout",
    );
  }

  #tell(member: NodeId, method: string, suspect: Suspect): void {
    const { calls, electionMs } = this.#options;
    calls.call(member, method, { ...suspect }, { timeoutMs: electionMs }).catch(() => undefined);
  }

  #replace({ leader, term }: Suspect): void {
    const { id, core, ticker, onWarning } = this.#options;
    if (leader === id) {
      this.#steppedDownAtMs = ticker.monotonicMs();
      onWarning(
        { term },
        "the other members replace this leader, because it cannot commit; check its network",
      );
      return;
    }
    if (core.term !== term || this.#isIgnored(leader)) return;
    this.#replaced = { leader, term, atTick: this.#ticks };
    this.#replacements = Math.min(this.#replacements + 1, DOUBLINGS_MAX + 1);
    onWarning({ leaderId: leader, term }, "the leader sends heartbeats but cannot commit, so it is replaced");
    // This shortens the election timeout, as when the leader's process has exited.
    core.reportUnreachable(leader, true);
  }
}

function suspectIn({ leader, term, index, expectsEntries }: CallParams): Suspect {
  return {
    leader: typeof leader === "string" ? leader : "",
    term: isCount(term) ? term : 0,
    index: isCount(index) ? index : 0,
    expectsEntries: expectsEntries === true,
  };
}

async function filterAsync(
  members: readonly NodeId[],
  test: (member: NodeId) => Promise<boolean>,
): Promise<NodeId[]> {
  const results = await Promise.all(members.map(test));
  return members.filter((_, nth) => results[nth]);
}
