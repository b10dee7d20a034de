/** Tests the record keys under which idempotency keys are stored, and their effect on the size of the state file. */
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { expect, it, onTestFinished } from "vitest";
import { Machine } from "../../../src/state-machine/machine.ts";
import { LmdbStateStore } from "../../../src/store/state/lmdb-state-store.ts";
import { readGolden } from "../golden/read-golden.ts";
import { publish } from "./fleet-commands.ts";
import { by, withUsers } from "./user-script.ts";

const keyed = (user: string, key: unknown, topic = user) => by(user, publish(topic, {}, `key/${key}`));
const isKey = (key: string) => /^[iu]\//.test(key);

it("idempotency keys stored before cluster version 8 stay under their old record names, and are evicted oldest first", () => {
  const driver = withUsers({ idempotencyKeysMax: 2 }, undefined, 7);
  driver.apply(keyed("ana", 1), { kind: "adopt-behaviour", clusterVersion: 8 }, keyed("ana", 2));
  driver.checkpoint();
  const stored = driver.records().filter(({ key }) => isKey(key));
  expect(new Map(stored.map(({ key, value }) => [key, Buffer.from(value)]))).toEqual(
    readGolden("keys-v8.txt"),
  );
  driver.restart();
  expect(driver.apply(keyed("ana", 1), keyed("ana", 2)).results).toMatchObject([
    { replayed: true },
    { replayed: true },
  ]);
  for (const { key } of stored) {
    driver.apply(keyed("ana", key));
    expect(driver.checkpoint()).toContain(`-${key}`);
  }
});

it.each(["u/00000001", "u/zz/00000001", "u//", "i/1"])(
  "an idempotency record under the malformed key %s fails to load",
  (key) => {
    const driver = withUsers();
    driver.apply(keyed("ana", 1));
    driver.checkpoint();
    const records = driver.records().map((record) => (isKey(record.key) ? { ...record, key } : record));
    expect(() => Machine.load(records)).toThrow(/unknown key/);
  },
);

it("the idempotency table behaves like a plain list across random checkpoints and restarts", async () => {
  const step = fc.record({
    user: fc.constantFrom("ana", "ana", "rui", "greedy"),
    topic: fc.constantFrom("a", "b", "c"),
    key: fc.nat(5),
    action: fc.constantFrom(..."pppppppdwcr"),
  });
  const property = fc.property(fc.array(step, { maxLength: 120, size: "max" }), (steps) => {
    const driver = withUsers({ idempotencyKeysMax: 6, idempotencyAgeMs: 30 });
    let list: { user: string; topic: string; key: number; atMs: number }[] = [];
    const held = ({ user }: { user: string }) => list.filter((one) => one.user === user).length;
    for (const { user, topic, key, action } of steps) {
      if (action === "w") driver.timeMs += 10;
      list = list.filter(({ atMs }) => atMs + 30 > driver.timeMs);
      if (action === "p") {
        const replayed = list.some((one) => one.topic === topic && one.key === key);
        expect(driver.result(keyed(user, key, topic))).toMatchObject({ replayed });
        if (!replayed) list.push({ user, topic, key, atMs: driver.timeMs });
        if (list.length > 6) list.splice(list.map(held).indexOf(Math.max(...list.map(held))), 1);
      } else if (action === "d") {
        driver.apply({ kind: "delete-topic", topic });
        list = list.filter((one) => one.topic !== topic);
      } else driver.apply({ kind: "tick" });
      expect(driver.machine.idempotency.size).toBe(list.length);
      if (action !== "c" && action !== "r") continue;
      driver.checkpoint();
      expect(Machine.load(driver.records()).stateHash()).toBe(driver.machine.stateHash());
      if (action === "r") driver.restart();
    }
  });
  await fc.assert(property, { seed: 8, numRuns: 200 });
});

it("the state file does not grow when a slow user's idempotency keys outlive those of a busy user", async () => {
  const dir = mkdtempSync(join(tmpdir(), "jangada-keys-"));
  const store = new LmdbStateStore({ dir });
  onTestFinished(() => store.close().then(() => rmSync(dir, { recursive: true })));
  await store.open();
  const driver = withUsers({ idempotencyKeysMax: 10_000 });
  let next = 0;
  const sizeAfter = async (rounds: number, userOf: (n: number) => string) => {
    for (let round = 0; round < rounds; round += 1) {
      driver.apply(...Array.from({ length: 1_000 }, (_, n) => keyed(userOf(n), next++)));
      await store.commit(driver.machine.takeChanges());
    }
    return statSync(join(dir, "state", "data.mdb")).size;
  };
  const full = await sizeAfter(15, () => "greedy");
  const mixed = await sizeAfter(40, (n) => (n % 8 === 0 ? "ana" : "greedy"));
  expect(mixed / full).toBeLessThan(1.1);
});
