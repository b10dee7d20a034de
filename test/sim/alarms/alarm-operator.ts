/** A simulated operator who sets, changes, mutes and removes alarm rules, and deletes sensor topics. `AlarmBook` checks the results. */

import { JangadaError } from "../../../src/base/errors.ts";
import { collectLastReadings } from "../../../src/protocols/http/alarms/last-readings.ts";
import type { HttpContext } from "../../../src/protocols/http/context.ts";
import type { AlarmSettings, Command } from "../../../src/state-machine/command.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";
import { SimClock } from "../world/sim-clock.ts";
import { SENSORS, WAITS_DIFFER_MS } from "./alarm-book.ts";

/** The names of the alarm rules. "quiet" detects silence, "warm" a lasting high value and "hot" any high value. "either" changes its kind. */
export const RULES = ["quiet", "warm", "hot", "either"] as const;
export const TOPICS = [1, 2, 3, 4].map((number) => SENSORS + number);
/** A topic that never gets a message. */
export const UNUSED = "backups/done";
const FILTERS = [`${SENSORS}+`, `${SENSORS}+`, `${SENSORS}+`, `${SENSORS}#`, `${SENSORS}1`, UNUSED];
/** The average number of actions during the fault phase. */
const ACTIONS = 60;

export class AlarmOperator {
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #serving: () => readonly Life[];

  constructor(setting: Setting, serving: () => readonly Life[]) {
    this.#setting = setting;
    this.#chance = setting.world.chance.stream("alarm operator");
    this.#serving = serving;
  }

  start(): void {
    const { world, profile } = this.#setting;
    world.after(this.#chance.around(profile.hostileMs / ACTIONS), () => {
      if (world.nowMs >= profile.hostileMs) return;
      this.#at((life) => this.#act(life, this.#chance.pick(RULES)));
      this.start();
    });
  }

  /** Returns true if the rule is fully set up and not muted. Otherwise it sends a command to get there, and returns false. */
  completes(name: string): boolean {
    const { alarms, machine } = this.#setting.history;
    const rule = alarms.rules.get(name);
    if (rule?.isComplete !== true) this.#at((life) => this.#set(life, name, rule?.settings));
    else if (rule.mutedUntilMs > machine.timeMs)
      this.#at((life) => this.#submit(life, { kind: "mute-alarm", name, forMs: 0 }));
    else return true;
    return false;
  }

  #at(act: (life: Life) => Promise<unknown>): void {
    const { world } = this.#setting;
    const lives = this.#serving();
    if (lives.length === 0) return;
    const life = this.#chance.pick(lives);
    const failed = (error: unknown): void => {
      if (life.scope.alive && life.isServing && !(error instanceof JangadaError) && !life.explains(error))
        world.fail(`alarms: setting a rule at ${life.id} fails: ${error}`);
    };
    world.after(0, () => void act(life).catch(failed), life.scope);
  }

  async #act(life: Life, name: string): Promise<void> {
    const chance = this.#chance;
    const rule = life.broker.state.alarms.get(name);
    const [what, topic] = [chance.unit(), chance.pick(TOPICS)];
    const forMs = chance.pick([0, 500, 3_000, 60_000]);
    if (rule?.isComplete !== true) await this.#set(life, name, rule?.settings);
    else if (what < 0.25) await this.#set(life, name);
    else if (what < 0.35) await this.#submit(life, { kind: "mute-alarm", name, forMs });
    else if (what < 0.45) await this.#submit(life, { kind: "forget-topic", name, topic });
    else if (what < 0.5) await this.#submit(life, { kind: "delete-topic", topic });
    else if (what < 0.58) await this.#submit(life, { kind: "remove-alarm", name });
  }

  /** Sets a rule with the same steps as `PUT /alarms/NAME`. */
  async #set(life: Life, name: string, settings = this.#settings(name)): Promise<void> {
    const { broker, scope } = life;
    if (!(await this.#submit(life, { kind: "set-alarm", name, settings }))) return;
    const rule = broker.state.alarms.get(name);
    if (rule === undefined) return;
    const { revision } = rule;
    const clock = new SimClock(this.#setting.world, scope, () => 0);
    const { readings } = await collectLastReadings(
      { broker, clock } as unknown as HttpContext,
      rule.settings,
      rule,
    );
    const page = { kind: "watch-topics", name, revision, troubleMs: broker.state.alarms.troubleMs } as const;
    if (await this.#submit(life, { ...page, readings: readings.slice(0, 2), isLast: false }))
      await this.#submit(life, { ...page, readings: readings.slice(2), isLast: true });
  }

  #settings(name: string): AlarmSettings {
    const chance = this.#chance;
    const waitMs = this.#setting.profile.alarmWaitMs + chance.pick([0, 0, 500, WAITS_DIFFER_MS]);
    const both = { filter: chance.pick(FILTERS), where: [] };
    if (name === "quiet" || (name === "either" && chance.of(0.5)))
      return { ...both, when: "", until: "", forMs: waitMs };
    const threshold = chance.pick([10, 12]);
    const until = chance.of(0.6) ? `t < ${threshold - 4}` : "";
    return { ...both, when: `t > ${threshold}`, until, forMs: name === "hot" ? 0 : waitMs };
  }

  /** Submits a command and resolves with whether it succeeded. Never settles if the process ends first. */
  #submit(life: Life, command: Command): Promise<boolean> {
    return new Promise((resolve) => {
      if (!life.scope.alive) return;
      this.#setting.world.tell("alarm", `at ${life.id}: ${JSON.stringify(command)}`);
      life.submit(command, ({ kind }) => resolve(kind === "done"));
    });
  }
}
