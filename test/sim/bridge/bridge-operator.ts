/** A simulated operator who adds the bridge, and then pauses, resumes and reconfigures it. The bridge is left running after the faults. */

import { writeBridge } from "../../../src/services/consumers/bridge/bridge-settings.ts";
import type { Command, ConsumerSettings } from "../../../src/state-machine/command.ts";
import type { Consumer } from "../../../src/state-machine/consumers/consumer-view.ts";
import { bridgeSettings } from "../../support/bridge-settings.ts";
import { putOf } from "../consumers/sim-operator.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";

export const BRIDGE = "link";
export const PREFIX = "site/";
/** The topic whose messages the bridge drops during an outage, if the profile says so. */
export const DROPPED_TOPIC = "keep/b";

export class BridgeOperator {
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #nodes: () => readonly Life[];

  constructor(setting: Setting, nodes: () => readonly Life[]) {
    this.#setting = setting;
    this.#chance = setting.world.chance.stream("bridge operator");
    this.#nodes = nodes;
  }

  start(): void {
    const { world, profile } = this.#setting;
    world.after(this.#chance.around(profile.whimMs), () => {
      const lives = this.#nodes();
      if (lives.length > 0) this.#act(this.#chance.pick(lives));
      this.start();
    });
  }

  #act(life: Life): void {
    const command = this.#commandFor(life.consumers.byName(BRIDGE));
    if (command === null) return;
    this.#setting.world.tell("oper", `at node ${life.id}: ${JSON.stringify(command)}`);
    life.submit(command, () => undefined);
  }

  #commandFor(bridge: Consumer | undefined): Command | null {
    if (bridge?.isPaused === true) return putOf(bridge, { isPaused: false });
    if (this.#setting.world.isCalm) return null;
    if (bridge === undefined) return putOf({ name: BRIDGE, revision: 0, settings: this.#settings() }, {});
    if (this.#chance.of(0.04)) return putOf(bridge, { isPaused: true });
    return this.#chance.of(0.06) ? putOf(bridge, { settings: this.#settings() }) : null;
  }

  /** Returns random bridge settings. Incoming topics match the outgoing filters too, so an echo would be detected. */
  #settings(): ConsumerSettings {
    const chance = this.#chance;
    const keepAliveSeconds = chance.pick([30, 30, 60]);
    const mappings =
      this.#setting.profile.bridgeLoss === "outage"
        ? [
            {
              pattern: DROPPED_TOPIC,
              direction: "out",
              localPrefix: "",
              prefix: PREFIX,
              outage: "drop",
            } as const,
          ]
        : [];
    return {
      filters: ["keep/#", "far/#"],
      user: "",
      order: "none",
      maxOpen: chance.pick([2, 5, 2_000, 2_000]),
      ackWaitMs: 20 * this.#setting.profile.whimMs,
      maxAttempts: 2,
      backoffMs: [],
      ...(chance.of(0.3) && { giveUpMs: 10 * this.#setting.profile.whimMs }),
      destination: writeBridge(bridgeSettings({ prefix: PREFIX, in: ["far/#"], mappings, keepAliveSeconds })),
    };
  }
}
