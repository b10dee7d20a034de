/** Records the periods in which the cluster could not accept messages. It watches the simulated processes and disks, and not the log. */
import type { Group } from "../nodes/group.ts";
import type { Setting } from "../nodes/setting.ts";

/** The kind of an outage. In a "stall", the leader is frozen or every disk is full. */
type Kind = "no leader" | "stall";

interface Outage {
  readonly kind: Kind;
  readonly fromMs: number;
  toMs: number;
}

export class Outages {
  readonly #all: Outage[] = [];
  #present: Outage | null = null;

  /** Polls for outages. An outage is measured from the first poll that sees it to the last, so its length is never overestimated. */
  watch(setting: Setting, group: Group): void {
    const { world, profile, history } = setting;
    const leaders = group.nodes.flatMap(({ life }) => (life?.raft.isLeader ? [life] : []));
    const isStalled =
      history.room.isEveryDiskFull || leaders.every(({ scope }) => scope.pausedUntilMs > world.nowMs);
    const kind = leaders.length === 0 ? "no leader" : isStalled ? "stall" : null;
    if (kind === null) this.#present = null;
    else if (this.#present?.kind === kind) this.#present.toMs = world.nowMs;
    else {
      this.#present = { kind, fromMs: world.nowMs, toMs: world.nowMs };
      this.#all.push(this.#present);
    }
    world.after(profile.tickMs, () => this.watch(setting, group));
  }

  /** Ends a leaderless outage on a commit, because a leader may have come and gone between two polls. */
  committed(): void {
    if (this.#present?.kind === "no leader") this.#present = null;
  }

  /** Returns the total outage time since `sinceMs`, without the first `unnoticedMs` of each stall. */
  totalMs(sinceMs: number, unnoticedMs: number): number {
    return this.#all.reduce((sum, { kind, fromMs, toMs }) => {
      const lengthMs = toMs - Math.max(fromMs, sinceMs);
      return sum + Math.max(0, kind === "stall" ? lengthMs - unnoticedMs : lengthMs);
    }, 0);
  }

  /** Returns the last time at or before `untilMs` at which there was no leader. */
  leaderlessMs(untilMs: number): number {
    const last = this.#all.findLast(({ kind, fromMs }) => kind === "no leader" && fromMs <= untilMs);
    return Math.min(untilMs, last?.toMs ?? Number.NEGATIVE_INFINITY);
  }
}
