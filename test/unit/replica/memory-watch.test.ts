/** Tests which commands a member rejects when its memory is full, and how its limits are derived from the available memory. */

import { describe, expect, it } from "vitest";
import type { MemberMemory } from "../../../cluster/disk-pressure.ts";
import {
  ALLOWANCES,
  canHold,
  chargedBytesOf,
  memoryFor,
  memoryLimitOf,
} from "../../../src/base/limits/limits.ts";
import { oldSpaceBytes } from "../../../src/base/runtime/given-memory.ts";
import { memoryFinding } from "../../../src/cli/doctor/examinations.ts";
import type { Reservation } from "../../../src/replica/admission/ledger.ts";
import { THRESHOLDS } from "../../../src/replica/admission/thresholds.ts";
import { OLDEST_SERVING_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { admissionOf } from "../../support/admission.ts";
import { fatalCodeOf } from "../../support/fatal-code.ts";
import { Driver } from "../state-machine/driver.ts";
import { name, open, publish, subscribe, willOf } from "../state-machine/fleet-commands.ts";

const MIB = 2 ** 20;
const LIMIT = MIB;

function watched() {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: OLDEST_SERVING_VERSION });
  driver.apply(
    publish(name(0), { retain: true }),
    publish("plain", {}, "seen"),
    open(0),
    subscribe(0, ["a"]),
  );
  driver.apply(subscribe(0, ["jobs"], "workers"), publish("jobs"));
  const peers = new Map<string, MemberMemory>();
  const lines: string[] = [];
  const log = (_: object, text: string): void => void lines.push(text);
  const logger = { debug: log, info: log, warn: log, error: log, fatal: log };
  const {
    memory: watch,
    admit,
    ledger,
  } = admissionOf(() => driver.machine, { limitBytes: LIMIT, peers: () => peers, logger });
  /** Submits a command, and returns the code of its rejection, or "taken" if it was accepted. */
  const answerTo = (command: Command): string => {
    const result = admit(command);
    return result.kind === "failed" ? result.code : "taken";
  };
  const fillTo = (share: number): void => {
    const bytes = Math.ceil(share * LIMIT) - chargedBytesOf(driver.machine.size);
    watch.clientBytes = () => bytes;
  };
  return { driver, peers, lines, watch, admit, ledger, answerTo, fillTo };
}

const passing = (n: number, more = {}): Command => ({ ...open(n), expirySeconds: 0, ...more }) as Command;
const NEVER = Number.POSITIVE_INFINITY;

