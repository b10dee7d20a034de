/** Tests the records of shared subscriptions: version 2 keeps its bytes, and damage stops the node. Backlog chunks are records too. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { Machine, type StateRecord } from "../../../src/state-machine/machine.ts";
import { RecordBatch } from "../../../src/state-machine/records/record-batch.ts";
import { SharedBacklog } from "../../../src/state-machine/shared-subscriptions/shared-backlog.ts";
import {
  decodeWaiting,
  type UnassignedMessage,
} from "../../../src/state-machine/shared-subscriptions/shared-records.ts";
import { sharedCounts } from "../../support/counts.ts";
import { fatalCodeOf } from "../../support/fatal-code.ts";
import { expectSameRecords } from "../golden/compare.ts";
import { readGolden } from "../golden/read-golden.ts";
import { ShareScript } from "./share-script.ts";

/** Builds two shared subscriptions that cover every kind of record: idle and busy members, and waiting messages of each kind. */
function goldenScript(): ShareScript {
  const script = new ShareScript({ sharedOutstandingMax: 3 });
  script.join("a", { qos: 2 });
  script.join("b", { share: "praça", filter: "t/1" });
  script.join("c", { share: "praça", filter: "t/1", qos: 0 });
  script.publish(2, 2);
  script.publish(1);
  script.received("a", 2);
  script.open("a");
  script.publish(2, 3);
  script.done("a", 1);
  script.done("a", 3);
  script.close("b");
  script.join("d", { qos: 1 }, { expirySeconds: 0 });
  script.publish(1, 6);
  script.publish(2);
  script.close("d");
  return script;
}

const golden = readGolden("state-v2-shares.txt");
const goldenRecords = (): StateRecord[] =>
  [...golden].map(([key, value]) => ({ key, value: Buffer.from(value) }));

/** The code of the error that loading gives, or "none". */
function codeOf(records: readonly StateRecord[]): string {
  return fatalCodeOf(() => Machine.load(records));
}

const changed = (key: string, change: (value: Buffer) => Uint8Array): StateRecord[] =>
  goldenRecords().map((record) =>
    record.key === key ? { key, value: change(Buffer.from(record.value)) } : record,
  );

describe("version 2 records of shared subscriptions", () => {
  it("match the golden bytes", () => {
    const { driver } = goldenScript();
    driver.checkpoint();
    expectSameRecords(
      driver.records(),
      [...golden].map(([key, value]) => ({ key, value })),
    );
  });

  it("load in any order into the state that they were written from", () => {
    const { machine } = goldenScript().driver;
    const loaded = Machine.load(goldenRecords().reverse());
    expect(loaded.stateHash()).toBe(machine.stateHash());
    expect(sharedCounts(loaded)).toMatchObject({ shares: 2, held: 3, waiting: 11 });
    expect([...loaded.shares.cursors()]).toEqual([...machine.shares.cursors()]);
    expect(loaded.sessions.page(0, 9).map(({ shared }) => shared)).toEqual(
      machine.sessions.page(0, 9).map(({ shared }) => shared),
    );
  });
});

