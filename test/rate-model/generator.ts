/** Generates a program from a seed. */
import { seededRandom } from "../../load/lib/support.ts";
import {
  type Burst,
  costMs,
  type Device,
  overdraftLimitMs,
  type Program,
  type QoS,
  type Stall,
  type User,
  type Visit,
} from "./program.ts";

const QOS_PATTERNS: readonly (readonly QoS[])[] = [
  [0],
  [0],
  [0],
  [1],
  [1],
  [1],
  [2],
  [0, 1],
  [0, 1, 2],
  [2, 1],
];
const ENDS = ["disconnect", "disconnect", "close", "reset", "reset", "silence", "silence", "kick"] as const;
/** An upper bound on the bytes that a PUBLISH has besides its payload. */
const HEADER_BYTES = 24;

export function programOf(seed: number): Program {
  return new Generator(seed).program();
}

class Generator {
  readonly #unit: () => number;
  #nodes = 1;
  #devices = 0;

  constructor(seed: number) {
    this.#unit = seededRandom(seed);
  }

  program(): Program {
    this.#nodes = this.#chance(0.25) ? 2 : 1;
    const draw = this.#unit();
    if (draw < 0.06) return this.#around("evasion", this.#evasion());
    if (draw < 0.1) return this.#around("uploads", this.#uploads());
    if (draw < 0.16) return this.#around("full queues", this.#fullQueues());
    if (draw < 0.26) return this.#around("crowd", this.#crowd());
    return this.#around("mixed", this.#mixed());
  }

  #around(kind: string, devices: readonly Device[]): Program {
    const stalls: Stall[] = [];
    for (let left = this.#pick([0, 0, 0, 1, 1, 3]); left > 0; left -= 1) {
      const fromMs = (stalls.at(-1)?.toMs ?? 0) + this.#between(100, 20_000);
      const toMs = fromMs + this.#pick([300, 2_000, 4_000, 7_000, 7_000, 14_000]);
      stalls.push({ fromMs, toMs, saturates: this.#chance(0.5) });
    }
    return {
      kind,
      nodes: this.#nodes,
      commitMs: this.#pick([1, 3, 20]),
      users: [...new Set(devices.map(({ user }) => user))],
      devices,
      stalls,
      shutdownMs: this.#chance(0.1) ? this.#between(1_000, 60_000) : null,
    };
  }

  /** A few devices of up to three users, with any behaviour. */
  #mixed(): Device[] {
    const users = ["a", "b", "c"].slice(0, this.#pick([1, 1, 2, 3])).map((name) => this.#user(name));
    return this.#times(this.#between(1, 5), () =>
      this.#device(this.#pick(users), () => this.#visits(this.#between(1, 4), () => this.#burst())),
    );
  }

