/** Tests the state's stored records: released formats keep their bytes, each change is written once, and damage stops the node. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { Machine, type StateRecord } from "../../../src/state-machine/machine.ts";
import {
  decodeMeta,
  RECORD_VERSION,
  RECORD_VERSION_ACCESS,
  RECORD_VERSION_LAG,
  RECORD_VERSION_LATE,
  RECORD_VERSION_NAMED,
} from "../../../src/state-machine/records/records.ts";
import { sessionCounts } from "../../support/counts.ts";
import { fatalCodeOf } from "../../support/fatal-code.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { expectSameRecords } from "../golden/compare.ts";
import { readGolden } from "../golden/read-golden.ts";
import { Driver, START_MS } from "./driver.ts";
import { firstGoldenDriver, goldenDriver, goneDriver, listedDriver, upkeptDriver } from "./golden-state.ts";

const recordsIn = (...files: string[]): StateRecord[] => {
  const byKey = new Map(files.flatMap((file) => [...readGolden(file)]));
  return [...byKey].map(([key, value]) => ({ key, value }));
};
/** The golden records of version 2, unless another file is named. */
const goldenRecords = (file?: string): StateRecord[] =>
  file === undefined ? recordsIn("state-v2.txt", "state-v2-clients.txt") : recordsIn(file);

/** The code of the error that loading gives, or "none". */
function codeOf(records: readonly StateRecord[]): string {
  return fatalCodeOf(() => Machine.load(records));
}

describe("records of version 1", () => {
  it("load into the state that they were written from", () => {
    const written = firstGoldenDriver().machine;
    const loaded = Machine.load(goldenRecords("state-v1.txt"));
    expect(loaded.stateHash()).toBe(written.stateHash());
    expect(loaded).toMatchObject({ appliedIndex: 6, timeMs: START_MS, streamTag: "k3x9", head: 2 });
    expect(loaded.topics.page("", null, 9)).toEqual(
      written.topics.page("", null, 9).map((topic) => ({ ...topic, writtenAtMs: 0, changed: false })),
    );
    expect(loaded.retainedOf("praça/1", START_MS)).toEqual(written.retainedOf("praça/1", START_MS));
  });
});

describe("records of version 2", () => {
  it("match the golden bytes", () => {
    const driver = goldenDriver();
    driver.checkpoint();
    expectSameRecords(driver.records(), goldenRecords());
  });

  it("load into the state that they were written from", () => {
    const driver = goldenDriver();
    driver.checkpoint();
    const written = driver.machine;
    const loaded = Machine.load(goldenRecords());
    expect(loaded.stateHash()).toBe(written.stateHash());
    expect(loaded.stateHash()).toBe("b3ed38b38cad0350");
    expect(loaded.sessions.page(0, 9)).toEqual(written.sessions.page(0, 9));
    expect(loaded.nodes.up()).toEqual(written.nodes.up());
    expect(sessionCounts(loaded)).toEqual(sessionCounts(written));
    expect(loaded.nextDueMs()).toBe(written.nextDueMs());
  });

  it("keep a session number as a retained message's publisher if an older build wrote one", () => {
    const loaded = Machine.load(recordsIn("state-v2.txt"));
    expect(loaded.stateHash()).toBe("673b04674ff5600b");
    expect(loaded.retainedOf("set", START_MS)).toMatchObject({ sessionNumber: 1, position: 3 });
  });

  it("load in any order", () => {
    const records = goldenRecords();
    expect(Machine.load(records.reverse()).stateHash()).toBe(goldenDriver().machine.stateHash());
  });

  it("are copied on load, so the store may reuse its buffers", () => {
    const records = goldenRecords();
    const loaded = Machine.load(records);
    const before = loaded.stateHash();
    for (const { value } of records) value.fill(0xee);
    expect(loaded.stateHash()).toBe(before);
  });

  it("load alongside a key that does not belong to the state machine", () => {
    const host = { key: "mark", value: Buffer.from("anything") };
    expect(codeOf([host])).toBe("none");
    expect(Machine.load([host]).appliedIndex).toBe(0);
    expect(codeOf([host, ...goldenRecords()])).toBe("none");
  });

  it("have short keys, even for the longest topic names", () => {
    const driver = new Driver();
    const idempotency = { key: "k".repeat(255), digest: "d" };
    driver.apply(publishOf("ç".repeat(512), "x", { idempotency }, { retain: true }));
    const keys = driver.checkpoint();
    expect(keys.map((key) => key[0])).toEqual(["m", "t", "r", "i", "o"]);
    expect(Math.max(...keys.map((key) => key.length))).toBeLessThan(511);
    driver.restart();
    expect(driver.machine.topics.byId(1)?.name).toBe("ç".repeat(512));
  });
});

