/**
 * A simulated client that checks linearizable reads, on one node or on all nodes at once. After such a read, the node
 * must have every message that was acknowledged anywhere before the read began. The node must also refuse to resume a
 * stream from a position that does not exist yet.
 */
import { JangadaError } from "../../../src/base/errors.ts";
import type { Life } from "../nodes/life.ts";
import { calmly, type Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";

/** The probability that a read goes to every node at once. */
const EVERYWHERE_CHANCE = 0.15;
const AHEAD_CHANCE = 0.2;

export class Reader {
  /** The number of reads completed in this run. */
  answered = 0;
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #nodes: () => readonly Life[];
  readonly #name: string;

  /** Creates a reader. `nodes` returns the processes that currently accept clients. */
  constructor(name: string, setting: Setting, nodes: () => readonly Life[]) {
    this.#name = name;
    this.#setting = setting;
    this.#chance = setting.world.chance.stream(`reader ${name}`);
    this.#nodes = nodes;
    this.#think();
  }

  #think(): void {
    const { world, profile } = this.#setting;
    world.after(this.#chance.around(calmly(this.#setting, profile.readMs)), () => {
      const lives = this.#nodes();
      if (this.#chance.of(EVERYWHERE_CHANCE)) for (const life of lives) void this.#read(life);
      else if (lives.length > 0) void this.#read(this.#chance.pick(lives));
      this.#think();
    });
  }

  async #read(life: Life): Promise<void> {
    const { world, ledger } = this.#setting;
    const known = ledger.acknowledgedThrough;
    const begunMs = world.nowMs;
    try {
      await life.cluster.readBarrier();
    } catch {
      return;
    }
    if (!life.scope.alive) return;
    this.answered += 1;
    world.counts.reads += 1;
    const head = life.store.lastPosition;
    const tookMs = Math.round(world.nowMs - begunMs);
    world.check(
      head >= known,
      () => `${this.#name} reads up to ${head} after ${tookMs} ms, ${known} was acknowledged before it asked`,
    );
    if (this.#chance.of(AHEAD_CHANCE)) this.#goesOnFrom(life, head + this.#chance.whole(1, 5));
  }

  /** Checks that resuming from an event id that does not exist yet is refused with invalid_cursor. */
  #goesOnFrom({ broker, id }: Life, position: number): void {
    const { world } = this.#setting;
    try {
      broker.positionOf(broker.eventId(position));
    } catch (error) {
      const isRefused = error instanceof JangadaError && error.code === "invalid_cursor";
      world.check(isRefused, () => `${this.#name} is refused an event of the future: ${String(error)}`);
      return;
    }
    world.fail(`${this.#name} may go on from position ${position} of node ${id}, which is in the future`);
  }
}