  /** So many connections of one user that they make each other wait. */
  #crowd(): Device[] {
    const user = { name: "a", publishesPerSecond: this.#pick([1, 2, 5]), bytesPerSecond: 0 };
    const burst = (): Burst => ({ ...this.#burst(), count: this.#between(1, 12) });
    return this.#times(this.#between(6, 30), () => this.#device(user, () => this.#visits(2, burst)));
  }

  /** Bursts around the size of a full queue, which is 1 MiB. */
  #fullQueues(): Device[] {
    const user = {
      ...this.#user("a"),
      ...(this.#chance(0.3) && { publishesPerSecond: 1_000, bytesPerSecond: 0 }),
    };
    const burst = (): Burst => {
      const payloadBytes = this.#pick([8, 1_000, 1_000, 8_000, 8_000, 60_000]);
      const count = Math.ceil((this.#pick([0.9, 1.1, 1.5, 2.3]) * 2 ** 20) / (payloadBytes + 140));
      return this.#chance(0.5) ? { ...this.#burst(), count, payloadBytes } : this.#burst();
    };
    return this.#times(this.#between(1, 2), () => this.#device(user, () => this.#visits(2, burst)));
  }

  /** Devices of one user that each upload a day of readings and leave, and one that comes for its commands. */
  #uploads(): Device[] {
    const user = { name: "a", publishesPerSecond: 10, bytesPerSecond: 0 };
    const upload = { afterMs: 0, count: 1_440, qos: [0] as const, payloadBytes: 8 };
    const uploader = (): Device =>
      this.#device(user, () => [
        { ...this.#visit([upload]), lingerMs: this.#pick([0, 500]), end: "disconnect" },
      ]);
    const late = this.#device(user, () => [{ ...this.#visit([]), afterMs: 30_000, subscribes: true }]);
    return [...this.#times(this.#between(6, 10), uploader), late];
  }

  /**
   * A device that reconnects until it is well past the overdraft's limit, and its neighbours. Most of these users have
   * a limit on bytes, whose overdraft takes far fewer publishes to use up.
   */
  #evasion(): Device[] {
    this.#nodes = 1;
    const isBytes = this.#chance(0.8);
    const user = {
      name: "a",
      publishesPerSecond: isBytes ? 0 : this.#pick([1, 10]),
      bytesPerSecond: isBytes ? this.#pick([2_000, 10_000]) : 0,
    };
    const payloadBytes = isBytes ? this.#pick([4_000, 16_000]) : 8;
    const eachMs = costMs(user, 1, payloadBytes + HEADER_BYTES);
    const count = isBytes ? this.#pick([1, 2, 8, 50]) : this.#pick([200, 3_000, 6_000]);
    const loop = (rounds: number, size: number, pauseMs: number): Visit[] =>
      this.#times(Math.ceil(rounds), () => ({
        ...this.#visit([{ afterMs: 0, count: size, qos: this.#pick(QOS_PATTERNS), payloadBytes }]),
        afterMs: pauseMs,
        subscribes: false,
        lingerMs: 0,
        end: this.#pick(["disconnect", "close", "reset"] as const),
      }));
    const rounds = (1.3 * overdraftLimitMs(user)) / (count * eachMs);
    // The evader first uses up the overdraft, and then keeps it used up for a while, at twice the rate.
    const slowRounds = Math.min(40, 2 + rounds / 4);
    const visits = [
      ...loop(rounds, count, 10),
      ...loop(slowRounds, count, (count * eachMs) / 2),
      ...loop(this.#pick([0, 0, 200]), 1, 10),
    ];
    const evader: Device = { ...this.#device(user, () => visits), role: "evader", resends: "never" };
    const neighbours = this.#between(1, 3);
    const size = Math.max(1, Math.floor(count / this.#pick([0.25, 2, 2, 4, 10, 50])));
    const periodMs = Math.ceil(2.2 * neighbours * size * eachMs);
    const neighbourRounds = Math.min(30, 1 + (slowRounds * count * eachMs) / 2 / periodMs);
    const sharedStartMs = this.#chance(0.3) ? this.#between(0, periodMs) : null;
    const neighbour = (): Device => ({
      ...this.#device(user, () =>
        loop(neighbourRounds, size, periodMs).map((visit, index) =>
          index === 0 ? { ...visit, afterMs: sharedStartMs ?? this.#between(0, periodMs) } : visit,
        ),
      ),
      role: "neighbour",
      resends: "never",
    });
    return [evader, ...this.#times(neighbours, neighbour)];
  }

  #user(name: string): User {
    const [publishesPerSecond, bytesPerSecond] = this.#pick([
      [10, 0],
      [10, 0],
      [10, 0],
      [1, 0],
      [3, 0],
      [100, 0],
      [0, 1_000],
      [0, 20_000],
      [10, 2_000],
      [0, 0],
    ] as const);
    return { name, publishesPerSecond, bytesPerSecond };
  }

  #device(user: User, plan: () => readonly Visit[]): Device {
    const isPersistent = this.#chance(0.55);
    const resends = this.#pick(["never", "with DUP", "with DUP", "without DUP"] as const);
    let visits = plan();
    if (this.#chance(0.2)) visits = this.#withReboots(visits, isPersistent);
    return {
      name: `d${this.#devices++}`,
      user,
      role: "ordinary",
      level: this.#pick([4, 5] as const),
      isPersistent,
      keepAliveSeconds: this.#pick([0, 2, 10, 60]),
      will: this.#pick(["none", "same topic", "same topic", "other topic"] as const),
      resends,
      pipelines: resends === "never" && this.#chance(0.3),
      latencyMs: this.#pick([0, 1, 40]),
      visits,
    };
  }

  /**
   * Makes a device reboot before some of its connections, and send the same payloads again. With a persistent session
   * it avoids QoS 2, which needs a client that remembers its packet ids.
   */
  #withReboots(visits: readonly Visit[], isPersistent: boolean): Visit[] {
    const first = visits[0]?.bursts ?? [];
    return visits.map((visit) => {
      const hasRebooted = this.#chance(0.6);
      const isRepeat = hasRebooted && visits.length < 5;
      const bursts = (isRepeat ? first : visit.bursts).map((burst) => ({
        ...burst,
        qos: burst.qos.map((qos) => (isPersistent && qos === 2 ? 1 : qos)),
      }));
      return { ...visit, hasRebooted, bursts };
    });
  }

  #visits(count: number, burst: () => Burst): Visit[] {
    return this.#times(count, () => this.#visit(this.#times(this.#pick([0, 1, 1, 1, 2, 2, 3]), burst)));
  }

  #visit(bursts: readonly Burst[]): Visit {
    return {
      afterMs: this.#pick([0, 5, 100, 1_000, 5_000, 20_000]) + this.#between(0, 20),
      node: this.#between(0, this.#nodes - 1),
      hasRebooted: false,
      subscribes: this.#chance(0.25),
      bursts,
      lingerMs: this.#pick([0, 0, 50, 1_000, 3_000, 8_000, 30_000, 100_000]),
      end: this.#pick(ENDS),
    };
  }

  #burst(): Burst {
    return {
      afterMs: this.#pick([0, 0, 10, 700, 4_000]),
      count: this.#chance(0.02) ? this.#between(1_000, 2_500) : this.#pick([1, 1, 2, 5, 12, 40, 100, 200]),
      qos: this.#pick(QOS_PATTERNS),
      payloadBytes: this.#pick([8, 8, 8, 100, 300, this.#chance(0.2) ? 7_000 : 8]),
    };
  }

  #times<Item>(count: number, make: () => Item): Item[] {
    return Array.from({ length: count }, make);
  }

  #chance(probability: number): boolean {
    return this.#unit() < probability;
  }

  #between(least: number, most: number): number {
    return least + Math.floor(this.#unit() * (most - least + 1));
  }

  #pick<Item>(items: readonly Item[]): Item {
    return items[this.#between(0, items.length - 1)] as Item;
  }
}
