/** A simulated sensor that publishes values to its own topic through any node. From time to time it changes its reporting pattern. */
import { TIME_PROPERTY, withUserProperty } from "../../../src/state-machine/message-properties.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import { publishOf } from "../order/writer.ts";
import type { Chance } from "../world/chance.ts";

/** The value for each level. "between" lies between a rule's thresholds for raising and clearing. "erased" deletes the retained message. */
const VALUES = {
  low: [0, 5],
  between: [8, 10],
  high: [13, 20],
  nearby: [6, 7, 11, 12],
  unreadable: ['"n/a"', "null", "{}"],
  erased: [null],
  late: [0, 20],
} as const;
type Level = keyof typeof VALUES;
const LEVELS = Object.keys(VALUES).filter((level) => level !== "late") as Level[];
/** The properties that mark a reading as late. Their timestamp is earlier than any date that a simulated clock shows. */
const LATE = withUserProperty(new Uint8Array(0), TIME_PROPERTY, "1974-01-01");

/** A reporting pattern: the sensor reports `first` once, and then `later` repeatedly, or nothing if that is `null`. */
export interface Habit {
  readonly first: "low" | "high";
  readonly later: Level | null;
}

/** All reporting patterns. A high value without later reports models a door sensor that reports only changes. */
export const HABITS: readonly Habit[] = (["low", "high"] as const).flatMap((first) =>
  ([first, "between", "unreadable", null] as const).map((later) => ({ first, later })),
);

export class Sensor {
  readonly topic: string;
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #serving: () => readonly Life[];
  #later: Level | null = null;
  #number = 0;

  constructor(topic: string, setting: Setting, serving: () => readonly Life[]) {
    this.topic = topic;
    this.#setting = setting;
    this.#chance = setting.world.chance.stream(topic);
    this.#serving = serving;
  }

  /** Reports at random times during the fault phase, and then stops. */
  start(): void {
    const { world, profile } = this.#setting;
    const chance = this.#chance;
    world.after(chance.around(Math.min(profile.alarmWaitMs / 2, profile.hostileMs / 50)), () => {
      if (world.nowMs >= profile.hostileMs) return;
      if (chance.of(0.15)) {
        const { first, later } = chance.pick(HABITS);
        this.#later = later;
        this.report(this.#number % 3 === 0 ? [first, "late", first] : [first]);
      } else if (chance.of(0.05)) this.report(this.#burst());
      else if (this.#later !== null) this.report([this.#later]);
      this.start();
    });
  }

  /** Publishes one reading for each level. `times` gives the readings their own times, as in a backlog. */
  report(levels: readonly Level[], onStored = (): void => undefined, times?: readonly number[]): void {
    const { world, ledger } = this.#setting;
    const lives = this.#serving();
    if (lives.length === 0) return;
    const life = this.#chance.pick(lives);
    const values = levels.map((level) => this.#chance.pick<unknown>(VALUES[level]));
    // The payload also serves as the message's id.
    const ids = values.map((value) => `{"t":${value},"of":"${this.topic} ${++this.#number}"}`);
    const messages = ids.map((id, nth) => ({
      ...publishOf(this.topic, id).messages[0]!,
      ...(levels[nth] === "late" && { properties: LATE }),
      ...(times && { properties: withUserProperty(new Uint8Array(0), TIME_PROPERTY, String(times[nth])) }),
      ...(levels[nth] === "erased" ? { payload: new Uint8Array(0) } : { retain: this.#chance.of(0.1) }),
    }));
    const submit = (): void =>
      life.submit({ ...publishOf(this.topic, ""), messages }, (result) => {
        if (result.kind !== "published") return;
        ledger.acknowledged(ids, result);
        onStored();
      });
    world.tell(this.topic, `reports ${values.join(" ")} at ${life.id}`);
    world.after(0, submit, life.scope);
  }

  /** Returns a batch of levels to report. They are either random, or change so often that the alarm cannot publish every change. */
  #burst(): Level[] {
    const chance = this.#chance;
    return chance.of(0.15)
      ? Array.from({ length: chance.whole(8, 12) }, (_, nth) => (nth % 2 === 0 ? "high" : "low"))
      : Array.from({ length: chance.whole(1, 3) }, () => chance.pick(LEVELS));
  }
}
