/** Tests retained messages (MQTT 3.1.1, 3.3.1.3). A topic retains at most one: the last in log order. */
import { describe, expect, it } from "vitest";
import type { Command } from "../../../src/state-machine/command.ts";
import { clientNumberOf } from "../../../src/state-machine/effects.ts";
import type { OutgoingMessage, StoredMessage } from "../../../src/state-machine/message.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { appended, Driver, START_MS } from "./driver.ts";
import { open, subscribe, willOf } from "./session-script.ts";

const retain = (topic: string, body: string, message: Partial<OutgoingMessage> = {}): Command =>
  publishOf(topic, body, {}, { retain: true, ...message });
const body = (message: StoredMessage | undefined): string | undefined =>
  message === undefined ? undefined : Buffer.from(message.payload).toString();
const all = (driver: Driver, nowMs = START_MS): string[] =>
  driver.machine.retained.matching(["#"], nowMs).map((message) => `${message.topic.name}=${body(message)}`);

describe("retained messages", () => {
  it("are replaced only by a later message with the retain flag", () => {
    const driver = new Driver();
    driver.apply(retain("a", "1"), retain("a", "2"), publishOf("a", "3"), retain("b", "4"));
    expect(body(driver.machine.retainedOf("a", START_MS))).toBe("2");
    expect(driver.machine.retainedOf("a", START_MS)).toMatchObject({ position: 2, offset: 1, retain: true });
    expect(all(driver)).toEqual(["a=2", "b=4"]);
  });

  it("come from the last message with the retain flag when one command has several messages", () => {
    const driver = new Driver();
    const message = (text: string, isRetained: boolean): OutgoingMessage =>
      publishOf("a", text, {}, { retain: isRetained }).messages[0]!;
    const messages = [message("1", true), message("2", true), message("3", false)];
    driver.apply(publishOf("a", "", { messages }));
    expect(all(driver)).toEqual(["a=2"]);
  });

  it("are deleted by an empty payload, which is still published (MQTT-3.3.1-10, 3.3.1-11)", () => {
    const driver = new Driver();
    driver.apply(retain("a", "1"));
    const applied = driver.apply(retain("a", ""));
    expect(appended(applied)).toMatchObject([{ position: 2, retain: true, payload: Buffer.alloc(0) }]);
    expect(all(driver)).toEqual([]);
    expect(driver.machine.retained.bytes).toBe(0);
    expect(driver.result(retain("never", ""))).toMatchObject({ kind: "published" });
  });

  it("are listed in position order, and can be filtered by topic", () => {
    const driver = new Driver();
    driver.apply(retain("c", "1"), retain("a", "2"), retain("b", "3"), retain("c", "4"));
    expect(all(driver)).toEqual(["a=2", "b=3", "c=4"]);
    const matches = driver.machine.retained.matching(["a", "c"], START_MS);
    expect(matches.map(body)).toEqual(["2", "4"]);
  });

  it("are omitted from the moment they expire", () => {
    const driver = new Driver();
    driver.apply(retain("a", "1", { expiresAtMs: START_MS + 10 }), retain("b", "2"));
    expect(all(driver, START_MS + 9)).toEqual(["a=1", "b=2"]);
    expect(all(driver, START_MS + 10)).toEqual(["b=2"]);
    expect(driver.machine.retainedOf("a", START_MS + 10)).toBeUndefined();
    expect(driver.machine.retained.count).toBe(2);
  });

  it("record the publishing client, independently of its session number", () => {
    const driver = new Driver();
    const guest = open("sensor", { expirySeconds: 0, will: willOf("will", { retain: true }) });
    driver.apply(guest, publishOf("a", "1", { sessionNumber: 1 }, { retain: true }));
    driver.apply(guest, publishOf("b", "1", { sessionNumber: 2 }, { retain: true }));
    driver.apply(publishOf("late", "1", { sessionNumber: 1 }, { retain: true }), retain("nobody", "1"));
    const publishers = driver.machine.retained
      .matching(["#"], START_MS)
      .map(({ topic, sessionNumber }) => [topic.name, sessionNumber]);
    const sensor = clientNumberOf("sensor");
    expect(publishers).toEqual([
      ["a", sensor],
      ["will", sensor],
      ["b", sensor],
      ["late", 0],
      ["nobody", 0],
    ]);
  });

  it("identify the client by a stable number that cannot collide with a session number", () => {
    const ids = ["sensor", "praça", ...Array.from({ length: 10_000 }, (_, i) => `c${i}`)];
    const numbers = ids.map(clientNumberOf);
    expect(numbers.slice(0, 2)).toEqual([552_430_321_892_035, 549_727_410_435_895]);
    expect(new Set(numbers).size).toBe(ids.length);
    expect(Math.min(...numbers)).toBeGreaterThanOrEqual(2 ** 48);
    expect(Math.max(...numbers)).toBeLessThan(2 ** 49);
  });

  it("preserve every byte value of a small payload across a restart", () => {
    const driver = new Driver();
    const payload = Uint8Array.from({ length: 256 }, (_, byte) => byte);
    driver.apply(retain("a", "", { payload }));
    driver.checkpoint();
    driver.restart();
    expect([...driver.machine.retainedOf("a", START_MS)!.payload]).toEqual([...payload]);
  });

  it("copy their payload and properties instead of holding the log entry's buffer", () => {
    const driver = new Driver();
    const entry = Buffer.alloc(100_000, "x");
    driver.apply(retain("a", "", { payload: entry.subarray(0, 600), properties: entry.subarray(0, 3) }));
    const { payload, properties } = driver.machine.retainedOf("a", START_MS)!;
    expect([payload.buffer.byteLength, properties.buffer.byteLength]).toEqual([600, 3]);
    entry.fill("y");
    expect(Buffer.from(payload).toString()).toBe("x".repeat(600));
    expect(Buffer.from(properties).toString()).toBe("xxx");
  });
});