it("records of a session with unacknowledged deliveries match the golden bytes, and load into the same state", () => {
  const driver = listedDriver();
  driver.checkpoint();
  expectSameRecords(driver.records(), goldenRecords("state-v4-listed.txt"));
  const loaded = Machine.load(goldenRecords("state-v4-listed.txt"));
  expect(loaded.sessions.page(0, 9)).toEqual(driver.machine.sessions.page(0, 9));
  expect(loaded.sessions.byNumber(1)).toMatchObject({
    live: { through: 4, inflightThrough: 6 },
    passes: [{ inflightThrough: 0 }, { through: 1, inflightThrough: 2, gone: [3] }],
    inflight: [{ packetId: 65_535 }, { packetId: 9 }],
  });
});

describe("records of version 3", () => {
  it("match the golden bytes, and load into the same state", () => {
    const driver = goneDriver();
    driver.checkpoint();
    expectSameRecords(driver.records(), goldenRecords("state-v3.txt"));
    const loaded = Machine.load(goldenRecords("state-v3.txt"));
    expect(loaded.stateHash()).toBe(driver.machine.stateHash());
    expect(loaded.sessions.byNumber(1)?.passes.map(({ gone }) => gone)).toEqual([[], [2, 3]]);
  });

  it("are written only for a session that was still receiving a retained message when that message was deleted", () => {
    const versions = goldenRecords("state-v3.txt").map(({ key, value }) => `${key[0]}${value[0]}`);
    expect(new Set(versions)).toEqual(new Set(["m2", "n2", "t2", "r2", "o2", "s2", "p3"]));
  });

  it("fail with store_corrupt if truncated or too long", () => {
    const records = goldenRecords("state-v3.txt");
    const { value } = records.find(({ key }) => key.startsWith("p/"))!;
    const others = records.filter(({ key }) => !key.startsWith("p/"));
    for (let end = 0; end < value.length; end += 1) {
      expect(codeOf([...others, { key: "p/00000001", value: value.subarray(0, end) }])).toBe("store_corrupt");
    }
    const longer = Buffer.concat([value, Buffer.of(0)]);
    expect(codeOf([...others, { key: "p/00000001", value: longer }])).toBe("store_corrupt");
  });
});

describe("records of cluster version 2", () => {
  it("match the golden bytes, and load into the same state", () => {
    const driver = upkeptDriver();
    driver.checkpoint();
    expectSameRecords(driver.records(), goldenRecords("state-v4.txt"));
    const loaded = Machine.load(goldenRecords("state-v4.txt"));
    expect(loaded.stateHash()).toBe(driver.machine.stateHash());
  });

  it("fail with store_corrupt if truncated or too long", () => {
    const records = goldenRecords("state-v4.txt");
    for (const { key, value } of records) {
      const withOther = (other: Uint8Array): StateRecord[] =>
        records.map((record) => (record.key === key ? { key, value: other } : record));
      for (let end = 0; end < value.length; end += 1)
        expect(codeOf(withOther(value.subarray(0, end))), `${key} cut to ${end}`).toBe("store_corrupt");
      expect(codeOf(withOther(Buffer.concat([value, Buffer.of(0)])))).toBe("store_corrupt");
    }
  });
});

describe("the meta record of a cluster whose event id tag has changed", () => {
  const renewed = (): StateRecord => {
    const driver = new Driver();
    driver.apply({ kind: "genesis", streamTag: "k3x9" }, publishOf("a", "1"));
    driver.apply({ kind: "genesis", streamTag: "p4y0", renews: "k3x9" });
    driver.checkpoint();
    return driver.records().find(({ key }) => key === "m")!;
  };

  it("matches the expected bytes", () => {
    expect(Buffer.from(renewed().value).toString("hex")).toBe(
      "050280d8c1a28c340202010470347930010101046b337839010100",
    );
  });

  it("is read from format version 3", () => {
    const old = Buffer.from("030280d8c1a28c340202010470347930010101046b33783901", "hex");
    expect(decodeMeta(old)).toEqual(decodeMeta(renewed().value));
  });

  it("fails with store_corrupt if truncated or too long", () => {
    const { key, value } = renewed();
    for (let end = 0; end < value.length; end += 1)
      expect(codeOf([{ key, value: value.subarray(0, end) }])).toBe("store_corrupt");
    expect(codeOf([{ key, value: Buffer.concat([value, Buffer.of(0)]) }])).toBe("store_corrupt");
  });
});

describe("the changed records of a checkpoint", () => {
  it("are returned once, with one change per key", () => {
    const driver = new Driver();
    for (let i = 0; i < 50; i += 1)
      driver.apply(publishOf("a", "1", {}, { retain: true }), publishOf("b", "2"));
    expect(driver.checkpoint()).toEqual(["m", "t/00000001", "t/00000002", "r/00000001", "o/1"]);
    expect(driver.checkpoint()).toEqual([]);
    driver.apply(publishOf("b", "3"));
    expect(driver.checkpoint()).toEqual(["m", "t/00000002", "o/1"]);
  });

  it("are only the meta record if nothing but the applied index changed", () => {
    const { machine } = new Driver();
    machine.skip(7);
    const [meta, ...others] = machine.takeChanges();
    expect(others).toEqual([]);
    expect(Machine.load([{ key: meta!.key, value: meta!.value! }]).appliedIndex).toBe(7);
  });

  it("delete all records of a deleted topic", () => {
    const driver = new Driver();
    const idempotency = { key: "k", digest: "d" };
    driver.apply(publishOf("a", "1", { idempotency }, { retain: true }));
    driver.checkpoint();
    driver.apply({ kind: "delete-topic", topic: "a" });
    expect(driver.checkpoint()).toEqual(["m", "-t/00000001", "-r/00000001", "-i/00000001", "o/1"]);
    expect(driver.records().map(({ key }) => key)).toEqual(["m", "o/1"]);
  });

  it("are not overwritten by a later checkpoint", () => {
    const driver = new Driver();
    driver.apply(publishOf("a", "1"));
    const changes = driver.machine.takeChanges();
    const copies = changes.map(({ value }) => Buffer.from(value!));
    driver.apply(publishOf("a", "2"), publishOf("b", "3"));
    driver.machine.takeChanges();
    expect(changes.map(({ value }) => value)).toEqual(copies);
  });
});

