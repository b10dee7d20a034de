/** Tests a session's delivery progress and the packet identifiers of its publishes: the state that acknowledgements change. */
import { describe, expect, it } from "vitest";
import type { Command, SessionProgress } from "../../../src/state-machine/command.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { appended, Driver } from "./driver.ts";
import { close, open, progress, subscribe } from "./session-script.ts";

/** Session 1, subscribed to "t", with ten pending messages. */
function withTen(): Driver {
  const driver = new Driver();
  driver.apply(open("a"), subscribe(1, 1, { filter: "t", qos: 2 }));
  for (let i = 0; i < 10; i += 1) driver.apply(publishOf("t", "x"));
  return driver;
}

describe("a session's delivery progress in live messages", () => {
  const state = (through: number, done: number[], received: number[]): object => ({
    through,
    done,
    received,
  });

  it.each<[string, Partial<SessionProgress>[], object]>([
    ["advances the cursor", [{ through: 3 }, { through: 5 }], state(5, [], [])],
    ["never moves the cursor back", [{ through: 5 }, { through: 3 }], state(5, [], [])],
    ["never moves the cursor beyond the head", [{ through: 99 }], state(10, [], [])],
    [
      "stores out-of-order acknowledgements sorted and without duplicates",
      [{ done: [7, 4] }, { done: [5, 7] }],
      state(0, [4, 5, 7], []),
    ],
    [
      "drops the acknowledgements that the cursor has passed",
      [{ done: [3, 5] }, { through: 3 }],
      state(3, [5], []),
    ],
    [
      "ignores acknowledgements at or below the cursor",
      [{ through: 3 }, { done: [2, 4], received: [3, 6] }],
      state(3, [4], [6]),
    ],
    [
      "stores PUBRECs in arrival order",
      [{ received: [7, 4] }, { received: [5, 7] }],
      state(0, [], [7, 4, 5]),
    ],
    ["completes an exchange on PUBCOMP", [{ received: [7, 4] }, { done: [7] }], state(0, [7], [4])],
    [
      "completes an exchange whose PUBREC and PUBCOMP are reported together",
      [{ received: [4], done: [4] }],
      state(0, [4], []),
    ],
    [
      "does not reopen a completed exchange on a late PUBREC",
      [{ done: [4] }, { received: [4] }],
      state(0, [4], []),
    ],
    [
      "drops the PUBRECs that the cursor has passed",
      [{ received: [4, 6] }, { through: 5 }],
      state(5, [], [6]),
    ],
  ])("%s", (_, news, expected) => {
    const driver = withTen();
    for (const it of news) driver.apply(progress(1, 1, it));
    expect(driver.machine.sessions.byNumber(1)?.live).toMatchObject(expected);
    driver.checkpoint();
    driver.restart();
    expect(driver.machine.sessions.byNumber(1)?.live).toMatchObject(expected);
  });

  it("records the highest position sent, but never beyond the newest message", () => {
    const driver = withTen();
    driver.apply(progress(1, 1, { sentThrough: 6 }));
    driver.apply(progress(1, 1, { sentThrough: 4 }));
    expect(driver.machine.sessions.byNumber(1)?.sentThrough).toBe(6);
    driver.apply(progress(1, 1, { sentThrough: 99 }));
    expect(driver.machine.sessions.byNumber(1)?.sentThrough).toBe(10);
  });

  it("is accepted after a disconnect, but ignored once a newer connection exists", () => {
    const driver = withTen();
    driver.apply(close(1, 1), progress(1, 1, { through: 4 }));
    expect(driver.machine.sessions.byNumber(1)?.live.through).toBe(4);
    driver.apply(open("a"), progress(1, 1, { through: 6 }));
    expect(driver.machine.sessions.byNumber(1)?.live.through).toBe(4);
  });

  it("can cover several sessions in one command, and skips unknown sessions", () => {
    const driver = withTen();
    driver.apply(open("b"), subscribe(2, 1, { filter: "t" }), publishOf("t", "x"));
    const entry = (session: number, through: number): SessionProgress => ({
      ...{ session, epoch: 1, source: 0, through, sentThrough: 0 },
      ...{ received: [], done: [] },
    });
    const command = { kind: "progress", entries: [entry(1, 3), entry(9, 4), entry(2, 11)] } as const;
    expect(driver.result(command)).toEqual({ kind: "done" });
    expect(driver.machine.sessions.page(0, 9).map(({ live }) => live.through)).toEqual([3, 11]);
  });

  it("is not stored for a non-persistent session", () => {
    const driver = new Driver();
    driver.apply(open("a", { expirySeconds: 0 }), publishOf("t", "x"));
    driver.apply(progress(1, 1, { through: 1, done: [1], sentThrough: 1 }));
    expect(driver.machine.sessions.byNumber(1)).toMatchObject({
      sentThrough: 0,
      live: { through: 0, done: [] },
    });
  });

  it("rewrites the progress record, but not the subscriptions", () => {
    const driver = withTen();
    driver.checkpoint();
    driver.apply(progress(1, 1, { through: 3, done: [5] }));
    expect(driver.checkpoint()).toEqual(["m", "o/1", "p/00000001"]);
  });
});