describe("the limits on retained messages", () => {
  const full = expect.objectContaining({ kind: "failed", code: "retained_full" });

  it("reject a new retained message at the count limit, but allow a replacement", () => {
    const driver = new Driver({ retainedMessagesMax: 1 });
    driver.apply(retain("a", "1"), publishOf("b", "2"));
    expect(driver.result(retain("b", "3"))).toEqual(full);
    expect(driver.result(retain("c", "3"))).toEqual(full);
    expect(driver.machine.topics.byName("c"), "nothing of a refused publish is done").toBeUndefined();
    expect(driver.machine.head).toBe(2);
    expect(driver.result(retain("a", "4"))).toMatchObject({ kind: "published" });
    driver.apply(retain("a", ""));
    expect(driver.result(retain("b", "5"))).toMatchObject({ kind: "published" });
  });

  it("reject growth beyond the byte limit, but allow an equal or smaller replacement", () => {
    const driver = new Driver({ retainedBytesMax: 10 });
    driver.apply(retain("a", "123456"), retain("b", "1234"));
    expect(driver.machine.retained.bytes).toBe(10);
    expect(driver.result(retain("b", "12345"))).toEqual(full);
    expect(driver.result(retain("c", "1"))).toEqual(full);
    expect(driver.result(retain("b", "4321"))).toMatchObject({ kind: "published" });
    expect(driver.result(retain("c", ""))).toMatchObject({ kind: "published" });
    expect(driver.result(retain("a", "1"))).toMatchObject({ kind: "published" });
    expect(driver.machine.retained.bytes).toBe(5);
  });

  it("count the bytes of properties too", () => {
    const driver = new Driver({ retainedBytesMax: 10 });
    const properties = Buffer.of(1, 1);
    expect(driver.result(retain("a", "123456789", { properties }))).toEqual(full);
    driver.apply(retain("a", "12345678", { properties }));
    expect(driver.machine.retained.bytes).toBe(10);
    driver.checkpoint();
    driver.restart();
    expect(driver.result(retain("b", "1"))).toEqual(full);
    driver.apply(retain("a", ""));
    expect(driver.machine.retained.bytes).toBe(0);
  });

  it("allow a smaller replacement even after they were lowered below current usage", () => {
    const driver = new Driver();
    driver.apply(retain("a", "123456"), retain("b", "123456"));
    driver.checkpoint();
    driver.restart({ retainedBytesMax: 5, retainedMessagesMax: 1 });
    expect(driver.result(retain("a", "1234567"))).toEqual(full);
    expect(driver.result(retain("a", "12345"))).toMatchObject({ kind: "published" });
    expect(driver.machine.retained.bytes).toBe(11);
  });
});

