/**
 * Hands out a shared subscription's queue while it has suspects: messages that were in flight at two
 * disconnects. Each is sent to a worker that has nothing else in flight, which is called a trial.
 * docs/internals/shared-subscriptions.md has the rules.
 */
import { limits } from "../../base/limits/limits.ts";
import type { EffectList } from "../effects.ts";
import { drainQueue, type GroupParts, giveQueued, hasRoom } from "./dispatcher.ts";
import { siblingsOf } from "./group-members.ts";
import type { Acceptance, SharedMember } from "./shared-member.ts";
import { NO_TRIAL, type UnassignedMessage } from "./shared-records.ts";
import { STRIKES_MAX, type Suspect, workerHashOf } from "./suspects.ts";

interface Retry {
  readonly item: UnassignedMessage;
  readonly suspect: Readonly<Suspect>;
}

/** One pass over the queue. */
export class Retries {
  readonly #parts: GroupParts;
  readonly #head: number;
  readonly #effects: EffectList;
  readonly #nowMs: number;
  /** The working members, ordered by session number so that all nodes choose alike. */
  readonly #workers: readonly SharedMember[];
  /** The members that a suspect is waiting for. They get no other message until they are idle. */
  readonly #awaited = new Set<SharedMember>();
  /** The members whose trial began in this pass with a suspect that need not be alone. */
  readonly #batching = new Set<SharedMember>();

  constructor(parts: GroupParts, head: number, effects: EffectList) {
    this.#parts = parts;
    this.#head = head;
    this.#effects = effects;
    this.#nowMs = parts.tally.nowMs();
    this.#workers = [...parts.members.working].sort((a, b) => a.session.number - b.session.number);
  }

