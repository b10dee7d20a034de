/** Simulates a node that starts with `--auto-replace` and an empty data directory. It runs `EmptyNode` until the cluster assigns it an id. */
import { type AssignedIdentity, EmptyNode } from "../../../src/node/empty-node.ts";
import type { Setting } from "../nodes/setting.ts";
import { configOf, networkOf, simServingPorts } from "../nodes/sim-ports.ts";
import { Scope } from "../world/event-queue.ts";
import { SimClock } from "../world/sim-clock.ts";

/** How long an empty node may have to wait for a peer to connect: the longest pause after a refusal, plus the connect timeout. */
export const REDIAL_TICKS = 50;

interface EmptyProcessOptions {
  readonly setting: Setting;
  /** The machine's unchanged `--node-id`. */
  readonly id: string;
  readonly tag: string;
  readonly onAssigned: (assigned: AssignedIdentity) => void;
}

export class EmptyProcess {
  readonly #options: EmptyProcessOptions;
  #scope = new Scope();
  #hasMarker = false;

  constructor(options: EmptyProcessOptions) {
    this.#options = options;
  }

  /** Kills the process if it is running, and starts it on the same directory after the delay. */
  restart(delayMs: number): void {
    this.kill();
    const scope = new Scope();
    this.#scope = scope;
    this.#options.setting.world.after(delayMs, () => void this.#run(scope), scope);
  }

  kill(): void {
    this.#scope.alive = false;
  }

  async #run(scope: Scope): Promise<void> {
    const { setting, id, tag, onAssigned } = this.#options;
    const { world, profile, history } = setting;
    const clock = new SimClock(world, scope, () => 0);
    // The member behind `--join` may be gone for good, so a replacement must not depend on its response.
    const join = (): Promise<never> => new Promise(() => undefined);
    const host = { id, setting, scope, clock, join, explains: () => false };
    const create = async (): Promise<void> => {
      await clock.sleep(profile.diskMs);
      this.#hasMarker = true;
    };
    world.tell(`n${id}`, `starts on the empty directory ${tag}`);
    try {
      const assigned = await new EmptyNode({
        ...simServingPorts(host),
        config: configOf({ ...host, arrival: profile.voters.includes(id) ? "founds" : "joins as voter" }),
        tag,
        marker: { path: "/disputed", exists: this.#hasMarker, create },
        redialMs: REDIAL_TICKS * profile.tickMs,
        network: (gate) => networkOf(host, gate),
      }).identify();
      // A crash during this write loses the new id.
      await clock.sleep(profile.diskMs);
      this.kill();
      if (assigned !== null && history.tags.get(assigned.nodeId) === tag) onAssigned(assigned);
      else world.fail(`node ${assigned?.nodeId ?? id} lost its disk, and starts Raft under its old identity`);
    } catch (error) {
      if (scope.alive) world.fail(`node ${id} does not replace itself: ${String(error)}`);
    }
  }
}