describe("damaged records", () => {
  const without = (key: string): StateRecord[] => goldenRecords().filter((record) => record.key !== key);
  const changed = (key: string, change: (value: Buffer) => Uint8Array): StateRecord[] =>
    goldenRecords().map((record) =>
      record.key === key ? { key, value: change(Buffer.from(record.value)) } : record,
    );
  const keys = goldenRecords().map(({ key }) => key);

  it.each(keys)("fail with store_version if %s has a newer format version", (key) => {
    const newest =
      {
        p: RECORD_VERSION_ACCESS,
        s: RECORD_VERSION_ACCESS,
        m: RECORD_VERSION_LAG,
        o: RECORD_VERSION_LATE,
        t: RECORD_VERSION_NAMED,
      }[key[0] ?? ""] ?? RECORD_VERSION;
    const newer = changed(key, (value) => Buffer.concat([Buffer.of(newest + 1), value.subarray(1)]));
    expect(codeOf(newer)).toBe("store_version");
  });

  it.each(keys)("fail with store_corrupt if %s is truncated or too long", (key) => {
    const { length } = readGolden("state-v2.txt").get(key)!;
    for (let end = 0; end < length; end += 1) {
      expect(codeOf(changed(key, (value) => value.subarray(0, end)))).toBe("store_corrupt");
    }
    expect(codeOf(changed(key, (value) => Buffer.concat([value, Buffer.of(0)])))).toBe("store_corrupt");
  });

  it.each([
    ["no meta record", without("m")],
    ["the topic of a retained message is missing", without("t/00000001")],
    ["a key that is not a number", [...goldenRecords(), { key: "t/zz zz", value: Buffer.of(1) }]],
    [
      "a duplicate topic",
      [...goldenRecords(), { key: "t/00000002", value: readGolden("state-v2.txt").get("t/00000001")! }],
    ],
    [
      "a topic id that was not assigned yet",
      [...without("t/00000003"), { key: "t/00000009", value: readGolden("state-v2.txt").get("t/00000003")! }],
    ],
    [
      "an idempotency key number that was not assigned yet",
      [...without("i/00000001"), { key: "i/00000009", value: readGolden("state-v2.txt").get("i/00000001")! }],
    ],
  ])("fail with store_corrupt: %s", (_, records) => {
    expect(codeOf(records)).toBe("store_corrupt");
  });

  it("either load or fail with store_corrupt or store_version, whichever byte is changed", async () => {
    const allowed = ["none", "store_corrupt", "store_version"];
    await fc.assert(
      fc.property(fc.constantFrom(...keys), fc.nat(), fc.nat(255), (key, at, byte) => {
        const records = changed(key, (value) => value.fill(byte, at % value.length, (at % value.length) + 1));
        expect(allowed).toContain(codeOf(records));
      }),
      { numRuns: 1000 },
    );
  });
});

describe("the state's hash", () => {
  it("differs between states that differ in one detail", () => {
    const variants = [
      publishOf("a", "1"),
      publishOf("b", "1"),
      publishOf("a", "1", {}, { retain: true }),
      publishOf("a", "2", {}, { retain: true }),
      publishOf("a", "1", { idempotency: { key: "k", digest: "d" } }),
      publishOf("a", "1", { idempotency: { key: "k", digest: "e" } }),
    ];
    const hashes = variants.map((command) => {
      const driver = new Driver();
      driver.apply(command);
      return driver.machine.stateHash();
    });
    expect(new Set([new Machine().stateHash(), ...hashes]).size).toBe(variants.length + 1);
  });

  it("is unchanged by computing it or by a checkpoint", () => {
    const driver = goldenDriver();
    const before = driver.machine.stateHash();
    driver.checkpoint();
    expect(driver.machine.stateHash()).toBe(before);
  });

  it("is the same after a restart for a large state that is hashed in several chunks", () => {
    const driver = new Driver();
    const payload = Buffer.alloc(100_000, "x");
    for (let i = 0; i < 30; i += 1) driver.apply(publishOf(`t/${i}`, "", {}, { retain: true, payload }));
    driver.checkpoint();
    const before = driver.machine.stateHash();
    driver.restart();
    expect(driver.machine.stateHash()).toBe(before);
  });
});