  /**
   * Assigns the messages that can go now, and returns when to look again, or 0 if no timer is needed.
   * `expectsMore` tells whether the leader is about to add other messages, which must go first.
   */
  run(expectsMore: () => boolean): number {
    const { queue, outcomes, members } = this.#parts;
    const resting: Retry[] = [];
    for (const member of this.#workers)
      if (member.isOnTrial && this.#trialEndMs(member) <= this.#nowMs)
        members.setTrial(member, { ...member.trial, state: "over" });
    for (const item of [...queue.heldBack.values()].sort((a, b) => a.position - b.position)) {
      const suspect = outcomes.suspects.at(item.position);
      if (suspect === undefined) continue;
      if (outcomes.suspects.awaitsSuccess(suspect)) resting.push({ item, suspect });
      else for (const member of this.#try({ item, suspect })) this.#awaited.add(member);
    }
    for (const member of this.#workers) this.#updateTrial(member);
    drainQueue(this.#parts, this.#head, this.#effects, resting.length > 0 ? this.#rationing() : undefined);
    const restEndMs = ({ suspect }: Retry): number => suspect.atMs + limits.sharedRestMs;
    if (resting.length > 0 && !expectsMore())
      for (const retry of resting.sort((a, b) => restEndMs(a) - restEndMs(b)))
        if (restEndMs(retry) <= this.#nowMs) this.#try(retry);
    const trials = this.#workers.filter(({ isOnTrial }) => isOnTrial);
    const times = [...resting.map(restEndMs), ...trials.map((member) => this.#trialEndMs(member))];
    return times.reduce((due, atMs) => (atMs > this.#nowMs && (due === 0 || atMs < due) ? atMs : due), 0);
  }

  #trialEndMs({ trial }: SharedMember): number {
    return trial.sinceMs + limits.sharedTrialMsMax;
  }

  /** Gives a suspect to a member if one is ready for it. Otherwise returns those that could get it when idle. */
  #try({ item, suspect }: Retry): readonly SharedMember[] {
    const candidates = this.#candidatesOf({ item, suspect });
    const member = candidates.find((it) => this.#isReadyFor(it, suspect));
    if (member === undefined) return candidates;
    if (member.count === 0 && suspect.strikes === 0) this.#batching.add(member);
    if (member.trial.state === "off")
      this.#parts.members.setTrial(member, { ...member.trial, state: "on", sinceMs: this.#nowMs });
    giveQueued(this.#parts, member, item, this.#head, this.#effects);
    return [];
  }

  /** Returns the members to which a suspect may go, best first. */
  #candidatesOf({ item, suspect }: Retry): readonly SharedMember[] {
    const { queue, members } = this.#parts;
    const { order } = queue.index;
    const audience = queue.audienceOf(item);
    if (suspect.session !== 0)
      return this.#workers.filter(
        (member) =>
          member.session.number === suspect.session &&
          !audience.excluded.has(member) &&
          order?.isNextFor(item, audience, member) !== false,
      );
    const owner = order?.workerOf(item.keyHash ?? 0, audience)?.member;
    if (owner !== undefined && order?.isNextFor(item, audience, owner) !== true) return [];
    const readers = this.#workers.filter(
      (member) => !audience.excluded.has(member) && (member.qos > 0 || members.acknowledging === 0),
    );
    const usual = owner === undefined ? readers : [owner];
    const isLastAttempt = suspect.strikes === STRIKES_MAX - 1;
    if (!isLastAttempt && suspect.disconnects < STRIKES_MAX) return usual;
    // The last worker may be broken, so another is preferred. A stalled one is not waited for.
    const isAnother = (member: SharedMember): boolean =>
      workerHashOf(member) !== suspect.worker &&
      order?.isNextFor(item, audience, member) !== false &&
      (member.trial.state !== "over" || hasRoom(this.#parts, member));
    const others = usual.some(isAnother) ? usual.filter(isAnother) : readers.filter(isAnother);
    return isLastAttempt && others.length > 0 ? others : [...others, ...usual];
  }

  #isReadyFor(member: SharedMember, { strikes }: Readonly<Suspect>): boolean {
    if (!hasRoom(this.#parts, member)) return false;
    if (member.trial.state === "over" || siblingsOf(member).every(({ count }) => count === 0)) return true;
    return strikes === 0 && this.#batching.has(member) && member.count < member.trial.size;
  }

  /** Keeps a member on trial while a suspect waits for it or is in flight to it, and no longer. */
  #updateTrial(member: SharedMember): void {
    const { members, outcomes } = this.#parts;
    const { trial } = member;
    if (trial.state === "off") {
      if (this.#awaited.has(member))
        members.setTrial(member, { ...trial, state: "on", sinceMs: this.#nowMs });
      return;
    }
    const hasSuspect = [...member.items()].some(({ position }) => outcomes.suspects.isHeldBack(position));
    if (!hasSuspect && !this.#awaited.has(member)) members.setTrial(member, NO_TRIAL);
  }

  /**
   * Returns a condition that lets the workers have at most half of the other messages. The rest remain to show
   * that workers can succeed after the suspect's next attempt.
   */
  #rationing(): Acceptance {
    const { queue, outcomes } = this.#parts;
    const earlier = new Map<SharedMember, number>();
    for (const member of this.#workers) {
      const items = [...member.items()].filter(({ position }) =>
        outcomes.suspects.isFromEarlierRound(position),
      );
      earlier.set(member, items.length);
    }
    return (member) => {
      const share = (queue.backlog.size - queue.heldBack.size) / this.#workers.length;
      return member.count - (earlier.get(member) ?? 0) < Math.max(1, share);
    };
  }
}

/**
 * Lets a member take more suspects at once if its trial is taking long. A worker that acknowledges only
 * periodically would otherwise need a period for each of them, and so minutes for one window.
 */
export function trialPassed({ members, tally }: GroupParts, member: SharedMember): void {
  const { trial } = member;
  const nowMs = tally.nowMs();
  if (!member.isOnTrial || member.count > 0 || nowMs - trial.sinceMs < limits.sharedSlowTrialMs) return;
  members.setTrial(member, {
    ...trial,
    sinceMs: nowMs,
    size: Math.min(4 * trial.size, tally.outstandingMax),
  });
}
