/** When the cluster could not hear its clients, in true time. It looks at the processes and their disks, and never at the log. */
import type { Group } from "../group.js";
import type { Setting } from "../setting.js";

/** "stall": the leader is frozen, or every disk is full. */
type Kind = "no leader" | "stall";

interface Outage {
  readonly kind: Kind;
  readonly fromMs: number;
  toMs: number;
}

export class Outages {
  readonly #all: Outage[] = [];
  #present: Outage | null = null;

  /** An outage lasts from the first look that finds it to the last, so it is never longer than it truly was. */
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

  /** An entry was committed, so a leader may have come and gone between two looks. */
  committed(): void {
    if (this.#present?.kind === "no leader") this.#present = null;
  }

  /** Their length since that time, without the first `unnoticedMs` of each stall. */
  totalMs(sinceMs: number, unnoticedMs: number): number {
    return this.#all.reduce((sum, { kind, fromMs, toMs }) => {
      const lengthMs = toMs - Math.max(fromMs, sinceMs);
      return sum + Math.max(0, kind === "stall" ? lengthMs - unnoticedMs : lengthMs);
    }, 0);
  }

  /** The last moment without a leader, up to that time. */
  leaderlessMs(untilMs: number): number {
    const last = this.#all.findLast(({ kind, fromMs }) => kind === "no leader" && fromMs <= untilMs);
    return Math.min(untilMs, last?.toMs ?? Number.NEGATIVE_INFINITY);
  }
}