describe("a node near its memory limit", () => {
  it("still accepts shared subscription messages if connections use up the memory, but not if the replicated state does", () => {
    const { answerTo, fillTo, peers } = watched();
    fillTo(ALLOWANCES.connection);
    expect(answerTo(publish("jobs"))).toBe("taken");
    peers.set("2", { limitBytes: LIMIT, stateBytes: 1.101 * LIMIT, clientBytes: 0, appliedIndex: 99 });
    expect(answerTo(publish("jobs"))).toBe("memory_full");
  });

  it.each<[string, number, Command]>([
    ["a new topic", 1, publish("new")],
    [
      "an explicitly created topic",
      1,
      { kind: "create-topic", topic: "new", retention: {}, ifMissing: false },
    ],
    ["a first retained message", 1, publish("plain", { retain: true })],
    ["a larger retained message", 1, publish(name(0), { retain: true, payload: new Uint8Array(1_000) })],
    ["a persistent session", 1, open(1)],
    ["a further subscription", 1, subscribe(0, ["a", "b"])],
    ["a will for a new topic", 1, passing(1, { will: willOf(1) })],
    [
      "a retained message that is a little larger",
      1.25,
      publish(name(0), { retain: true, payload: new Uint8Array(34) }),
    ],
    ["an idempotency key", 1.25, publish("plain", {}, "new")],
    ["a message for a shared subscription", 1.25, publish("jobs")],
    ["a connection", 1.2, passing(1)],
    ["a will for a topic that exists", 1.2, passing(1, { will: willOf(0) })],
    ["a device that returns with its will", 1.2, open(0, willOf(0))],
    ["a publish", NEVER, publish("plain")],
    ["a repeated idempotency key", NEVER, publish("plain", {}, "seen")],
    ["a replaced retained message", NEVER, publish(name(0), { retain: true })],
    ["a cleared retained message", NEVER, publish(name(0), { retain: true, payload: new Uint8Array(0) })],
    ["a repeated subscription", NEVER, subscribe(0, ["a"])],
    ["a deleted topic", NEVER, { kind: "delete-topic", topic: "plain" }],
    ["an ended session", NEVER, { kind: "displace-session", clientId: "device-0", forget: true }],
  ])("accepts %s up to %f times the limit", (_, share, command) => {
    const { answerTo, fillTo } = watched();
    fillTo(Math.min(share, 10) - 0.001);
    expect(answerTo(command)).toBe("taken");
    fillTo(Math.min(share, 10) + 0.001);
    expect(answerTo(command)).toBe(share === NEVER ? "taken" : "memory_full");
  });

  it("accepts new data again after the first deletion, and logs each change of state once", () => {
    const { driver, lines, answerTo, fillTo } = watched();
    fillTo(1);
    expect([answerTo(publish("a")), answerTo(publish("b"))]).toEqual(["memory_full", "memory_full"]);
    driver.apply({ kind: "delete-topic", topic: "plain" });
    expect(answerTo(publish("a"))).toBe("taken");
    fillTo(0.5);
    answerTo(publish("b"));
    answerTo(publish("c"));
    expect(lines).toEqual([
      expect.stringContaining("the memory is full"),
      "there is enough free memory again",
    ]);
  });

  it.each([1, 3])(
    "limits its uncommitted commands to its share of the free memory, with %i members",
    (members) => {
      const { driver, peers, watch, admit, ledger, answerTo } = watched();
      for (let id = 2; id <= members; id += 1) peers.set(String(id), watch.report());
      const first = admit(publish(name(1), { retain: true, payload: new Uint8Array(5_000) }));
      const taken: Command[] = [];
      for (let n = 2; answerTo(publish(name(n))) === "taken"; n += 1) taken.push(publish(name(n)));
      expect(answerTo(publish("more"))).toBe("overloaded");
      expect(answerTo(publish("plain"))).toBe("taken");
      ledger.releaseGrowth(first as Reservation);
      expect(answerTo(publish("more"))).toBe("taken");
      driver.apply(...taken);
      expect((members * chargedBytesOf(driver.machine.size)) / LIMIT).toBeCloseTo(1.03, 1);
    },
  );

  it("divides the memory for in-flight commands with the edges", () => {
    const takenBeside = (edges: number): number => {
      const { driver, answerTo } = watched();
      for (let n = 0; n < edges; n += 1) driver.apply({ kind: "admit-edge", name: `edge-${n}` });
      let taken = 0;
      while (answerTo(publish(name(taken + 1))) === "taken") taken += 1;
      return taken;
    };
    expect(takenBeside(0) / takenBeside(3)).toBeCloseTo(4, 0);
  });

  it("applies backpressure before it has to reject publishers, until its commands complete", () => {
    const { admit, ledger, answerTo } = watched();
    const large = admit(publish("large", { retain: true, payload: new Uint8Array(0.3 * LIMIT) }));
    expect([ledger.isCrowded, answerTo(publish("new"))]).toEqual([true, "taken"]);
    ledger.releaseGrowth(large as Reservation);
    expect(ledger.isCrowded).toBe(false);
  });

  it("rejects a subscription whose list of retained messages does not fit in memory", () => {
    const { watch, fillTo } = watched();
    fillTo(1.19);
    const release = watch.reserveList(10_000);
    expect([watch.takesClients, watch.reserveList(10_000)]).toEqual([false, null]);
    expect(watch.reserveList(10)).not.toBeNull();
    release?.();
    expect(watch.takesClients).toBe(true);
  });

  it("accepts a few clients even if its state is far over the limit", () => {
    const { driver, watch, answerTo } = watched();
    driver.apply(publish("large", { retain: true, payload: new Uint8Array(LIMIT) }));
    const will = { ...willOf(0), payload: new Uint8Array(10_000) };
    const answers = [passing(1), open(0, willOf(0)), passing(1, { will }), open(1)].map(answerTo);
    expect(answers).toEqual(["taken", "taken", "memory_full", "memory_full"]);
    watch.clientBytes = () => LIMIT / 10;
    expect(answerTo(passing(1))).toBe("memory_full");
  });

  it("rejects new data when another member's memory is full, but still accepts connections", () => {
    const { peers, watch, admit, answerTo } = watched();
    peers.set("2", { ...watch.report(), clientBytes: 1.2 * LIMIT });
    expect(admit(publish("new"))).toEqual({
      kind: "failed",
      code: "memory_full",
      detail: expect.stringMatching(/^node 2: /),
    });
    expect([answerTo(passing(1)), watch.takesClients]).toEqual(["taken", true]);
  });

  it("uses another member's reported state size only until it has caught up with that member", () => {
    const { driver, peers, watch, answerTo } = watched();
    peers.set("2", { ...watch.report(), stateBytes: LIMIT, appliedIndex: driver.machine.appliedIndex + 1 });
    expect(answerTo(publish("new"))).toBe("memory_full");
    driver.apply({ kind: "tick" });
    expect(answerTo(publish("new"))).toBe("taken");
  });
});

