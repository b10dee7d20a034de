import { expect, it, vi } from "vitest";
import { EntryKind } from "../../../cluster/base/types.ts";
import type { Durability } from "../../../cluster/log/segment-file.ts";
import { EnvelopeEncoder } from "../../../src/commands/encode.ts";
import { SyncPolicy, type SyncPolicyOptions } from "../../../src/replica/durability/sync-policy.ts";
import { OLDEST_SERVING_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { put } from "../consumers/script.ts";
import { delayOf } from "../state-machine/delay-script.ts";
import { Driver } from "../state-machine/driver.ts";

const reading = (topic = "room", body = "{}"): Command =>
  publishOf(topic, body, { sessionNumber: 1 }, { qos: 0 });

function setUp(durability: Durability = "acked", options: Partial<SyncPolicyOptions> = {}) {
  const driver = new Driver();
  driver.apply(
    { kind: "genesis", streamTag: "test" },
    { kind: "adopt-behaviour", clusterVersion: OLDEST_SERVING_VERSION },
  );
  const clock = new ManualClock();
  const sync = vi.fn(async () => undefined);
  const policy = new SyncPolicy({
    log: { deferred: { durability, sync, mayHaveLostEntries: () => false, acceptLoss: vi.fn() } },
    clock,
    machine: () => driver.machine,
    isOnlyMember: () => true,
    isStarting: () => false,
    hasEdges: () => false,
    onFailed: vi.fn(),
    ...options,
  });
  const timingOf = (...commands: Command[]): string => {
    const encoder = new EnvelopeEncoder(0);
    encoder.begin("1", 1);
    for (const command of commands) encoder.add(command);
    const data = encoder.finish(1, driver.timeMs);
    return policy.timingOf([
      { index: driver.machine.appliedIndex + 1, term: 1, kind: EntryKind.Command, data },
    ]);
  };
  return { driver, clock, sync, timingOf };
}

it.each<[string, Partial<SyncPolicyOptions>, string[]]>([
  ["a single node", {}, ["now", "deferred", "deferred"]],
  ["a cluster", { isOnlyMember: () => false }, ["now", "now", "never"]],
  ["a starting node", { isStarting: () => true }, ["now", "now", "now"]],
  ["a node with an edge", { hasEdges: () => true }, ["now", "now", "deferred"]],
])(
  "the --durability mode decides whether %s syncs a QoS 0 message now, later or never",
  (_name, options, timings) => {
    const modes = ["fsync", "acked", "os"] as const;
    expect(modes.map((mode) => setUp(mode, options).timingOf(reading()))).toEqual(timings);
  },
);

it("an entry is synced at once if it is acknowledged, creates a job or fires a timer", () => {
  const { driver, timingOf } = setUp();
  driver.apply(put(driver.machine, "worker", { filters: ["jobs/#"] }), delayOf("later", "key"));
  expect(timingOf(reading(), publishOf("room", "", { sessionNumber: 1 }, { qos: 1 }))).toBe("now");
  expect(timingOf(publishOf("room", "", { sessionNumber: 0 }, { qos: 0 }))).toBe("now");
  expect(timingOf({ kind: "delete-topic", topic: "room" })).toBe("now");
  expect([timingOf(reading("jobs/1")), timingOf(reading())]).toEqual(["now", "deferred"]);
  driver.timeMs += 1_000;
  expect(timingOf(reading())).toBe("now");
});

it("a reading is synced at once if it may become a dead letter", () => {
  expect(setUp().timingOf({ ...reading(), autoCreate: false } as Command)).toBe("now");
});

it("a reading on a topic with an alarm rule is synced at once only if it raises or clears an alarm", () => {
  const { driver, timingOf } = setUp();
  const settings = { filter: "room", where: [], when: "t > 8", until: "", forMs: 0 };
  driver.apply({ kind: "set-alarm", name: "hot", settings });
  const timings = [1, 9, 9, 1, 1].map((t) => {
    const command = reading("room", JSON.stringify({ t }));
    const timing = timingOf(command);
    driver.apply(command);
    return timing;
  });
  expect(timings).toEqual(["deferred", "now", "deferred", "now", "deferred"]);
});

it("50 readings a second cause only two syncs in ten seconds", () => {
  const { clock, sync, timingOf } = setUp();
  for (let count = 0; count < 500; count += 1) {
    timingOf(reading());
    clock.advance(20);
  }
  expect(sync).toHaveBeenCalledTimes(2);
});

it("after 300 crashes, the state still has every earlier event id tag", () => {
  const { driver } = setUp();
  for (let tag = 1000; tag < 1300; tag += 1)
    driver.apply({ kind: "genesis", streamTag: String(tag), afterCrash: true });
  expect(driver.machine.formerTags).toHaveLength(300);
});
