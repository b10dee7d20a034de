/** A simulated client that registers, replaces and cancels schedules, often registering the same one again. `DelayBook` checks the results. */

import { type DelayTiming, timingAt } from "../../../src/protocols/delay-rules.ts";
import { type DelayCommand, NO_PROPERTIES } from "../../../src/state-machine/command.ts";
import { contentTypeOf, payloadOf, REPEATED } from "../checkers/ledger.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";
import { EVERY_FIXED_SECOND } from "./delay-book.ts";

const TOPIC = "timed/jobs";
const KEYS = ["poll", "sweep", "report"];

export class SimScheduler {
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #nodes: () => readonly Life[];
  readonly #timings = new Map<string, DelayTiming>();
  #number = 0;

  constructor(setting: Setting, nodes: () => readonly Life[], name = "") {
    this.#setting = setting;
    this.#chance = setting.world.chance.stream(`scheduler${name}`);
    this.#nodes = nodes;
  }

  act(life: Life): void {
    const chance = this.#chance;
    const key = chance.pick(KEYS);
    const timing = (chance.of(0.9) && this.#timings.get(key)) || this.#timing();
    this.#timings.set(key, timing);
    if (chance.of(0.05)) this.#cancel(life, key);
    else life.submit(this.#command(life, key, timing), () => undefined);
  }

  /** Registers schedules that will be overdue after an outage. The returned function reports whether every registration has a result. */
  beforeOutage(life: Life): () => boolean {
    const chance = this.#chance;
    let left = KEYS.length;
    for (const key of KEYS) {
      const seconds = chance.pick([3, 4, 5]);
      const rule = chance.of(0.5)
        ? { everyMs: 1_000 * seconds }
        : { cron: `*/${seconds} * * * * *`, zone: "UTC" };
      const command = this.#command(life, key, { delayMs: 0, atMs: 0, schedule: { ...rule, startMs: 0 } });
      life.submit({ ...command, expirySeconds: chance.pick([null, 1, 2]) }, () => {
        left -= 1;
      });
    }
    return () => left === 0;
  }

  /** Cancels each schedule after two more occurrences. A schedule that is stuck is never cancelled, so `DelayBook` reports it. */
  windUp(): void {
    const { world, history, profile } = this.#setting;
    const countOf = (key: string): number | undefined => history.delays.occurrencesOf(TOPIC, key);
    for (const key of KEYS) {
      let goal = (countOf(key) ?? 0) + 2;
      const look = (): void => {
        const count = countOf(key);
        const lives = this.#nodes();
        if (count === undefined) return;
        // Replacing a schedule resets its count of occurrences, so lower the goal if that has happened.
        goal = Math.min(goal, count + 2);
        if (count >= goal && lives.length > 0) this.#cancel(this.#chance.pick(lives), key);
        world.after(profile.whimMs, look);
      };
      look();
    }
  }

  #cancel(life: Life, key: string): void {
    life.submit({ kind: "cancel-delay", topic: TOPIC, key }, () => undefined);
  }

  #timing(): DelayTiming {
    const chance = this.#chance;
    const whims = chance.pick([1, 2, 5]);
    const everyMs = this.#setting.profile.whimMs * whims;
    const delayMs = whims === 2 ? 0 : everyMs;
    if (chance.of(0.6)) return { delayMs, atMs: 0, schedule: { everyMs, startMs: delayMs } };
    const cron = chance.pick([EVERY_FIXED_SECOND, "*/1 * * * * *", "*/2 * * * * *"]);
    return {
      delayMs: 0,
      atMs: 0,
      schedule: { cron, zone: chance.pick(["UTC", "Asia/Kolkata"]), startMs: 0 },
    };
  }

  #command(life: Life, key: string, timing: DelayTiming): DelayCommand {
    this.#number += 1;
    const name = `${REPEATED}${this.#number}`;
    const body = {
      payload: payloadOf(name, this.#chance.pick([20, 20, 900])),
      contentType: contentTypeOf(name),
    };
    return {
      kind: "delay",
      topic: TOPIC,
      key,
      messages: [{ ...body, qos: 1, retain: false, expiresAtMs: 0, properties: NO_PROPERTIES }],
      ...timingAt(timing, life.broker.dateMs()),
      expirySeconds: this.#chance.of(0.1) ? 1 : null,
      idempotency: null,
      autoCreate: true,
      clientId: "",
      sessionNumber: 0,
      receipt: null,
    };
  }
}
