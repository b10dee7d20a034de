/**
 * Admission control decides whether this process submits a command. The checks run before the command enters
 * the log, because they depend on local memory, disk and settings, whereas the state machine must give the
 * same result on every member.
 */
import type { Identity } from "../../base/access/model.js";
import type { Command } from "../../state-machine/command.js";
import type { Failed } from "../../state-machine/effects.js";
import { Needs } from "../../state-machine/needs.js";
import type { Candidate, Check, Resources } from "./check.js";
import { checkCountQuotas, checkStateLimits, checkTopicLimit } from "./count-checks.js";
import { checkDiskQuota, checkDiskSpace } from "./disk-checks.js";
import { Reservation } from "./ledger.js";
import { checkClientMemory, checkStateMemory } from "./memory-checks.js";
import { checkAvailability, checkClusterVersion, checkQueue, checkStall } from "./process-checks.js";

/**
 * The admission checks, in the order in which they run. The first failure determines the error code, so
 * clients can observe this order.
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
  // The remaining checks also apply to the node's internal commands.
  checkAvailability,
  checkDiskSpace,
  checkQueue,
];
const INTERNAL_CHECKS: readonly Check[] = CHECKS.slice(CHECKS.indexOf(checkAvailability));
const NO_NEEDS = new Needs();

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
    if (result.kind === "failed" && result.code === "disk_full")
      this.#resources.fullSignal.refused(candidate);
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
   * Returns whether there is capacity to create an optional topic, such as the one that announces a client's
   * connection.
   */
  allowsTopic(topic: string, identity: Identity | undefined): boolean {
    const { memory } = this.#resources;
    if (!memory.hasCapacityFor(identity?.user ?? "")) return false;
    const candidate = this.#candidate(
      { kind: "create-topic", topic, retention: {}, ifMissing: true },
      identity,
    );
    return (
      (checkTopicLimit(candidate, this.#resources) ?? checkCountQuotas(candidate, this.#resources)) === null
    );
  }

  /**
   * Returns whether a user other than `user` submitted most of the commands that await their commit. See
   * `NodeBroker.isFloodedByOther`.
   */
  isFloodedByOther(user: string): boolean {
    return this.#resources.ledger.isFloodedByOther(user);
  }

  #candidate(command: Command, identity: Identity | undefined): Candidate {
    const machine = this.#resources.machine();
    const needs = machine.needsOf(command);
    const user = identity?.user ?? needs.user;
    const reservation = new Reservation(machine.access.hasSeveralUsers ? user : null);
    return { command, identity, user, needs, reservation };
  }

  #run(checks: readonly Check[], candidate: Candidate): Reservation | Failed {
    for (const check of checks) {
      const failure = check(candidate, this.#resources);
      if (failure !== null) return failure;
    }
    return candidate.reservation;
  }
}
