/** Simulates many kinds of meter, each with the true total that a series of its readings should have. */
import { seededRandom } from "../../../load/lib/support.ts";

const MINUTE_MS = 60_000;
const DAY_MINUTES = 1_440;
const DAYS = 40;

export interface SimulatedMeter {
  readonly readings: readonly { readonly timeMs: number; readonly value: number }[];
  readonly total: number;
}

type Random = () => number;
/** Returns what a meter counts in one minute. It is called once for each minute, in order. */
type Load = (minute: number) => number;

/** Returns a function of the minute that draws a new random number for each period of `minutes`. */
function drawEvery(minutes: number, random: Random): (minute: number) => number {
  const drawn: number[] = [];
  return (minute) => (drawn[Math.floor(minute / minutes)] ??= random());
}

function house(random: Random): Load {
  const day = drawEvery(DAY_MINUTES, random);
  const quarter = drawEvery(15, random);
  return (minute) => (0.5 + day(minute)) * (0.003 + 0.03 * quarter(minute) ** 6);
}

function solar(random: Random): Load {
  const day = drawEvery(DAY_MINUTES, random);
  const clouds = drawEvery(20, random);
  return (minute) => {
    const sun = Math.max(0, Math.sin((((minute % DAY_MINUTES) / 60 - 6) / 12) * Math.PI));
    return 0.1 * sun * (0.03 + day(minute) ** 2) * (0.3 + 0.7 * clouds(minute));
  };
}

function rain(random: Random): Load {
  const hour = drawEvery(60, random);
  return (minute) => (hour(minute) < 0.04 && random() < 10 * hour(minute) ? 0.2 : 0);
}

/** Charges a car on most evenings, for a few hours at full power and then briefly at very little. */
function charger(random: Random): Load {
  const day = drawEvery(DAY_MINUTES, random);
  return (minute) => {
    const left = 18 * 60 + 280 * day(minute) - (minute % DAY_MINUTES);
    if (minute % DAY_MINUTES < 18 * 60 || left < 0 || day(minute) < 0.2) return 0;
    return left < 45 ? 0.001 : 0.18;
  };
}

function net(random: Random): Load {
  const [used, produced] = [house(random), solar(random)];
  return (minute) => used(minute) - 0.8 * produced(minute);
}

/** The state of a simulated meter, which a fault can change before each reading. */
interface Register {
  value: number;
  readonly minute: number;
  readonly nth: number;
  readonly isHalfway: boolean;
  readonly random: Random;
}

/** Returns what the meter reports instead of its value, or NaN to report nothing. */
type Fault = (register: Register) => number | undefined;

interface Design {
  readonly load: (random: Random) => Load;
  /** The minutes between two readings. */
  readonly every: number;
  readonly start?: number;
  /** The minutes between two resets to zero. */
  readonly period?: number;
  readonly fault?: Fault;
}

function simulate({ load, every, start = 0, period, fault }: Design, seed: number): SimulatedMeter {
  const random = seededRandom(seed);
  const usedAt = load(random);
  const count = Math.max(60, Math.floor((DAYS * DAY_MINUTES) / every));
  const readings = [{ timeMs: 0, value: start }];
  let value = start;
  let total = 0;
  for (let nth = 1; nth <= count; nth += 1) {
    const minute = nth * every;
    for (let at = minute - every; at < minute; at += 1) {
      if (period !== undefined && at % period === 0) value = 0;
      const used = usedAt(at);
      value += used;
      total += used;
    }
    const register = { value, minute, nth, isHalfway: nth === Math.floor(count / 2), random };
    // The last readings are correct, because nothing follows that could show them to be false.
    const reported = (nth < count - 10 ? fault?.(register) : undefined) ?? register.value;
    value = register.value;
    if (!Number.isNaN(reported))
      readings.push({ timeMs: minute * MINUTE_MS, value: Number(reported.toFixed(3)) });
  }
  return { readings, total };
}

/** Returns a fault that replaces `length` readings in a row, once in `oneIn` readings. */
function misreads(oneIn: number, length: number, misread: (register: Register) => number): Fault {
  return (register) => (register.nth % oneIn >= oneIn - length ? misread(register) : undefined);
}

/** Returns a fault that changes the meter's value once, halfway through. */
function becomes(change: (value: number) => number): Fault {
  return (register) => {
    if (register.isHalfway) register.value = change(register.value);
    return undefined;
  };
}

/** Returns a fault that reports nothing from the hour `from` to the hour `to` of each day. */
function silent(from: number, to: number): Fault {
  return ({ minute }) => {
    const hour = (minute % DAY_MINUTES) / 60;
    return hour > from && hour < to ? Number.NaN : undefined;
  };
}

function rollsOver(limit: number): Fault {
  return (register) => (register.value %= limit);
}

const scaled =
  (factor: number, load: Design["load"]): Design["load"] =>
  (random) => {
    const usedAt = load(random);
    return (minute) => factor * usedAt(minute);
  };

const lifetime = { load: house, every: 5, start: 12_000 };
const daily = { load: house, every: 5, period: DAY_MINUTES };
const yields = { ...daily, load: solar };
const gauge = { ...daily, load: rain };
const zero = (): number => 0;

