/**
 * Admission control decides whether this process submits a command. Members differ in memory, disk and
 * settings, while the state machine must decide alike on all of them, so these checks run before a command is
 * in the log.
 */
import type { Login } from "../../base/access/model.js";
import type { Command } from "../../state-machine/command.js";
import type { Failed } from "../../state-machine/effects.js";
import { Needs } from "../../state-machine/needs.js";
import type { Candidate, Check, Resources } from "./check.js";
import { checkCountQuotas, checkStateLimits, checkTopicLimit } from "./count-checks.js";
import { checkDiskQuota, checkDiskSpace } from "./disk-checks.js";
import { Reservation } from "./ledger.js";
import { checkClientMemory, checkStateMemory } from "./memory-checks.js";
import { checkAvailability, checkClusterVersion, checkQueue, checkStall } from "./process-checks.js";

/** The first check that fails gives the error code, so clients can observe this order. */
const CHECKS: readonly Check[] = [
  checkTopicLimit,
  checkStateLimits,
  checkClusterVersion,
  checkStall,
  checkDiskQuota,
  checkClientMemory,
  checkStateMemory,
  checkCountQuotas,
  // The node's own commands begin here.
  checkAvailability,
  checkDiskSpace,
  checkQueue,
];
const INTERNAL_CHECKS: readonly Check[] = CHECKS.slice(CHECKS.indexOf(checkAvailability));
const NO_NEEDS = new Needs();

export class Admission {
  readonly #resources: Resources;

  constructor(resources: Resources) {
    this.#resources = resources;
  }

  /**
   * Checks a client's command. The reservation must go to the submitter before the next command is checked.
   */
  reserve(command: Command, login?: Login): Reservation | Failed {
    const candidate = this.#candidate(command, login);
    const result = this.#run(CHECKS, candidate);
    if (result.kind === "failed" && result.code === "disk_full")
      this.#resources.fullSignal.refused(candidate);
    return result;
  }

  /** Checks a command with which the node maintains the cluster, such as a tick. It counts to no user. */
  reserveInternal(command: Command): Reservation | Failed {
    const reservation = new Reservation(null);
    return this.#run(INTERNAL_CHECKS, { command, login: undefined, user: "", needs: NO_NEEDS, reservation });
  }

  /** Whether there is capacity for an optional topic, such as the one that announces a client. */
  allowsTopic(topic: string, login: Login | undefined): boolean {
    const { memory } = this.#resources;
    if (!memory.hasRoomFor(login?.user ?? "")) return false;
    const candidate = this.#candidate({ kind: "create-topic", topic, retention: {}, ifMissing: true }, login);
    return (
      (checkTopicLimit(candidate, this.#resources) ?? checkCountQuotas(candidate, this.#resources)) === null
    );
  }

  /** See `Broker.isFloodedByOther`. */
  isFloodedByOther(user: string): boolean {
    return this.#resources.ledger.isFloodedByOther(user);
  }

  #candidate(command: Command, login: Login | undefined): Candidate {
    const machine = this.#resources.machine();
    const needs = machine.needsOf(command);
    const user = login?.user ?? needs.user;
    const reservation = new Reservation(machine.access.hasSeveralUsers ? user : null);
    return { command, login, user, needs, reservation };
  }

  #run(checks: readonly Check[], candidate: Candidate): Reservation | Failed {
    for (const check of checks) {
      const failure = check(candidate, this.#resources);
      if (failure !== null) return failure;
    }
    return candidate.reservation;
  }
}
