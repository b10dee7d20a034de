/**
 * Makes several leaders fail in a row. Each leader is isolated or crashed soon after its election, before most members
 * have its entries, and the previous leader is then reconnected. This tests how Raft handles partly replicated entries
 * from older terms (Raft thesis 3.6.2, figure 3.7).
 */
import type { NodeId } from "../../../cluster/base/types.ts";
import type { Setting } from "../nodes/setting.ts";
import type { SimNode } from "../nodes/sim-node.ts";
import type { Chance } from "../world/chance.ts";

const FALLS_MAX = 6;
/** The number of ticks to wait for a new leader before the series ends. */
const PATIENCE_TICKS = 100;
/** The longest time that a leader lasts. It is short, so that a leader may fail before, during or after replicating its first entries. */
const REIGN_TICKS_MAX = 3;

interface Fall {
  readonly reignMs: number;
  readonly how: "crash" | "cut";
  /** Whether the leader is brought down as soon as it commits an entry. */
  readonly endsAtCommit?: true;
}

export class LeaderNemesis {
  readonly #setting: Setting;
  /** Returns the nodes that may currently be targeted. */
  readonly #victims: () => readonly SimNode[];
  /** The remaining leader failures of the current series, or `null` if none is running. */
  #falls: Fall[] | null = null;
  /** The number of leaders seen in all series. */
  #reigns = 0;

  constructor(setting: Setting, victims: () => readonly SimNode[]) {
    this.#setting = setting;
    this.#victims = victims;
    setting.network.onLeader = (id) => this.#leads(id);
  }

  /** Whether a series is running. Other faults then pause, because they would mostly decide who leads next. */
  get isStriking(): boolean {
    return this.#falls !== null;
  }

  /** Starts a series of leader failures that spans several terms. */
  strike(luck: Chance): void {
    const { world, profile } = this.#setting;
    world.fault("leaders fall one after another");
    const reignMsMax = REIGN_TICKS_MAX * profile.tickMs;
    this.#falls = luck.of(0.5) ? anyFalls(luck, reignMsMax) : fallsOfTheFigure(luck, reignMsMax);
    const leading = this.#victims().find(({ life }) => life?.raft.status().role === "leader");
    if (leading === undefined) this.#await();
    else this.#leads(leading.id);
  }

  /** Handles the election of a new leader. */
  #leads(id: NodeId): void {
    if (this.#falls === null) return;
    this.#reigns += 1;
    const fall = this.#falls.shift();
    if (fall === undefined) this.#end();
    else this.#reign(id, fall);
  }

  #reign(id: NodeId, fall: Fall): void {
    const { world, network } = this.#setting;
    const end = (delayMs: number): (() => void) =>
      world.after(delayMs, () => {
        network.onCommit = () => undefined;
        this.#fell(id, fall);
      });
    let cancel = end(fall.reignMs);
    network.onCommit = (leader) => {
      if (leader !== id || fall.endsAtCommit !== true) return;
      cancel();
      cancel = end(0);
    };
  }

  #fell(id: NodeId, { how }: Fall): void {
    const { world, network } = this.#setting;
    if (world.isCalm || this.#falls === null) return;
    const node = this.#victims().find((each) => each.id === id);
    if (node === undefined) {
      this.#falls = null;
      return;
    }
    network.heal();
    if (how === "crash") node.crash("as soon as it leads");
    else {
      world.tell("net", `cuts off ${id} as soon as it leads`);
      network.isolate(id, this.#victims());
    }
    this.#await();
  }

  /** Ends the series unless a new leader appears in time. */
  #await(): void {
    const { world, profile } = this.#setting;
    const reigns = this.#reigns;
    world.after(PATIENCE_TICKS * profile.tickMs, () => {
      if (!world.isCalm && this.#falls !== null && this.#reigns === reigns) this.#end();
    });
  }

  #end(): void {
    this.#falls = null;
    if (!this.#setting.world.isCalm) this.#setting.network.heal();
  }
}

function anyFalls(luck: Chance, reignMsMax: number): Fall[] {
  return Array.from({ length: luck.whole(2, FALLS_MAX) }, () => ({
    reignMs: luck.between(0, reignMsMax),
    how: luck.pick(["crash", "cut"] as const),
  }));
}

/**
 * Returns the scenario of figure 3.7 in the Raft thesis. Leader A fails with unreplicated entries, and leader B is
 * isolated at once. A is re-elected, and fails while it replicates its old entries. B has a newer entry, so B can then
 * win the election.
 */
function fallsOfTheFigure(luck: Chance, reignMsMax: number): Fall[] {
  return [
    { reignMs: luck.between(0, reignMsMax), how: "cut" },
    { reignMs: 0, how: "cut" },
    { reignMs: reignMsMax, how: "cut", endsAtCommit: true },
  ];
}
