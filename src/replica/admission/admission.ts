/**
 * Admission control decides whether this process submits a command. The checks run before the command enters
 * the log, because they depend on local memory, disk and settings, whereas the state machine must give the
 * same result on every member.
 */
import type { Identity } from "../../base/access/model.ts";
import type { Command } from "../../state-machine/command.ts";
import type { Failed } from "../../state-machine/effects.ts";
import { Needs } from "../../state-machine/needs.ts";
import type { Candidate, Check, Resources } from "./check.ts";
import { checkCountQuotas, checkStateLimits, checkTopicLimit } from "./count-checks.ts";
import { checkDiskQuota, checkDiskSpace } from "./disk-checks.ts";
import { Reservation } from "./ledger.ts";
import { checkClientMemory, checkSpareMemory, checkStateMemory } from "./memory-checks.ts";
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
 * How often idle topics are evicted for one command. It may exceed several limits, and a quota grows by less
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
    const result = this.#run(CHECKS, candidate);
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
   * topics that the node can do without, such as one that announces that a client has connected.
   */
  allowsTopic(topic: string, identity: Identity | undefined): boolean {
    const candidate = this.#candidate(
      { kind: "create-topic", topic, retention: {}, ifMissing: true },
      identity,
    );
    return this.#run(OPTIONAL_TOPIC_CHECKS, candidate).kind !== "failed";
  }

  #candidate(command: Command, identity: Identity | undefined): Candidate {
    const machine = this.#resources.machine();
    const needs = machine.needsOf(command);
    const user = identity?.user ?? needs.user;
    const reservation = new Reservation(machine.access.hasSeveralUsers ? user : null);
    return { command, identity, user, needs, reservation };
  }

  #run(checks: readonly Check[], candidate: Candidate, evictions = 0): Reservation | Failed {
    for (const check of checks) {
      const failure = check(candidate, this.#resources);
      if (failure === null) continue;
      const { shortage } = candidate;
      if (shortage === undefined || evictions === EVICTIONS_MAX) return failure;
      const outcome = this.#resources.evictor?.makeRoom(shortage) ?? false;
      if (outcome !== true) return outcome || failure;
      // The eviction precedes the command in the log, so the checks already count its topics as gone.
      candidate.shortage = undefined;
      candidate.fullMember = undefined;
      return this.#run(checks, candidate, evictions + 1);
    }
    return candidate.reservation;
  }
}