describe("a process's memory", () => {
  it.each([32, 96, 259, 4_096])(
    "with %i MiB of heap can hold everything that its limit admits",
    (heapMib) => {
      for (const totalMib of [heapMib, 2 * heapMib, 100 * heapMib]) {
        const given = { heapBytes: heapMib * MIB, totalBytes: totalMib * MIB };
        const memoryBytes =
          (Math.max(...Object.values(ALLOWANCES)) + THRESHOLDS.memory.inFlightRatio) * memoryLimitOf(given);
        expect(canHold(given, { memoryBytes, outsideBytes: 0, topicCount: 0 })).toBe(true);
      }
    },
  );

  it("is also bounded by the container's size, because payloads lie outside the heap", () => {
    const [small, large] = [512, 4_096].map((mib) => ({ heapBytes: 1_024 * MIB, totalBytes: mib * MIB }));
    const payloads = { memoryBytes: 2_001 * MIB, outsideBytes: 2_000 * MIB, topicCount: 2_000 };
    expect([canHold(small!, payloads), canHold(large!, payloads)]).toEqual([false, true]);
    expect(memoryLimitOf(small!)).toBeLessThan(200 * MIB);
    expect(memoryLimitOf(memoryFor(payloads))).toBeGreaterThan(payloads.memoryBytes);
    expect(memoryFinding(small!)).toMatchObject({ verdict: "warning", text: expect.stringContaining("512") });
    expect(memoryFinding(large!).verdict).toBe("good");
  });

  it.each([
    ["", 307],
    ["--max-old-space-size=999 --max_old_space_size=259", 259],
    ["--max-semi-space-size=16", 259],
  ])("with the flags %j has an old generation of %i MiB", (flags, mib) => {
    expect(oldSpaceBytes(307 * MIB, flags)).toBe(mib * MIB);
  });

  it("that is too small for the state fails the load with memory_too_small, and names the size needed", () => {
    const driver = new Driver();
    driver.apply({ kind: "adopt-behaviour", clusterVersion: OLDEST_SERVING_VERSION });
    for (let n = 0; n < 5_000; n += 1) driver.apply(publish(name(n), { retain: true }), open(n));
    driver.checkpoint();
    const load = (heapBytes: number) => () =>
      Machine.load(driver.records(), {}, { heapBytes, totalBytes: 1_024 * MIB });
    expect(fatalCodeOf(load(8 * MIB))).toBe("memory_too_small");
    expect(load(8 * MIB)).toThrow(`at least ${Math.ceil(driver.machine.size.memoryBytes / MIB)} MiB`);
    expect(load(memoryFor(driver.machine.size).heapBytes)().stateHash()).toBe(driver.machine.stateHash());
  });
});