describe("retained messages that have expired", () => {
  const full = expect.objectContaining({ kind: "failed", code: "retained_full" });
  const expiring = (topic: string, text: string, afterMs: number): Command =>
    retain(topic, text, { expiresAtMs: START_MS + afterMs });

  it("are evicted at the limit, earliest expiry first, and only as many as needed", () => {
    const driver = new Driver({ retainedMessagesMax: 4 });
    driver.apply(expiring("a", "1", 30), expiring("b", "2", 10), expiring("c", "3", 20), retain("d", "4"));
    driver.timeMs += 9;
    expect(driver.result(retain("e", "5"))).toEqual(full);
    driver.timeMs += 11;
    expect(driver.result(retain("e", "5"))).toMatchObject({ kind: "published" });
    expect(all(driver, 0)).toEqual(["a=1", "c=3", "d=4", "e=5"]);
    expect(driver.result(retain("f", "6"))).toMatchObject({ kind: "published" });
    expect(driver.result(retain("g", "7"))).toEqual(full);
    expect(all(driver, 0)).toEqual(["a=1", "d=4", "e=5", "f=6"]);
  });

  it("are evicted until the new message's bytes fit, including one on the same topic", () => {
    const driver = new Driver({ retainedBytesMax: 10 });
    driver.apply(expiring("a", "123", 1), expiring("b", "123", 2), retain("c", "1234"));
    driver.timeMs += 2;
    expect(driver.result(retain("b", "123456"))).toMatchObject({ kind: "published" });
    expect(all(driver, 0)).toEqual(["c=1234", "b=123456"]);
    expect(driver.machine.retained.bytes).toBe(10);
  });

  it("do not cause the eviction of a newer message that replaced them", () => {
    const driver = new Driver({ retainedMessagesMax: 3 });
    driver.apply(expiring("a", "1", 10), retain("a", "2"), expiring("b", "1", 10), expiring("b", "2", 20));
    driver.apply(expiring("c", "1", 10), retain("c", ""), retain("c", "2"));
    driver.timeMs += 10;
    expect(driver.result(retain("d", "3"))).toEqual(full);
    expect(all(driver, 0)).toEqual(["a=2", "b=2", "c=2"]);
  });

  it("are evicted in the same order after a restart, and their records are deleted", () => {
    const driver = new Driver({ retainedMessagesMax: 2 });
    driver.apply(expiring("a", "1", 10), expiring("b", "2", 10));
    driver.checkpoint();
    driver.restart();
    driver.timeMs += 10;
    driver.apply(retain("c", "3"));
    expect(driver.checkpoint()).toContain("-r/00000001");
    driver.restart();
    expect(all(driver, 0)).toEqual(["b=2", "c=3"]);
  });

  it("are still tracked after eviction for a session that may have received them at QoS 2", () => {
    const driver = new Driver({ retainedMessagesMax: 1 });
    driver.apply(open("a"), retain("r", "x", { qos: 2, expiresAtMs: START_MS + 10 }));
    driver.apply(subscribe(1, 1, { filter: "r", qos: 2 }));
    driver.timeMs += 10;
    driver.apply(retain("s", "y"));
    expect(driver.machine.sessions.byNumber(1)?.passes.map(({ gone }) => gone)).toEqual([[1]]);
  });
});
