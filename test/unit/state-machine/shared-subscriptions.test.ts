/** Tests shared subscriptions (MQTT 5.0, 4.8.2), clause by clause. "a 1q2" says that client a was given the message at position 1 with QoS 2. */

import { describe, expect, it } from "vitest";
import { sharedCounts } from "../../support/counts.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { subscribe } from "./session-script.ts";
import { SHARE, ShareScript, scriptOf } from "./share-script.ts";

describe("a shared subscription assigns messages", () => {
  it("to one member each, in round-robin order", () => {
    const script = scriptOf({}, "a", "b", "c");
    expect(script.publish(1, 5)).toBe("a 1q1 4q1; b 2q1 5q1; c 3q1");
    expect(script.publish(1)).toBe("c 6q1");
  });

  it("in the same round-robin order after a restart", () => {
    const script = scriptOf({}, "a", "b", "c");
    script.publish(1, 2);
    script.driver.checkpoint();
    script.driver.restart();
    expect(script.publish(1, 2)).toBe("c 3q1; a 4q1");
  });

  it("independently of those with another name or filter, and not to ordinary subscribers", () => {
    const script = scriptOf({}, "a");
    script.join("b", { share: "other" });
    script.join("c", { filter: "t/+" });
    script.join("d", { filter: "u" });
    script.join("e", { share: "" });
    expect(script.publish(1, 1)).toBe("a 1q1; b 1q1; c 1q1");
  });

  it("to a client that also gets them through another shared subscription", () => {
    const script = scriptOf({}, "a");
    script.subscribe("a", { share: "other" });
    expect(script.publish(1)).toBe("a 1q1 1q1");
  });

  it("with the QoS of the message or of the subscription, whichever is lower (MQTT-4.8.2-3)", () => {
    const script = new ShareScript();
    script.join("a", { qos: 0 });
    script.join("b", { qos: 1 });
    script.join("c", { qos: 2 });
    expect(script.publish(2, 3)).toBe("a 1q0; b 2q1; c 3q2");
    expect(script.publish(0, 3)).toBe("a 4q0; b 5q0; c 6q0");
    expect([script.held("a"), script.held("b"), script.held("c")]).toEqual(["", "2q1", "3q2"]);
  });

  it("only to connected members", () => {
    const script = scriptOf({}, "a", "b");
    script.close("a");
    expect(script.publish(1, 2)).toBe("b 1q1 2q1");
  });

  it("from topics that are created later, or deleted and created again", () => {
    const script = scriptOf({}, "a");
    expect(script.publish(1, 1, "t/new")).toBe("a 1q1");
    script.driver.apply({ kind: "delete-topic", topic: "t/new" });
    expect(script.publish(1, 1, "t/new")).toBe("a 2q1");
    expect(script.publish(1, 1, "elsewhere")).toBe("");
    script.join("b", { filter: "elsewhere", share: "h" });
    expect(script.publish(1, 1, "elsewhere")).toBe("b 4q1");
  });

  it("only between SUBSCRIBE and UNSUBSCRIBE, and never the retained ones", () => {
    const script = new ShareScript();
    script.driver.apply(publishOf("t/1", "retained", {}, { retain: true }));
    expect(script.join("a")).toBe("");
    expect(script.publish(1)).toBe("a 2q1");
    script.unsubscribe("a");
    expect(script.publish(1)).toBe("");
  });

  it("together with the newest position at that time, which orders them among the client's other messages", () => {
    const script = scriptOf({ sharedOutstandingMax: 1 }, "a");
    script.publish(1, 3);
    script.done("a", 1);
    const { session } = script.of("a");
    expect(script.driver.machine.sessions.byNumber(session)!.shared).toMatchObject([
      { position: 2, asOf: 3 },
    ]);
  });
});