describe("a session's progress in receiving the retained messages for one SUBSCRIBE", () => {
  /** Returns a session that has subscribed twice, and has yet to receive the retained messages of either SUBSCRIBE (sources 1 and 2). */
  function withPasses(): Driver {
    const driver = new Driver();
    driver.apply(publishOf("t", "x", {}, { retain: true }), publishOf("u", "x", {}, { retain: true }));
    driver.apply(open("a"), subscribe(1, 1, { filter: "t" }), subscribe(1, 1, { filter: "+" }));
    return driver;
  }
  const sources = (driver: Driver): number[] =>
    driver.machine.sessions.byNumber(1)!.passes.map(({ source }) => source);

  it("is independent of its progress in live messages and for other SUBSCRIBE packets", () => {
    const driver = withPasses();
    driver.apply(progress(1, 1, { source: 2, through: 1, received: [2], sentThrough: 2 }));
    expect(driver.machine.sessions.byNumber(1)).toMatchObject({
      sentThrough: 0,
      live: { through: 2, received: [] },
      passes: [
        { source: 1, through: 0, received: [] },
        { source: 2, through: 1, received: [2] },
      ],
    });
  });

  it("is removed once the last retained message is acknowledged", () => {
    const driver = withPasses();
    driver.apply(progress(1, 1, { source: 1, through: 1 }));
    expect(sources(driver)).toEqual([1, 2]);
    driver.apply(progress(1, 1, { source: 1, through: 2 }));
    expect(sources(driver)).toEqual([2]);
    driver.checkpoint();
    driver.apply(progress(1, 1, { source: 2, through: 3 }));
    expect(sources(driver)).toEqual([]);
    expect(driver.checkpoint()).toEqual(["m", "o/1", "p/00000001"]);
  });

  it("is ignored if it refers to a delivery that does not exist", () => {
    const driver = withPasses();
    const before = driver.machine.sessions.byNumber(1);
    expect(driver.result(progress(1, 1, { source: 7, through: 9, done: [9] }))).toEqual({ kind: "done" });
    expect(driver.machine.sessions.byNumber(1)).toEqual(before);
    expect(sources(driver)).toEqual([1, 2]);
  });
});

describe("QoS 2 publishes of a persistent session (MQTT 5.0, 4.3.3, method B)", () => {
  const qos2 = (packetId: number, body = "x", epoch = 1): Command =>
    publishOf("t", body, { sessionNumber: 1, receipt: { epoch, packetId } }, { qos: 2 });
  const release = (packetId: number, epoch = 1): Command => ({
    kind: "release",
    session: 1,
    epoch,
    packetId,
  });

  it("MQTT-4.3.3-10: a retransmission is not appended again before PUBREL, even through another node", () => {
    const driver = new Driver();
    driver.apply(open("a"));
    expect(driver.apply(qos2(7)).results[0]).toMatchObject({ kind: "published", firstPosition: 1 });
    const again = driver.apply(qos2(7));
    expect([again.results, again.effects]).toEqual([[{ kind: "done" }], []]);
    driver.checkpoint();
    driver.restart();
    driver.applyFrom("2", open("a"));
    expect(appended(driver.applyFrom("2", qos2(7, "x", 2)))).toEqual([]);
    expect(driver.apply(release(7, 2)).results).toEqual([{ kind: "done" }]);
    expect(driver.apply(qos2(7, "y", 2)).results[0]).toMatchObject({ kind: "published", firstPosition: 2 });
  });

  it("packet identifiers are independent of each other and of other sessions", () => {
    const driver = new Driver();
    driver.apply(open("a"), open("b"));
    driver.apply(
      qos2(7),
      qos2(65_535),
      publishOf("t", "x", { sessionNumber: 2, receipt: { epoch: 1, packetId: 7 } }),
    );
    expect(driver.machine.head).toBe(3);
    driver.apply(release(7));
    expect([...driver.machine.sessions.byNumber(1)!.incoming]).toEqual([65_535]);
    expect([...driver.machine.sessions.byNumber(2)!.incoming]).toEqual([7]);
    expect(driver.result(release(8))).toEqual({ kind: "done" });
  });

  it("a failed publish does not reserve its packet identifier", () => {
    const driver = new Driver({ topicsMax: 1 });
    driver.apply(open("a"), publishOf("other", "x"));
    expect(driver.result(qos2(7))).toMatchObject({ code: "too_many_topics" });
    expect(driver.machine.sessions.byNumber(1)?.incoming.size).toBe(0);
    driver.apply({ kind: "delete-topic", topic: "other" });
    expect(driver.result(qos2(7))).toMatchObject({ kind: "published" });
  });

  it("a publish that asks to store its packet identifier is rejected if the session is not persistent", () => {
    const driver = new Driver();
    driver.apply(open("a", { expirySeconds: 0 }));
    expect(driver.result(qos2(7))).toMatchObject({ code: "invalid_request" });
    expect(driver.machine.head).toBe(0);
  });

  it("a clean start discards the unreleased packet identifiers", () => {
    const driver = new Driver();
    driver.apply(open("a"), qos2(7), open("a", { cleanStart: true }));
    expect(driver.machine.sessions.byClientId("a")?.incoming.size).toBe(0);
  });
});
