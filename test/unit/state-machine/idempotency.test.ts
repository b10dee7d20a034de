/** Tests idempotency keys: a repeat gets the first result, a different request is rejected, and an expired key can be reused. */
import { describe, expect, it } from "vitest";
import type { Command } from "../../../src/state-machine/command.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { appended, Driver } from "./driver.ts";

const AGE_MS = 1000;
const keyed = (topic: string, key: string, digest = "d"): Command =>
  publishOf(topic, "x", { idempotency: { key, digest } });
const conflict = expect.objectContaining({ kind: "failed", code: "idempotency_conflict" });
const isNew = expect.objectContaining({ kind: "published", replayed: false });

describe("an idempotency key", () => {
  it("returns the first result for a repeated request, and appends nothing", () => {
    const driver = new Driver();
    driver.apply(publishOf("a", "0"));
    const { messages } = publishOf("a", "1");
    const request = publishOf("a", "", {
      messages: [...messages, ...messages],
      idempotency: { key: "k", digest: "d" },
    });
    const first = driver.result(request);
    driver.apply(publishOf("a", "2"));
    driver.timeMs += 10;
    const again = driver.apply(request);
    expect(again.results).toEqual([{ ...first, replayed: true }]);
    expect(again.effects).toEqual([]);
    expect(driver.machine.head).toBe(4);
  });

  it("detects repeats and conflicts within one batch of commands", () => {
    const applied = new Driver().apply(keyed("a", "k"), keyed("a", "k"), keyed("a", "k", "other"));
    expect(applied.results).toEqual([isNew, expect.objectContaining({ replayed: true }), conflict]);
    expect(appended(applied)).toHaveLength(1);
  });

  it("causes a conflict when it is reused for a different request", () => {
    const driver = new Driver();
    driver.apply(keyed("a", "k"));
    expect(driver.result(keyed("a", "k", "other"))).toEqual(conflict);
    expect(driver.machine.head).toBe(1);
  });

  it("is scoped to its topic", () => {
    const driver = new Driver();
    driver.apply(keyed("a", "k"));
    expect(driver.result(keyed("b", "k", "other"))).toEqual(isNew);
  });

  it("is not recorded by a failed publish", () => {
    const driver = new Driver({ retainedMessagesMax: 0 });
    const idempotency = { key: "k", digest: "d" };
    expect(driver.result(publishOf("a", "x", { idempotency }, { retain: true }))).toMatchObject({
      code: "retained_full",
    });
    expect(driver.result(publishOf("a", "x", { idempotency: { ...idempotency, digest: "e" } }))).toEqual(
      isNew,
    );
  });

  it("expires exactly at its maximum age in log time", () => {
    const driver = new Driver({ idempotencyAgeMs: AGE_MS });
    driver.apply(keyed("a", "k"));
    driver.timeMs += AGE_MS - 1;
    expect(driver.result(keyed("a", "k"))).toMatchObject({ replayed: true });
    driver.timeMs += 1;
    expect(driver.result(keyed("a", "k", "other"))).toEqual(isNew);
    expect(driver.machine.idempotency.size).toBe(1);
  });

  it("is removed when its topic is deleted", () => {
    const driver = new Driver();
    driver.apply(keyed("a", "k"), keyed("b", "k"), { kind: "delete-topic", topic: "a" });
    expect(driver.machine.idempotency.size).toBe(1);
    expect(driver.result(keyed("a", "k", "other"))).toEqual(isNew);
    expect(driver.result(keyed("b", "k"))).toMatchObject({ replayed: true });
  });
});

describe("the table of idempotency keys", () => {
  it("evicts the oldest key at its limit", () => {
    const driver = new Driver({ idempotencyKeysMax: 2 });
    driver.apply(keyed("a", "1"), keyed("b", "2"), keyed("a", "3"));
    expect(driver.machine.idempotency.size).toBe(2);
    expect(driver.result(keyed("b", "2"))).toMatchObject({ replayed: true });
    expect(driver.result(keyed("a", "3"))).toMatchObject({ replayed: true });
    expect(driver.result(keyed("a", "1"))).toEqual(isNew);
  });

  it("still evicts the oldest key after a topic deletion left gaps", () => {
    const driver = new Driver({ idempotencyKeysMax: 2 });
    driver.apply(keyed("gone", "1"), keyed("a", "2"), { kind: "delete-topic", topic: "gone" });
    driver.apply(keyed("a", "3"), keyed("a", "4"));
    expect(driver.machine.idempotency.size).toBe(2);
    expect(driver.result(keyed("a", "3"))).toMatchObject({ replayed: true });
    expect(driver.result(keyed("a", "2"))).toEqual(isNew);
  });

  it("removes many expired keys over several log entries, but treats them as expired at once", () => {
    const driver = new Driver({ idempotencyAgeMs: AGE_MS });
    const keys = Array.from({ length: 1200 }, (_, i) => keyed("a", `k${i}`));
    driver.apply(...keys);
    driver.timeMs += AGE_MS;
    const last = driver.result(keyed("a", "k1199", "other"));
    expect(last).toEqual(isNew);
    expect(driver.machine.idempotency.size).toBeGreaterThan(1);
    driver.apply();
    driver.apply();
    expect(driver.machine.idempotency.size).toBe(1);
    expect(driver.result(keyed("a", "k1199", "other"))).toMatchObject({ replayed: true });
  });

  it("survives a restart, and keeps evicting and expiring keys", () => {
    const driver = new Driver({ idempotencyKeysMax: 3, idempotencyAgeMs: AGE_MS });
    driver.apply(keyed("a", "1"), keyed("a", "2"), keyed("a", "3"), keyed("a", "4"));
    driver.checkpoint();
    driver.restart();
    expect(driver.result(keyed("a", "2"))).toMatchObject({
      replayed: true,
      firstPosition: 2,
      firstOffset: 1,
    });
    driver.apply(keyed("a", "5"));
    expect(driver.checkpoint()).toContain("-i/00000002");
    driver.timeMs += AGE_MS;
    driver.apply();
    expect(driver.machine.idempotency.size).toBe(0);
    driver.checkpoint();
    expect(driver.records().filter(({ key }) => key.startsWith("i/"))).toEqual([]);
  });
});