describe("when members of a shared subscription are at their in-flight limit", () => {
  it("they are skipped", () => {
    const script = scriptOf({ sharedOutstandingMax: 2 }, "slow", "quick");
    script.publish(1, 4);
    script.done("quick", 2, 4);
    expect(script.publish(1, 2)).toBe("quick 5q1 6q1");
  });

  it("messages wait, and are assigned oldest first as capacity frees up", () => {
    const script = scriptOf({ sharedOutstandingMax: 1 }, "a", "b");
    expect(script.publish(1, 5)).toBe("a 1q1; b 2q1");
    expect(script.done("b", 2)).toBe("b 3q1");
    expect(script.done("a", 1)).toBe("a 4q1");
    expect(script.join("c")).toBe("c 5q1");
  });

  it("the backlog survives a restart", () => {
    const script = scriptOf({ sharedOutstandingMax: 1 }, "a");
    script.publish(1, 700);
    script.driver.checkpoint();
    for (let position = 1; position < 600; position += 1) script.done("a", position);
    script.driver.checkpoint();
    script.driver.restart();
    for (let position = 600; position < 700; position += 1) {
      expect(script.done("a", position)).toBe(`a ${position + 1}q1`);
    }
    expect(script.done("a", 700)).toBe("");
    script.driver.checkpoint();
    expect(script.driver.records().filter(({ key }) => key.includes("/q/"))).toEqual([]);
  });

  it("a QoS 0 message is dropped instead of waiting, and a QoS 0 member needs no capacity", () => {
    const script = new ShareScript({ sharedOutstandingMax: 1 });
    script.join("a");
    script.publish(1);
    expect(script.publish(0)).toBe("");
    expect(sharedCounts(script.driver.machine)).toMatchObject({ waiting: 0, unheard: 1 });
    script.join("b", { qos: 0 });
    expect(script.publish(1, 2)).toBe("b 3q0 4q0");
  });

  it("the oldest waiting message is dropped and counted beyond the backlog limit", () => {
    const script = scriptOf({ sharedOutstandingMax: 1, sharedBacklogMax: 2 }, "a");
    script.publish(1, 5);
    expect(sharedCounts(script.driver.machine)).toMatchObject({ held: 1, waiting: 2, lost: 2 });
    expect(script.done("a", 1)).toBe("a 4q1");
  });

  it("waiting messages are dropped and counted beyond the total limit of all backlogs", () => {
    const script = scriptOf({ sharedOutstandingMax: 1, sharedWaitingMax: 2 }, "a");
    script.join("b", { share: "h" });
    script.publish(1, 4);
    expect(sharedCounts(script.driver.machine)).toMatchObject({ held: 2, waiting: 2, lost: 4 });
  });

  it("or all shared subscriptions are at their total limit, waiting messages are assigned as soon as others are acknowledged", () => {
    const script = scriptOf({ sharedHeldMax: 2 }, "a");
    script.publish(1, 2);
    script.join("b", { share: "h" });
    expect(script.publish(1)).toBe("");
    expect(script.done("a", 1)).toBe("a 3q1");
    expect(script.done("a", 2, 3)).toBe("b 3q1");
  });
});

describe("acknowledgements of shared subscription messages", () => {
  it("are ignored if they are duplicates, from an old epoch, or for a message that the member does not hold", () => {
    const script = scriptOf({ sharedOutstandingMax: 1 }, "a", "b");
    script.publish(1, 4);
    const old = script.of("a");
    const source = script.source("a");
    expect(script.done("a", 2, 3, 99)).toBe("");
    expect(script.done("b", 2, 2)).toBe("b 3q1");
    expect(script.received("a", 1)).toBe("");
    expect(script.held("a")).toBe("1q1");
    script.open("a");
    const entry = { ...old, source, through: 0, sentThrough: 0, received: [], done: [1] };
    script.driver.apply({ kind: "progress", entries: [entry] });
    expect(script.held("a")).toBe("1q1!");
  });

  it("are ignored for a shared subscription that the session is not a member of", () => {
    const script = scriptOf({}, "a");
    script.join("b", { share: "h" });
    script.publish(1);
    const { session, epoch } = script.of("a");
    const entry = {
      session,
      epoch,
      source: script.source("b"),
      through: 0,
      sentThrough: 0,
      received: [],
      done: [1],
    };
    script.driver.apply({ kind: "progress", entries: [entry] });
    expect([script.held("a"), script.held("b")]).toEqual(["1q1", "1q1"]);
  });
});

describe("the position from which retention must keep a shared subscription's messages", () => {
  it("is the lowest position that is unacknowledged or waiting", () => {
    const script = scriptOf({ sharedOutstandingMax: 1 }, "a", "b");
    const holds = (): unknown[] => [...script.driver.machine.shares.cursors()];
    expect(holds()).toEqual([]);
    script.publish(1, 4);
    script.done("a", 1);
    expect(holds()).toEqual([{ filter: SHARE.filter, position: 2, reader: 1, user: "" }]);
    script.done("b", 2);
    script.close("b");
    expect(holds()).toEqual([{ filter: SHARE.filter, position: 3, reader: 1, user: "" }]);
  });
});

describe("a member's shared subscription", () => {
  it("applies a QoS change only to later messages", () => {
    const script = scriptOf({}, "a");
    script.publish(2);
    script.subscribe("a", { qos: 2 });
    script.publish(2);
    expect(script.held("a")).toBe("1q1 2q2");
    expect(script.driver.machine.sessions.byNumber(script.of("a").session)!.subscriptions).toMatchObject([
      { ...SHARE, qos: 2 },
    ]);
  });

  it("is separate from an ordinary subscription with the same filter", () => {
    const script = scriptOf({}, "a");
    const { session, epoch } = script.of("a");
    script.driver.apply(subscribe(session, epoch, { filter: SHARE.filter }));
    script.unsubscribe("a");
    const { subscriptions } = script.driver.machine.sessions.byNumber(session)!;
    expect(subscriptions).toMatchObject([{ filter: SHARE.filter, share: "", source: 0 }]);
  });
});

describe("the name of a shared subscription", () => {
  it.each(["a+", "#", "a/b", "a\0", "x".repeat(2000)])(
    "is rejected as invalid_filter if it is %j",
    (share) => {
      const script = new ShareScript();
      script.open("a");
      const { session, epoch } = script.of("a");
      const result = script.driver.result(subscribe(session, epoch, { share, filter: "t" }));
      expect(result).toEqual({
        kind: "subscribed",
        subscriptions: [{ existed: false, refused: "invalid_filter" }],
      });
    },
  );
});
