/**
 * Runs the simulated sensors and the operator who manages their alarm rules. At the end of a run, each sensor reports
 * in a fixed pattern, such as "always high" or "silent", and one more fault may be injected. Exactly the alarms that
 * those patterns call for must then be raised.
 */

import { filterMatches } from "../../../src/base/topic-names/topic-name.ts";
import { MISHAPS, type Stage, strike } from "../idle-periods/mishaps.ts";
import type { Life } from "../nodes/life.ts";
import type { Chance } from "../world/chance.ts";
import { alarmOf, WAITS_DIFFER_MS } from "./alarm-book.ts";
import { AlarmOperator, RULES, TOPICS, UNUSED } from "./alarm-operator.ts";
import { HABITS, type Habit, Sensor } from "./sensor.ts";

const PATIENCE_MS = 30_000;
const RETRY_MS = 250;
/** The longest time by which an alarm may be late. */
const LATE_MS = 1_000;
/** The reporting patterns for the end of a run. "high, then between" is left out, because its outcome depends on timing. */
const PLANTED = HABITS.filter(({ first, later }) => first === "low" || later !== "between");

export class Fleet {
  readonly #stage: Stage;
  readonly #chance: Chance;
  readonly #operator: AlarmOperator;
  readonly #sensors: readonly Sensor[];
  readonly #serving: () => readonly Life[];
  #isPlanted = false;

  constructor(stage: Stage, serving: () => readonly Life[]) {
    const { setting } = stage;
    this.#stage = stage;
    this.#serving = serving;
    this.#chance = setting.world.chance.stream("fleet");
    this.#operator = new AlarmOperator(setting, serving);
    this.#sensors = TOPICS.map((topic) => new Sensor(topic, setting, serving));
  }

  start(): void {
    const { setting, group } = this.#stage;
    setting.history.alarms.outages.watch(setting, group);
    for (const part of [this.#operator, ...this.#sensors]) part.start();
  }

  /** Makes every sensor report, so that the alarm timers are running when the next fault is injected. */
  async stir(): Promise<void> {
    for (const sensor of this.#sensors) await this.#stores(sensor, "low");
    for (const sensor of this.#sensors.slice(2)) await this.#stores(sensor, "high");
  }

  async raisesWhatIsPlanted(): Promise<void> {
    const { world, history } = this.#stage.setting;
    if (world.violation !== null) return;
    await this.#allServe();
    for (const name of RULES) await this.#until(`${name} is set`, () => this.#operator.completes(name));
    this.#isPlanted = true;
    const habits = new Map<string, Habit>();
    for (const sensor of this.#sensors) {
      const habit = this.#chance.pick(PLANTED);
      habits.set(sensor.topic, habit);
      await this.#stores(sensor, habit.first);
      this.#keepsUp(sensor, habit);
    }
    await this.#mishap();
    await this.#allAreDue();
    const planted = this.#plantedBy(habits);
    const { raised } = history.alarms;
    world.counts["planted alarms"] += planted.length;
    world.check(
      String(raised) === String(planted),
      () => `alarms: [${raised}] are raised at the end, where [${planted}] are planted`,
    );
    this.#isPlanted = false;
    await this.#uploadBacklogs();
  }

  /** Makes each sensor upload a period of high values that has ended, and that only the readings' times reveal. */
  async #uploadBacklogs(): Promise<void> {
    const { world, history } = this.#stage.setting;
    // A report that is still on its way would make the backlog late.
    await world.runUntil(world.nowMs + LATE_MS);
    const dateMs = history.machine.calendar.dateOf(history.machine.timeMs);
    const times = [4_500, 4_000, 2_500, 500, 0].map((ageMs) => dateMs - ageMs);
    for (const sensor of this.#sensors)
      sensor.report(["low", "high", "high", "high", "low"], undefined, times);
    await world.runUntil(world.nowMs + RETRY_MS);
  }

  #keepsUp(sensor: Sensor, habit: Habit): void {
    const { world, profile } = this.#stage.setting;
    world.after(profile.alarmWaitMs / 3, () => {
      if (!this.#isPlanted || habit.later === null) return;
      sensor.report([habit.later]);
      this.#keepsUp(sensor, habit);
    });
  }

  async #mishap(): Promise<void> {
    const { world, strokes } = this.#stage.setting;
    const luck = strokes.next("a");
    if (luck === null || world.violation !== null) return;
    await world.runUntil(world.nowMs + luck.between(0, 1_000));
    const mishap = luck.pick([...MISHAPS, "outage"] as const);
    await world.runUntil(world.nowMs + strike(mishap, this.#stage, luck.pick(this.#serving()), luck));
    await this.#allServe();
  }

  /** Waits until every alarm is due, plus 10% because log time may run slow. A leader change or a lost node restarts the wait. */
  async #allAreDue(): Promise<void> {
    const { world, profile, history } = this.#stage.setting;
    const waitMs = (profile.alarmWaitMs + WAITS_DIFFER_MS) / 0.9 + LATE_MS;
    const fromMs = world.nowMs;
    const isOver = (): boolean => world.nowMs >= Math.max(fromMs, history.alarms.troubledMs) + waitMs;
    await this.#until("the cluster is without trouble", isOver, waitMs + PATIENCE_MS);
  }

  #plantedBy(habits: ReadonlyMap<string, Habit>): string[] {
    const planted: string[] = [];
    for (const { name, settings } of this.#stage.setting.history.alarms.rules.values()) {
      const { filter, when } = settings;
      if (filter === UNUSED && when === "") planted.push(alarmOf(name, UNUSED));
      for (const [topic, { first, later }] of habits) {
        const isWrong = when === "" ? later === null : first === "high";
        if (isWrong && filterMatches(filter, topic)) planted.push(alarmOf(name, topic));
      }
    }
    return planted.sort();
  }

  async #stores(sensor: Sensor, level: Habit["first"]): Promise<void> {
    let isStored = false;
    await this.#until(`a report of ${sensor.topic} is stored`, () => {
      if (!isStored) sensor.report([level], () => (isStored = true));
      return isStored;
    });
  }

  async #allServe(): Promise<void> {
    const { group, edges } = this.#stage;
    await this.#until(
      "every process serves",
      () =>
        group.members.every(({ isServing }) => isServing) &&
        edges.difference === null &&
        this.#serving().every(({ broker }) => broker.readiness().ready),
    );
  }

  /** Runs the simulation until `isDone` returns true. It calls `isDone` rarely, because each call may send a command. */
  async #until(what: string, isDone: () => boolean, patienceMs = PATIENCE_MS): Promise<void> {
    const { world } = this.#stage.setting;
    for (const endMs = world.nowMs + patienceMs; world.violation === null && !isDone();) {
      world.check(world.nowMs < endMs, () => `alarms: not within ${patienceMs} ms: ${what}`);
      await world.runUntil(world.nowMs + RETRY_MS);
    }
  }
}