const DESIGNS = {
  "a lifetime total": lifetime,
  "a new meter that starts at zero": { ...lifetime, start: 0 },
  "a total with false zeros": { ...lifetime, fault: misreads(97, 1, zero) },
  "a total with false zeros, read daily": { ...lifetime, every: 1_440, fault: misreads(9, 1, zero) },
  "a small total with false zeros": { ...lifetime, start: 2, fault: misreads(97, 3, zero) },
  "a total that reads zero every other time": { ...lifetime, fault: misreads(2, 1, zero) },
  "a total that reads zero all night": {
    ...lifetime,
    load: solar,
    fault: ({ minute }) => (Math.abs((minute % DAY_MINUTES) - 720) > 360 ? 0 : undefined),
  },
  "a total with error codes": { ...lifetime, fault: misreads(97, 2, () => 65_535) },
  "a total with runs of random values": {
    ...lifetime,
    fault: misreads(97, 6, ({ random }) => 99_999 * random()),
  },
  "a total with misread digits": { ...lifetime, fault: misreads(53, 2, ({ value }) => value - 3_000) },
  "a total with typing errors, read monthly": {
    ...lifetime,
    every: 43_200,
    fault: misreads(11, 1, ({ value }) => value / 10),
  },
  "a total with jitter": { ...lifetime, fault: ({ value, random }) => value + 0.05 * random() },
  "a dial that rolls over": { ...lifetime, start: 99_900, fault: rollsOver(1e5) },
  "a 16-bit register": { ...lifetime, load: scaled(1_000, house), fault: rollsOver(2 ** 16) },
  "a meter replaced by a new one": { ...lifetime, fault: becomes(zero) },
  "a meter replaced by one at 250": { ...lifetime, fault: becomes(() => 250) },
  "a meter replaced by one at 5,000": { ...lifetime, fault: becomes(() => 5_000) },
  "a meter replaced by one at 10,000": { ...lifetime, fault: becomes(() => 10_000) },
  "a meter replaced by one at 5,000, read daily": { ...lifetime, every: 1_440, fault: becomes(() => 5_000) },
  "a meter replaced by one that starts higher": { ...lifetime, fault: becomes((value) => value + 3_000) },
  "a plug at 5,000 that loses 25 in a power cut": {
    ...lifetime,
    start: 5_000,
    fault: becomes((value) => value - 25),
  },
  "a plug at 170 that loses 25 in a power cut": { ...lifetime, start: 20, fault: becomes((v) => v - 25) },
  "a plug that restarts at zero now and then": {
    ...lifetime,
    start: 0,
    fault: (register) => {
      const { value } = register;
      if (register.random() < 0.004) register.value = 0;
      return value;
    },
  },
  "a daily total, read every 5 minutes": daily,
  "a daily total, read hourly": { ...daily, every: 60 },
  "a daily total, read 8 times a day": { ...daily, every: 180 },
  "a daily total, read 4 times a day": { ...daily, every: 360 },
  "a daily total, read 3 times a day": { ...daily, every: 480 },
  "a daily total, read twice a day": { ...daily, every: 720 },
  "a daily total with false zeros": { ...daily, fault: misreads(97, 1, zero) },
  "a daily total with false zeros, read hourly": { ...daily, every: 60, fault: misreads(31, 1, zero) },
  "a daily total with dips": {
    ...daily,
    every: 15,
    fault: misreads(23, 1, ({ value, random }) => value * (0.3 + 0.7 * random())),
  },
  "a daily total with dips, read hourly": {
    ...daily,
    every: 60,
    fault: misreads(7, 1, ({ value, random }) => value * (0.7 + 0.3 * random())),
  },
  "a daily total that is offline until 6:00": { ...daily, every: 1, fault: silent(0, 6) },
  "a daily total that is offline until 10:00": { ...daily, fault: silent(0, 10) },
  "a daily total that counts downwards": { ...daily, load: scaled(-1, house) },
  "an hourly total, read every 15 minutes": { ...daily, every: 15, period: 60 },
  "an hourly total, read every 5 minutes": { ...daily, period: 60 },
  "a weekly total, read daily": { ...daily, every: 1_440, period: 7 * DAY_MINUTES },
  "a solar yield, read every 5 minutes": yields,
  "a solar yield, read hourly": { ...yields, every: 60 },
  "a solar yield, read 8 times a day": { ...yields, every: 180 },
  "a solar yield, read 4 times a day": { ...yields, every: 360 },
  "a solar yield in steps of 0.1": { ...yields, fault: ({ value }) => Math.floor(10 * value) / 10 },
  "a solar yield of an inverter that sleeps at night": { ...yields, every: 15, fault: silent(0, 7) },
  "a solar yield with error codes": { ...yields, fault: misreads(97, 1, () => 65_535) },
  "a rain gauge, read every 5 minutes": gauge,
  "a rain gauge, read hourly": { ...gauge, every: 60 },
  "a rain gauge, read 4 times a day": { ...gauge, every: 360 },
  "a car charger's session, read every 5 minutes": { ...daily, load: charger },
  "a car charger's session, read hourly": { ...daily, load: charger, every: 60 },
  "rain in the current hour": { ...gauge, period: 60 },
  "a net meter": { ...lifetime, load: net },
  "a net meter with false zeros": { ...lifetime, load: net, fault: misreads(97, 1, zero) },
  "a net meter that is offline at midday": { ...lifetime, load: net, start: 900, fault: silent(10, 15) },
  "a net meter below zero": { ...lifetime, load: net, start: -3_000 },
  "a net meter at 200, read daily": { load: net, every: 1_440, start: 200 },
  "a net meter that starts at zero": { load: net, every: 5 },
  "a net meter that starts at zero, read hourly": { load: net, every: 60 },
  "a net meter that starts at zero, read daily": { load: net, every: 1_440 },
  "a daily net total": { ...daily, load: net },
  "a prepaid meter that counts down": { load: scaled(-1, house), every: 60, start: 400 },
} satisfies Record<string, Design>;

export type MeterName = keyof typeof DESIGNS;
export const METER_NAMES = Object.keys(DESIGNS) as MeterName[];
export const simulatedMeter = (name: MeterName, seed: number): SimulatedMeter =>
  simulate(DESIGNS[name], seed);
