/** Tests members of shared subscriptions that leave with messages in flight (MQTT 5.0, 4.8.2): which messages are reassigned. */

import { describe, expect, it } from "vitest";
import { sharedCounts } from "../../support/counts.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { ShareScript, scriptOf } from "./share-script.ts";

describe("when a shared subscription member's connection ends", () => {
  it("its QoS 1 messages go to other members at once, in order", () => {
    const script = scriptOf({}, "a", "b", "c");
    script.publish(1, 6);
    expect(script.close("b")).toBe("a 2q1; c 5q1");
    expect(script.held("b")).toBe("");
  });

  it("its QoS 1 messages wait at the front of the backlog if no other member has capacity", () => {
    const script = scriptOf({ sharedOutstandingMax: 2 }, "a", "b");
    script.publish(1, 6);
    script.close("a");
    expect(script.done("b", 2, 4)).toBe("b 1q1 3q1");
    expect(script.done("b", 1, 3)).toBe("b 5q1 6q1");
  });

  it("its QoS 1 messages return to it with DUP if there is no other member (MQTT-4.4.0-1)", () => {
    const script = scriptOf({}, "a");
    script.publish(1, 2);
    script.close("a");
    expect(script.held("a")).toBe("");
    script.publish(1);
    script.open("a");
    expect(script.held("a")).toBe("1q1! 2q1! 3q1");
  });

  it("its QoS 2 messages stay with it, and are resent when it reconnects (MQTT-4.8.2-4)", () => {
    const script = scriptOf({}, "z");
    script.join("a", { qos: 2 });
    script.join("b", { qos: 2 });
    script.publish(2, 6);
    expect(script.held("a")).toBe("2q2 5q2");
    expect(script.close("a")).toBe("");
    script.driver.checkpoint();
    script.driver.restart();
    expect(script.held("a")).toBe("2q2 5q2");
    script.open("a");
    expect(script.held("a")).toBe("2q2! 5q2!");
  });

  it("its QoS 2 messages that got a PUBREC resume with PUBREL, in the order of the PUBRECs (MQTT-4.6.0-4)", () => {
    const script = new ShareScript();
    script.join("a", { qos: 2 });
    script.publish(2, 4);
    script.received("a", 3);
    script.received("a", 1, 1);
    script.close("a");
    script.driver.checkpoint();
    script.driver.restart();
    script.open("a");
    expect(script.held("a")).toBe("3q2r! 1q2r! 2q2! 4q2!");
    script.done("a", 3);
    expect(script.held("a")).toBe("1q2r! 2q2! 4q2!");
  });

  it("and its session ends, its QoS 2 messages are dropped (MQTT-4.8.2-5), and its QoS 1 messages go to others", () => {
    const script = scriptOf({}, "b");
    script.join("a", { qos: 2 });
    script.driver.apply(publishOf("t/1", "", {}, { qos: 1 }), publishOf("t/1", "", {}, { qos: 1 }));
    script.publish(2, 2);
    expect(script.held("a")).toBe("2q1 4q2");
    expect(script.close("a", 0)).toBe("b 2q1");
    expect(sharedCounts(script.driver.machine)).toMatchObject({ held: 3, waiting: 0, ended: 1 });
  });

  it("and its session is not persistent, its QoS 1 messages go to other members", () => {
    const script = scriptOf({}, "a");
    script.join("b", {}, { expirySeconds: 0 });
    script.publish(1, 2);
    expect(script.close("b")).toBe("a 2q1");
  });

  it("and its session later expires, its QoS 2 messages are dropped", () => {
    const script = scriptOf({}, "b");
    script.join("a", { qos: 2 }, { expirySeconds: 60 });
    script.publish(2, 2);
    script.close("a");
    script.driver.timeMs += 60_000;
    script.driver.apply({ kind: "tick" });
    expect(sharedCounts(script.driver.machine)).toMatchObject({ held: 1, ended: 1 });
  });

  it("by a takeover, the new connection gets its messages with DUP (MQTT-4.4.0-1)", () => {
    const script = scriptOf({}, "a", "b");
    script.publish(1, 2);
    script.open("a", {}, "2");
    expect([script.held("a"), script.held("b")]).toEqual(["1q1!", "2q1"]);
  });

  it("by a node failure, its messages are not reassigned to another member on that node", () => {
    const script = scriptOf({}, "a", "b");
    script.open("c", {}, "2");
    script.subscribe("c", { qos: 2 });
    script.publish(1, 3);
    const down = script.driver.applyFrom("2", { kind: "node-down", node: "1", incarnation: 1 });
    expect(script.told(down)).toBe("c 1q1 2q1");
  });

  it("in the log entry that assigns it a message, only the member that gets the message instead is notified", () => {
    const script = scriptOf({}, "a", "b");
    const { session, epoch } = script.of("a");
    const applied = script.driver.apply(publishOf("t/1", "x"), {
      kind: "close-session",
      session,
      epoch,
      withWill: false,
      expirySeconds: null,
      sentThrough: 0,
    });
    expect(script.told(applied)).toBe("b 1q1");
  });
});

describe("a member that unsubscribes", () => {
  it("keeps its in-flight messages (MQTT-3.10.4-3) and gets no new ones (MQTT-3.10.4-2)", () => {
    const script = scriptOf({}, "a", "b");
    script.publish(1, 2);
    const source = script.source("a");
    script.unsubscribe("a");
    expect(script.publish(1)).toBe("b 3q1");
    expect(script.held("a")).toBe("1q1");
    script.driver.checkpoint();
    script.driver.restart();
    expect(script.held("a")).toBe("1q1");
    const { session, epoch } = script.of("a");
    const entry = { session, epoch, source, through: 0, sentThrough: 0, received: [], done: [1] };
    script.driver.apply({ kind: "progress", entries: [entry] });
    expect(script.held("a")).toBe("");
  });

  it("and then disconnects has its QoS 1 messages reassigned to the remaining members", () => {
    const script = scriptOf({}, "a", "b");
    script.publish(1, 2);
    script.unsubscribe("a");
    expect(script.close("a")).toBe("b 1q1");
  });

  it("as the last member drops the backlog, but can finish its in-flight messages, even after a reconnect", () => {
    const script = scriptOf({ sharedOutstandingMax: 1 }, "a");
    script.publish(1, 3);
    script.unsubscribe("a");
    expect(sharedCounts(script.driver.machine)).toMatchObject({ held: 1, waiting: 0, ended: 2 });
    script.close("a");
    script.open("a");
    expect(script.held("a")).toBe("1q1!");
  });

  it("and subscribes again before acknowledging a message rejoins the same shared subscription", () => {
    const script = scriptOf({ sharedOutstandingMax: 1 }, "a");
    script.publish(1);
    const source = script.source("a");
    script.unsubscribe("a");
    script.subscribe("a", { qos: 2 });
    expect(script.source("a")).toBe(source);
    expect(script.publish(2)).toBe("");
    expect(script.done("a", 1)).toBe("a 2q2");
  });

  it("leaves no record behind once the sessions of all members have ended", () => {
    const script = scriptOf({ sharedOutstandingMax: 1 }, "a", "b");
    script.publish(1, 5);
    script.driver.checkpoint();
    const keysOf = (): string[] =>
      script.driver
        .records()
        .map(({ key }) => key)
        .filter((key) => key.startsWith("g/"));
    expect(keysOf()).toHaveLength(4);
    script.close("a", 0);
    script.close("b", 0);
    script.driver.checkpoint();
    expect(keysOf()).toEqual([]);
  });
});
