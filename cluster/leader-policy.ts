/**
 * Decides whether a leader should hand over, and to whom. docs/internals/replication.md has the rules, under
 * "Who should lead". A successor has neither the leader's fault nor a worse one, so it does not hand back.
 */
import type { LogIndex, NodeId } from "./base/types.ts";
import { SLOW_WRITE_MS } from "./disk-health.ts";

/** What a leader knows about a voter, which may be itself. */
export interface Fitness {
  readonly id: NodeId;
  /** Whether it responds, and is able to take part in an election. */
  readonly isResponding: boolean;
  /** What it needs to catch up with the leader. */
  readonly lacks: "nothing" | "entries" | "snapshot";
  readonly matchIndex: LogIndex;
  /** Whether it is alive, and its disk is not full. */
  readonly hasFreeSpace: boolean;
  readonly isDamaged: boolean;
  /**
   * How much history it keeps, compared with the leader. This is "same" unless a member needs a snapshot, which
   * replaces that member's messages with the sender's.
   */
  readonly history: "more" | "same" | "less";
  /** The typical duration of its writes. It is infinite if that is unknown, or if it cannot acknowledge any. */
  readonly writeMs: number;
  /** For how long most of its writes have been slow. The leader knows this only of itself. */
  readonly slowForMs: number;
  /** Whether a handover would interrupt a snapshot that it is sending. */
  readonly isSendingSnapshot: boolean;
  /** Whether it has finished starting, and reaches every member that the leader does. */
  readonly isSettled: boolean;
  /** How long ago it last tried to hand over because of a fault, or `null` if it has not since it started. */
  readonly handedOverMs: number | null;
}

export type LeaderFault = "full" | "damaged" | "short-history" | "slow";

export interface Handover {
  readonly successor: NodeId;
  readonly fault: LeaderFault;
}

/** The pause between a member's attempts to hand over, because a leader accepts no writes during one. */
const COOL_DOWN_MS = 60_000;
/** How long most of the leader's writes must have been slow, so that a brief stall moves nothing. */
const SLOW_FOR_MS = 10_000;
/** How many times faster than a slow leader's disk another one must be. */
const FASTER_FACTOR = 4;
/** For how long a handover counts against a member, whose fault may show again as soon as it leads. */
const REMEMBERED_MS = 3_600_000;

/** Returns the worst fault that a leader can see without asking the other voters. */
export function ownFaultOf({ hasFreeSpace, isDamaged, slowForMs }: Fitness): LeaderFault | null {
  if (!hasFreeSpace) return "full";
  if (isDamaged) return "damaged";
  return slowForMs >= SLOW_FOR_MS ? "slow" : null;
}

/** Returns the handover that `leader` should attempt now, if any. `others` are all the other voters. */
export function chooseHandover(leader: Fitness, others: readonly Fitness[]): Handover | null {
  const isMajority = (test: (voter: Fitness) => boolean): boolean =>
    2 * others.filter(test).length > others.length + 1;
  const isFast = ({ writeMs }: Fitness): boolean =>
    writeMs <= Math.min(SLOW_WRITE_MS, leader.writeMs / FASTER_FACTOR);
  // Each new leader restarts a snapshot's download, which would never end if leadership kept coming back.
  const isCoolingDown = hasHandedOverWithin(leader, leader.isSendingSnapshot ? REMEMBERED_MS : COOL_DOWN_MS);

  /** Returns the leader's fault that `voter` would cure, going from the worst fault to the mildest. */
  const curedBy = (voter: Fitness): LeaderFault | null => {
    const isCaughtUp = voter.lacks === "nothing";
    if (!voter.hasFreeSpace || voter.lacks === "snapshot") return null;
    if (!leader.hasFreeSpace && isCaughtUp && isMajority((it) => it.hasFreeSpace)) return "full";
    if (voter.isDamaged || isCoolingDown) return null;
    if (leader.isDamaged && isCaughtUp) return "damaged";
    if (voter.history !== "same") return voter.history === "more" ? "short-history" : null;
    if (leader.slowForMs < SLOW_FOR_MS || !isMajority(isFast)) return null;
    const isProven = voter.isSettled && !hasHandedOverWithin(voter, REMEMBERED_MS);
    return isCaughtUp && isFast(voter) && isProven ? "slow" : null;
  };

  for (const voter of rankSuccessors(others)) {
    const fault = curedBy(voter);
    if (fault !== null) return { successor: voter.id, fault };
  }
  return null;
}

/** Returns the voters that respond, with the fittest first. A leader that has to leave takes the first. */
export function rankSuccessors(voters: readonly Fitness[]): readonly Fitness[] {
  const compare = (one: Fitness, other: Fitness): number => {
    const lowerFirst = (key: (voter: Fitness) => number | boolean): number =>
      Number(key(one) > key(other)) - Number(key(one) < key(other));
    return (
      lowerFirst((it) => it.lacks === "snapshot") ||
      lowerFirst((it) => it.lacks === "entries") ||
      lowerFirst((it) => !it.hasFreeSpace) ||
      lowerFirst((it) => it.isDamaged) ||
      lowerFirst((it) => it.history !== "more") ||
      lowerFirst((it) => it.writeMs) ||
      lowerFirst((it) => -it.matchIndex)
    );
  };
  return voters.filter(({ isResponding }) => isResponding).sort(compare);
}

function hasHandedOverWithin({ handedOverMs }: Fitness, periodMs: number): boolean {
  return handedOverMs !== null && handedOverMs < periodMs;
}
