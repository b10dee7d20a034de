/** A simulated operator who adds, changes, pauses, rewinds and deletes consumers, and retries dead letters. It resumes them all at the end. */

import { TRACKED_FILTERS_SINCE } from "../../../src/state-machine/cluster-version.ts";
import {
  type Command,
  type ConsumerSettings,
  type PutConsumerCommand,
  SEEK_LATEST,
} from "../../../src/state-machine/command.ts";
import type { Consumer } from "../../../src/state-machine/consumers/consumer-view.ts";
import { ALWAYS, PASSING } from "../access/sim-user.ts";
import { ALARMS } from "../checkers/ledger.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";

const NAMES = ["one", "two", "three"];
const FILTERS = [["#"], ["#"], ["keep/+"], [PASSING], [ALWAYS, PASSING], ["keep/b/#", "keep/+", "temp/a"]];
/** The users that consumers run as. Their permissions are granted and revoked, but they are never blocked. */
const USERS = ["", "wide", "exact"];
/** How long a consumer retries a failing endpoint before it gives up on a job. The time is short, so that a run ends soon. */
const GIVE_UP_MS = 500;

export class SimOperator {
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #nodes: () => readonly Life[];

  constructor(setting: Setting, nodes: () => readonly Life[]) {
    this.#setting = setting;
    this.#chance = setting.world.chance.stream("operator");
    this.#nodes = nodes;
  }

  start(): void {
    const { world, profile } = this.#setting;
    world.after(this.#chance.around(profile.whimMs), () => {
      const lives = this.#nodes();
      if (lives.length > 0) this.#act(this.#chance.pick(lives), this.#chance.pick(NAMES));
      this.start();
    });
  }

  /** Submits a random command. The result is ignored, because `ConsumerBook` reads what happened from the log. */
  #act(life: Life, name: string): void {
    const { world } = this.#setting;
    const consumer = life.consumers.byName(name);
    let command: Command | null = null;
    if (consumer?.isPaused === true && this.#chance.of(0.7)) command = putOf(consumer, { isPaused: false });
    else if (!world.isCalm)
      command = consumer === undefined ? this.#add(life, name) : this.#change(life, consumer);
    if (command === null) return;
    world.tell("oper", `at node ${life.id}: ${JSON.stringify(command)}`);
    life.submit(command, () => undefined);
  }

  #add(life: Life, name: string): Command {
    const user = life.broker.state.access.isClosed ? this.#chance.pick(USERS) : "";
    const seek = this.#chance.pick([null, this.#position(life)]);
    // The user that the workers sometimes pull as must be named.
    const settings = { ...this.#settings(user), workers: ["screen1"] };
    const isBlamed = this.#chance.of(0.7);
    return putOf(
      { name, revision: 0, settings: isBlamed ? { ...settings, giveUpMs: GIVE_UP_MS } : settings },
      { seek },
    );
  }

  /** Returns a random change, but usually `null`, so that jobs get done in between. */
  #change(life: Life, consumer: Consumer): Command | null {
    const chance = this.#chance;
    const { settings, number, name } = consumer;
    const what = chance.unit();
    if (what < 0.02) return { kind: "delete-consumer", consumer: number };
    if (what < 0.03) return { kind: "delete-topic", topic: `$dead/${name}` };
    if (what < 0.06) return putOf(consumer, { seek: this.#position(life) });
    if (what < 0.11) return putOf(consumer, { isPaused: true });
    if (what < 0.26) return putOf(consumer, { redrives: true });
    if (what >= 0.36) return null;
    const field = chance.pick(Object.keys(this.#settings("")) as (keyof ConsumerSettings)[]);
    // Version 12 keeps the rule of 2.0.0, by which a later grant repeats jobs if new filters have authorized a consumer.
    if (
      field === "filters" &&
      life.replica.machine.clusterVersion < TRACKED_FILTERS_SINCE &&
      settings.user !== ""
    )
      return null;
    return putOf(consumer, { settings: { ...settings, [field]: this.#settings(settings.user)[field] } });
  }

  #position(life: Life): number {
    return this.#chance.pick([0, SEEK_LATEST, this.#chance.whole(0, life.replica.machine.head)]);
  }

  #settings(user: string): ConsumerSettings {
    const chance = this.#chance;
    const { whimMs, alarmWaitMs } = this.#setting.profile;
    return {
      filters: alarmWaitMs > 0 && chance.of(0.3) ? [`${ALARMS}#`] : chance.pick(FILTERS),
      user,
      order: chance.pick(["none", "topic"]),
      maxOpen: chance.pick([2, 5, 1_000]),
      ackWaitMs: whimMs * chance.pick([2, 6]),
      maxAttempts: chance.whole(1, 4),
      backoffMs: chance.pick([[], [10], [0, whimMs]]),
      destination: chance.pick(["", "", "", "here", "there"]),
    };
  }
}

export function putOf(
  { name, revision, settings }: Pick<Consumer, "name" | "revision" | "settings">,
  change: Partial<PutConsumerCommand>,
): Command {
  return {
    kind: "put-consumer",
    name,
    revision,
    settings,
    seek: null,
    isPaused: null,
    redrives: false,
    ...change,
  };
}
