/**
 * Opens one black hole after another during the fault phase, and makes large writes meanwhile. The other faults go on,
 * so that the safety checkers see stalled leaders together with crashes, membership changes and snapshots.
 */
import type { Group } from "../nodes/group.ts";
import type { Setting } from "../nodes/setting.ts";
import type { SimNode } from "../nodes/sim-node.ts";
import type { Chance } from "../world/chance.ts";
import { writeLarge } from "./large-write.ts";
import { openBlackHole } from "./open-black-hole.ts";

/** The mean pause between two black holes. */
const PAUSE_TICKS = 40;
/** How long a black hole lasts. The followers need about 40 ticks to replace a leader, so some end before that. */
const DURATION_TICKS = { least: 10, most: 200 } as const;
/** The mean time between two large writes. */
const WRITE_TICKS = 20;

export class BlackHoleNemesis {
  readonly #setting: Setting;
  readonly #group: Group;
  /** Returns the nodes that may currently be targeted. */
  readonly #victims: () => readonly SimNode[];
  readonly #chance: Chance;

  constructor(setting: Setting, group: Group, victims: () => readonly SimNode[]) {
    this.#setting = setting;
    this.#group = group;
    this.#victims = victims;
    this.#chance = setting.world.chance.stream("black holes");
  }

  start(): void {
    this.#after(this.#chance.around(PAUSE_TICKS), () => {
      const luck = this.#setting.strokes.next("b");
      const victims = this.#victims();
      if (luck !== null && victims.length > 0 && this.#group.standing.length > 1) {
        openBlackHole(this.#setting, victims, luck);
        this.#write(luck);
      }
      this.#after(this.#chance.between(DURATION_TICKS.least, DURATION_TICKS.most), () => {
        this.#setting.network.closeBlackHole();
        this.start();
      });
    });
  }

  /** Makes large writes through random members for as long as the current black hole lasts. */
  #write(luck: Chance): void {
    const { network } = this.#setting;
    const hole = network.blackHole;
    const serving = this.#group.serving();
    if (serving.length > 0) writeLarge(this.#setting, luck.pick(serving));
    this.#after(luck.around(WRITE_TICKS), () => {
      if (network.blackHole === hole) this.#write(luck);
    });
  }

  /** Schedules a task, which is skipped if the fault phase is over by then. */
  #after(ticks: number, task: () => void): void {
    const { world, profile } = this.#setting;
    world.after(ticks * profile.tickMs, () => {
      if (!world.isCalm) task();
    });
  }
}
