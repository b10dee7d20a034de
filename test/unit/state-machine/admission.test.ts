/** Compares what commands store with their admission estimates. footprint.memory.test.ts compares counted memory with the heap. */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { chargedBytesOf } from "../../../src/base/limits/limits.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { needsDiskSpace } from "../../../src/state-machine/disk-space.ts";
import type { Applied } from "../../../src/state-machine/effects.ts";
import { COSTS, newTopicCost } from "../../../src/state-machine/footprint.ts";
import type { Machine } from "../../../src/state-machine/machine.ts";
import { bodyBytes } from "../../../src/state-machine/message.ts";
import { Chance } from "../../sim/world/chance.ts";
import { sample } from "../../support/effort.ts";
import { anyCommand, encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { put, started } from "../consumers/script.ts";
import { appended, type Driver } from "./driver.ts";
import { Greedy, RULES } from "./greedy-commands.ts";
import { TICK } from "./session-script.ts";

/** Bytes that any command may add beyond its estimate: a user's totals, a table's first entry, a closed connection's record. */
const SLACK_BYTES = 2_000;
/** The most memory that a message takes in one shared subscription, which is in an ordered one. */
const SHARED_BYTES = COSTS.sharedHeld + COSTS.orderedMessage + COSTS.orderedKey;
/** A repeated SUBSCRIBE up to this size needs no capacity, so that a device can reconnect to a full node. */
const REPEATED_FILTERS_BYTES = 16 * 1024;
/** The commands that end connections. The wills and events that they publish were already admitted when the client connected. */
const ENDS_CONNECTIONS: readonly string[] = [
  "open-session",
  "close-session",
  "displace-session",
  "node-up",
  "node-down",
  "change-access",
];

const sum = (numbers: Iterable<number>): number => [...numbers].reduce((a, b) => a + b, 0);
const jobsOf = (machine: Machine): number => sum([...machine.consumers.all()].map(({ size }) => size));

/** Wraps a driver, and tracks the size of the state in memory and in checkpointed records. */
class Measured {
  readonly driver: Driver;
  readonly #records = new Map<string, number>();
  #recordBytes = 0;

  constructor(driver: Driver) {
    this.driver = driver;
  }

  get isTimerDue(): boolean {
    const dueMs = this.driver.machine.nextDueMs();
    return dueMs !== 0 && dueMs <= this.driver.timeMs;
  }

  sizes(): { memory: number; records: number } {
    const { machine } = this.driver;
    for (const { key, value } of machine.takeChanges()) {
      this.#recordBytes += (value?.byteLength ?? 0) - (this.#records.get(key) ?? 0);
      this.#records.set(key, value?.byteLength ?? 0);
    }
    // Leave out the memory of jobs. They have their own limit, and jobs beyond it wait in the message store.
    return { memory: chargedBytesOf(machine.size) - COSTS.job * jobsOf(machine), records: this.#recordBytes };
  }

  /** Applies the command, and returns the admission estimates that it exceeded. */
  apply(command: Command): { applied: Applied; broken: string[] } {
    const { driver } = this;
    const needs = driver.machine.needsOf(command);
    const [before, hadJobs] = [this.sizes(), jobsOf(driver.machine)];
    const applied = driver.apply(command);
    const after = this.sizes();
    const ownBytes = encodeEnvelope(envelopeOf(command)).byteLength;
    const messages = appended(applied);
    const isBrokerInitiated = ENDS_CONNECTIONS.includes(command.kind);
    const isBooked = isBrokerInitiated || command.kind === "recur" || command.kind === "announce-clients";
    const free =
      SLACK_BYTES + (command.kind === "subscribe" && needs.memory === null ? REPEATED_FILTERS_BYTES : 0);
    const shared = isBooked ? SHARED_BYTES * messages.length * driver.machine.shares.size : 0;
    // A schedule reserves memory from the start for its topic and, with the retain flag, for its retained message.
    const reservedFor = ({ topic, retain }: (typeof messages)[number]): number =>
      newTopicCost(topic.name) + (retain ? COSTS.retained + COSTS.leaf + COSTS.branch : 0);
    const reserved = command.kind === "recur" ? 2 * needs.causedBytes + sum(messages.map(reservedFor)) : 0;
    const memory =
      (needs.memory?.bytes ?? 0) +
      reserved +
      free +
      shared +
      COSTS.lane * Math.max(0, jobsOf(driver.machine) - hadJobs);
    const bounds = {
      memory: [after.memory - before.memory, memory],
      records: [after.records - before.records, Math.max(memory, ownBytes + needs.causedBytes + SLACK_BYTES)],
      messages: [
        isBrokerInitiated ? 0 : sum(messages.map(bodyBytes)),
        ownBytes + needs.causedBytes + SLACK_BYTES,
      ],
      "messages on a full disk": [
        isBrokerInitiated || needsDiskSpace(command)
          ? 0
          : sum(messages.map(({ payload }) => payload.byteLength)),
        0,
      ],
      "topics that no budget saw": [
        isBooked
          ? 0
          : messages.filter(({ topic }) => !needs.writes.some((write) => write.topic === topic.name)).length,
        0,
      ],
      "messages of a refused command": [
        applied.results[0]?.kind === "failed" && !isBrokerInitiated ? messages.length : 0,
        0,
      ],
    };
    const broken = Object.entries(bounds).flatMap(([what, [real = 0, most = 0]]) =>
      real > most ? [`${command.kind}: ${what}: ${real} where ${most} were admitted`] : [],
    );
    return { applied, broken };
  }

  /** Advances time. Due messages may use no new memory, except in the shared subscriptions and consumers that receive them. */
  pass(ms: number): string[] {
    const { driver } = this;
    const before = this.sizes().memory;
    driver.timeMs += ms;
    const { length } = appended(driver.apply(TICK));
    const bytes =
      this.sizes().memory - before - length * (COSTS.lane + SHARED_BYTES * driver.machine.shares.size);
    return bytes > SLACK_BYTES ? [`what was due: memory: ${bytes} where none was admitted`] : [];
  }
}

describe("a command stores no more bytes than admission control estimated for it", () => {
  const seeds = Array.from({ length: sample(6, 200) }, (_, n) => n + 1);

  it.each(seeds)("for random commands that maximise their storage (seed %i)", async (seed) => {
    const chance = new Chance(seed);
    const measured = new Measured(started({}, NEWEST_CLUSTER_VERSION));
    measured.driver.apply(RULES, put(measured.driver.machine, "bridge", { destination: "mqtt://localhost" }));
    const makers = Object.values(new Greedy(chance, measured.driver.machine).kinds).flatMap(
      (make) => make ?? [],
    );
    const others = await fc.sample(
      anyCommand
        .filter(({ kind, actor }) => kind !== "adopt-behaviour" && actor === undefined)
        // Skip count-downtime. It makes delayed messages due, and their bytes would be counted against the next command.
        .filter(({ kind }) => kind !== "count-downtime")
        // The protocol servers reject a time of 285,000 years, which would overflow a record once log time is added.
        .filter((command) => !/"(?:delay|at|every|offset)Ms":-?9\d{15}/.test(JSON.stringify(command))),
      { seed, numRuns: 150 },
    );
    const broken: string[] = [];
    const taken = new Set<string>();
    for (let step = 0; step < 600; step += 1) {
      const command = (step % 4 === 0 ? others.pop() : undefined) ?? chance.pick(makers)();
      const outcome = measured.apply(command);
      if (outcome.applied.results[0]?.kind !== "failed") taken.add(command.kind);
      broken.push(...outcome.broken, ...(step % 50 === 49 ? measured.pass(1_000) : []));
      // A command can make a timer due at once. Fire it now, or its message would count against the next command.
      if (measured.isTimerDue) broken.push(...measured.pass(0));
    }
    expect(broken).toEqual([]);
    expect([...taken]).toEqual(
      expect.arrayContaining(["delay", "transaction", "subscribe", "hold-presence", "receive"]),
    );
  });
});