describe("damaged records of shared subscriptions", () => {
  const keys = [...golden.keys()].filter((key) => key.startsWith("g/"));

  it.each(keys)("fail with store_corrupt if %s is truncated or too long", (key) => {
    for (let end = 0; end < golden.get(key)!.length; end += 1) {
      expect(codeOf(changed(key, (value) => value.subarray(0, end)))).toBe("store_corrupt");
    }
    expect(codeOf(changed(key, (value) => Buffer.concat([value, Buffer.of(0)])))).toBe("store_corrupt");
  });

  it.each([
    ["members whose shared subscription is missing", (key: string) => (key === keys[0] ? null : key)],
    [
      "a subscription number that was not assigned yet",
      (key: string) => key.replace("g/00000001", "g/00000009"),
    ],
    ["a chunk number that was not assigned yet", (key: string) => key.replace("/q/00000001", "/q/00000009")],
    ["a member without a session", (key: string) => key.replace("/m/00000001", "/m/00000009")],
    ["an unknown kind of key", (key: string) => key.replace("/m/", "/x/")],
    [
      "sessions whose shared subscriptions are all missing",
      (key: string) => (key.startsWith("g/") ? null : key),
    ],
    [
      "shared subscriptions whose sessions are all missing",
      (key: string) => (/^[sp]\//.test(key) ? null : key),
    ],
  ])("fail with store_corrupt for %s", (_, rename) => {
    const records = goldenRecords().flatMap(({ key, value }) => {
      const renamed = rename(key);
      return renamed === null ? [] : [{ key: renamed, value }];
    });
    expect(codeOf(records)).toBe("store_corrupt");
  });

  it("fail with store_corrupt for two shared subscriptions with the same name", () => {
    const first = golden.get(keys[0]!)!;
    expect(codeOf(changed("g/00000002", () => first))).toBe("store_corrupt");
  });

  it("fail with store_corrupt for a member whose message has a position beyond the newest one", () => {
    const item = (asOf: number): StateRecord[] =>
      changed("g/00000001/m/00000001", () => Buffer.of(2, 1, 0, asOf, 0, 1));
    expect(codeOf(item(3))).toBe("none");
    expect(codeOf(item(99))).toBe("store_corrupt");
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

describe("the backlog of a shared subscription", () => {
  const waiting = (position: number): UnassignedMessage => ({ position, topicId: 1, qos: 1, holder: 0 });
  /** How many messages are appended, how many are taken from the front, and which of those are put back. */
  const step = fc.record({
    added: fc.nat(300),
    taken: fc.nat(300),
    back: fc.array(fc.nat(299), { maxLength: 250 }),
  });

  it("stays in position order when messages are put back, in memory and in its records", async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 12, size: "max" }), (steps) => {
        const backlog = new SharedBacklog();
        const records = new Map<string, Uint8Array>();
        let model: number[] = [];
        let next = 1;
        for (const { added, taken, back } of steps) {
          for (let i = 0; i < added; i += 1, next += 1) {
            backlog.add(waiting(next));
            model.push(next);
          }
          const out = model.splice(0, taken);
          const given = out.flatMap(() => [backlog.first?.position, backlog.shift()?.position]);
          expect(given.join()).toBe(out.flatMap((position) => [position, position]).join());
          const returned = [...new Set(back)]
            .map((at) => out[at])
            .filter((position) => position !== undefined);
          for (const position of returned) backlog.add(waiting(position));
          model = [...model, ...returned].sort((a, b) => a - b);
          expect(backlog.size).toBe(model.length);
          store(backlog, records);
          expect(positionsOf(records)).toEqual(model);
        }
      }),
      { numRuns: 50 },
    );
  });

  it("rewrites only the chunks that changed", () => {
    const backlog = new SharedBacklog();
    for (let position = 1; position <= 1000; position += 1) backlog.add(waiting(position));
    expect(store(backlog, new Map())).toEqual(["1", "2", "3", "4"]);
    backlog.add(waiting(1001));
    backlog.shift();
    expect(store(backlog, new Map())).toEqual(["1", "4"]);
    expect(store(backlog, new Map())).toEqual([]);
  });

  function store(backlog: SharedBacklog, records: Map<string, Uint8Array>): string[] {
    const out = new RecordBatch();
    backlog.writeChanges(out, String);
    const changes = out.take();
    for (const { key, value } of changes) {
      if (value === null) records.delete(key);
      else records.set(key, value);
    }
    return changes.map(({ key }) => key);
  }

  function positionsOf(records: Map<string, Uint8Array>): number[] {
    const chunks = [...records].map(([number, value]) => ({
      number: Number(number),
      items: decodeWaiting(value),
    }));
    const loaded = new SharedBacklog();
    loaded.nextChunk = 1 + Math.max(0, ...chunks.map(({ number }) => number));
    expect(loaded.load(chunks)).toBe(true);
    const positions: number[] = [];
    for (let item = loaded.shift(); item !== undefined; item = loaded.shift()) positions.push(item.position);
    return positions;
  }
});
