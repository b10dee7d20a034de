/** Collects the voters' fitness on the leader, and carries out the handovers that leader-policy.ts chooses. */
import { asError } from "../common/errors.ts";
import type { NodeId } from "./base/types.ts";
import type { CatchUps } from "./catch-ups.ts";
import type { DiskHealth } from "./disk-health.ts";
import type { DiskPressure } from "./disk-pressure.ts";
import type { RaftCore } from "./engine/raft-core.ts";
import {
  chooseHandover,
  type Fitness,
  type Handover,
  type LeaderFault,
  ownFaultOf,
  rankSuccessors,
} from "./leader-policy.ts";

/** The facts about fitness that only the layers above Raft know. */
export interface FitnessSource {
  isDamaged(): boolean;
  /** Asks `voters` about themselves, and about their history if `comparesHistory` is set. Never rejects. */
  ask(voters: readonly NodeId[], comparesHistory: boolean): Promise<ReadonlyMap<NodeId, Partial<Fitness>>>;
}

export interface LeadershipOptions {
  readonly id: NodeId;
  readonly core: Pick<RaftCore, "isLeader" | "term" | "status">;
  readonly voters: () => readonly NodeId[];
  readonly isAlive: (member: NodeId) => boolean;
  readonly catchUps: Pick<CatchUps, "of">;
  readonly diskPressure: Pick<DiskPressure, "diskOf">;
  readonly diskHealth: Pick<DiskHealth, "slowForMs" | "condition">;
  readonly transfer: (to: NodeId) => Promise<unknown>;
  readonly electionMs: number;
  readonly monotonicMs: () => number;
  readonly onWarning: (facts: object, text: string) => void;
}

/** How many election timeouts pass before a leader whose fault lasts asks the voters again. */
const RECHECK_TIMEOUTS = 3;

const REASONS: Readonly<Record<LeaderFault, string>> = {
  full: "its disk is full",
  damaged: "it has damaged files",
  "short-history": "a member with a longer retention should send a snapshot",
  slow: "its disk is slow",
};

export class Leadership {
  source: FitnessSource = { isDamaged: () => false, ask: async () => new Map() };
  readonly #options: LeadershipOptions;
  #checked: { readonly term: number; readonly fault: LeaderFault; readonly atMs: number } | null = null;
  #attemptedAtMs: number | null = null;
  #attempt: Promise<void> = Promise.resolve();
  #slowDiskHandovers = 0;

  constructor(options: LeadershipOptions) {
    this.#options = options;
  }

  /** See `Fitness.handedOverMs`. */
  get handedOverMs(): number | null {
    return this.#attemptedAtMs === null ? null : this.#options.monotonicMs() - this.#attemptedAtMs;
  }

  get slowDiskHandovers(): number {
    return this.#slowDiskHandovers;
  }

  /** Returns the successor of a leader that has to leave. It asks nobody, so that a silent voter delays nothing. */
  successor(): NodeId | undefined {
    return rankSuccessors(this.#others().map((voter) => this.#fitnessOf(voter)))[0]?.id;
  }

  /** Looks for a better leader if this one has a fault. Call it periodically, and when a fault is found. */
  check(): void {
    const { core, electionMs, monotonicMs } = this.#options;
    if (!core.isLeader || this.#others().length === 0) return;
    const fault = ownFaultOf(this.#ownFitness());
    const last = this.#checked;
    const isKnown = last?.term === core.term && last.fault === fault;
    if (fault === null || (isKnown && monotonicMs() - last.atMs < RECHECK_TIMEOUTS * electionMs)) return;
    this.#checked = { term: core.term, fault, atMs: monotonicMs() };
    void this.#reconsider(null);
  }

  /** Looks for a better leader before `receiver` reads a snapshot. Resolves to whether this member still leads. */
  async maySendSnapshot(receiver: NodeId): Promise<boolean> {
    if (this.#options.core.isLeader) await this.#reconsider(receiver);
    return this.#options.core.isLeader;
  }

  async #reconsider(receiver: NodeId | null): Promise<void> {
    const { core, isAlive, catchUps } = this.#options;
    const { term, progress } = core.status();
    // This is read first, because a damaged file may be repaired before the voters have responded.
    const own = this.#ownFitness();
    const isSnapshotNeeded =
      receiver !== null || [...progress].some(([id, it]) => it.awaitsSnapshot && isAlive(id));
    const isSendingSnapshot = [...progress.keys()].some(
      (id) => receiver === null && catchUps.of(id)?.by === "snapshot",
    );
    const candidates = this.#others().filter((voter) => voter !== receiver && isAlive(voter));
    const reports = await this.source.ask(candidates, isSnapshotNeeded);
    if (core.isLeader && core.term === term && !core.status().isTransferring) {
      const others = this.#others().map(
        (voter): Fitness => ({
          ...this.#fitnessOf(voter),
          ...reports.get(voter),
          ...(voter === receiver && { lacks: "snapshot" }),
        }),
      );
      const handover = chooseHandover({ ...own, isSendingSnapshot, handedOverMs: this.handedOverMs }, others);
      if (handover !== null) this.#attempt = this.#handOver(handover);
    }
    await this.#attempt;
  }

  async #handOver({ successor, fault }: Handover): Promise<void> {
    const { transfer, monotonicMs, onWarning } = this.#options;
    this.#attemptedAtMs = monotonicMs();
    onWarning({ successor }, `this node hands over leadership because ${REASONS[fault]}`);
    try {
      await transfer(successor);
      if (fault === "slow") this.#slowDiskHandovers += 1;
    } catch (error) {
      onWarning({ successor, reason: asError(error).message }, "the handover failed");
    }
  }

  #others(): readonly NodeId[] {
    return this.#options.voters().filter((voter) => voter !== this.#options.id);
  }

  #ownFitness(): Fitness {
    const { id, diskHealth } = this.#options;
    return {
      ...this.#fitnessOf(id),
      isDamaged: this.source.isDamaged(),
      writeMs: diskHealth.condition().typicalMs ?? Number.POSITIVE_INFINITY,
      slowForMs: diskHealth.slowForMs,
    };
  }

  /** Returns what Raft knows about a voter. The other facts have values that favour no voter. */
  #fitnessOf(id: NodeId): Fitness {
    const { core, isAlive, catchUps, diskPressure } = this.#options;
    const { progress, commit } = core.status();
    const { match = 0, awaitsSnapshot = false } = progress.get(id) ?? {};
    const isBehind = match < commit && catchUps.of(id) !== undefined;
    return {
      id,
      isResponding: isAlive(id),
      lacks: awaitsSnapshot ? "snapshot" : isBehind ? "entries" : "nothing",
      matchIndex: match,
      hasFreeSpace: isAlive(id) && (diskPressure.diskOf(id)?.state ?? "ok") === "ok",
      isDamaged: false,
      history: "same",
      writeMs: Number.POSITIVE_INFINITY,
      slowForMs: 0,
      isSendingSnapshot: false,
      isSettled: true,
      handedOverMs: null,
    };
  }
}
