/**
 * Admission control decides whether this process submits a command. The checks run before the command enters
 * the log, because they depend on local memory, disk and settings, whereas the state machine must give the
 * same result on every member.
 */
import type { Identity } from "../../base/access/model.ts";
import { limits } from "../../base/limits/limits.ts";
import type { Command } from "../../state-machine/command.ts";
import type { Failed } from "../../state-machine/effects.ts";
import { Needs } from "../../state-machine/needs.ts";
import type { Candidate, Check, Resources } from "./check.ts";
import { checkCountQuotas, checkStateLimits, checkTopicLimit } from "./count-checks.ts";
import { checkDiskQuota, checkDiskSpace } from "./disk-checks.ts";
import { Reservation } from "./ledger.ts";
import { checkClientMemory, checkSpareMemory, checkStateMemory } from "./memory-checks.ts";
import type { Shortage } from "./pending-evictions.ts";
import { checkAvailability, checkClusterVersion, checkQueue, checkStall } from "./process-checks.ts";

/**
 * The checks that a command must pass before it is proposed to Raft, in order. The client gets the error of
 * the first one that fails, so reordering them changes the errors that clients see.
 */
const CHECKS: readonly Check[] = [
  checkTopicLimit,
  checkStateLimits,
  checkClusterVersion,
  checkStall,
  checkDiskQuota,
  checkClientMemory,
  checkStateMemory,
  checkCountQuotas,
  // Commands that the node itself issues go through only the next three checks. Clients' commands go through
  // the whole list.
  checkAvailability,
  checkDiskSpace,
  checkQueue,
];
const INTERNAL_CHECKS: readonly Check[] = CHECKS.slice(CHECKS.indexOf(checkAvailability));
/** The checks for a topic that the node can do without. */
const OPTIONAL_TOPIC_CHECKS: readonly Check[] = [checkSpareMemory, checkTopicLimit, checkCountQuotas];
const NO_NEEDS = new Needs();
/**
 * How often idle topics are chosen for one command. It may exceed several limits, and a quota grows by less
 * than what other users lose.
 */
const EVICTIONS_MAX = 8;

export class AdmissionControl {
  readonly #resources: Resources;

  constructor(resources: Resources) {
    this.#resources = resources;
  }

  /**
   * Checks a client's command against the limits on memory, disk and quotas, before it is proposed to Raft.
   * Returns the resources to reserve for it, or the failure. Submit the command with that reservation before
   * checking another, so that the next check counts it.
   */
  reserve(command: Command, identity?: Identity): Reservation | Failed {
    const candidate = this.#candidate(command, identity);
    const result = this.#runEvicting(CHECKS, candidate);
    this.#claimEviction(candidate, result.kind !== "failed");
    if (result.kind !== "failed") return result;
    if (result.code === "disk_full") this.#resources.fullSignal.refused(candidate);
    if (result.code === "memory_full" && candidate.fullMember !== undefined)
      this.#resources.memory.logChange(candidate.fullMember, true);
    return result;
  }

  /**
   * Checks whether a command that the node itself issues may be proposed to Raft. Returns the resources to
   * reserve for it, or the failure. No user's quota applies.
   */
  reserveInternal(command: Command): Reservation | Failed {
    const reservation = new Reservation(null);
    return this.#run(INTERNAL_CHECKS, {
      command,
      identity: undefined,
      user: "",
      needs: NO_NEEDS,
      reservation,
    });
  }

  /**
   * Returns whether memory, the topic limit and the user's quotas leave room to create `topic`. It is for
   * topics that the node can do without, such as one that announces that a client has connected. An eviction
   * for it depends on the command that is checked next.
   */
  allowsTopic(topic: string, identity: Identity | undefined): boolean {
    const candidate = this.#candidate(
      { kind: "create-topic", topic, retention: {}, ifMissing: true },
      identity,
    );
    return this.#runEvicting(OPTIONAL_TOPIC_CHECKS, candidate).kind !== "failed";
  }

  #candidate(command: Command, identity: Identity | undefined): Candidate {
    const machine = this.#resources.machine();
    const needs = machine.needsOf(command);
    const user = identity?.user ?? needs.user;
    const reservation = new Reservation(machine.access.hasSeveralUsers ? user : null);
    return { command, identity, user, needs, reservation };
  }

  /** Runs the checks, and chooses idle topics to evict if the command passes all of them without those. */
  #runEvicting(checks: readonly Check[], candidate: Candidate): Reservation | Failed {
    const { evictor, machine } = this.#resources;
    let result = this.#run(checks, candidate);
    if (candidate.shortage === undefined) return result;
    let evictions = 0;
    const recheck = (): Shortage | boolean => {
      candidate.shortage = undefined;
      candidate.fullMember = undefined;
      result = this.#run(checks, candidate);
      return result.kind !== "failed" || (++evictions < EVICTIONS_MAX && (candidate.shortage ?? false));
    };
    const written = candidate.needs.writes.map(({ topic }) => topic);
    const created = written.filter((name) => machine().topics.byName(name) === undefined);
    evictor?.makeRoom(candidate.shortage, recheck, created.length > 0 ? created : written);
    return result;
  }

  /** Makes the eviction of the chosen topics wait for the command's result, if the command needs their room. */
  #claimEviction({ command, needs, reservation }: Candidate, isAdmitted: boolean): void {
    const { evictor, machine, ledger } = this.#resources;
    const settle = evictor?.claim();
    if (!settle) return;
    const topics = machine().topics.size + ledger.pendingTopics.size + reservation.newTopics.length;
    if (!isAdmitted || (needs.memory === null && command.kind !== "open-session")) settle(false);
    // The state machine's own limit cannot be exceeded even briefly, so there the eviction must come first.
    else if (topics > limits.topicsInStateMax) settle(true);
    else reservation.settleEviction = settle;
  }

  #run(checks: readonly Check[], candidate: Candidate): Reservation | Failed {
    for (const check of checks) {
      const failure = check(candidate, this.#resources);
      if (failure !== null) return failure;
    }
    return candidate.reservation;
  }
}
