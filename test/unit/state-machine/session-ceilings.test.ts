/** Tests that everything that a client can add to the replicated state has a limit. */
import { describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { Driver } from "./driver.ts";
import { close, open, optionsOf, willOf } from "./session-script.ts";

const publish = (packetId: number) =>
  publishOf("t", "x", { sessionNumber: 1, receipt: { epoch: 1, packetId } });

describe("the limit on the total size of wills", () => {
  it("counts their properties as well as their payloads", () => {
    const driver = new Driver({ willBytesMax: 10 });
    const will = (payload: number, properties: number) => ({
      will: willOf("w", {
        payload: Buffer.alloc(payload),
        properties: Buffer.alloc(properties),
        delaySeconds: 9,
      }),
    });
    expect(driver.result(open("a", will(4, 4)))).toMatchObject({ kind: "opened" });
    expect(driver.result(open("b", will(1, 2)))).toMatchObject({ code: "too_many_sessions" });
    expect(driver.result(open("b", will(1, 1)))).toMatchObject({ kind: "opened" });
    driver.checkpoint();
    driver.restart();
    expect(driver.result(open("c", will(0, 1)))).toMatchObject({ code: "too_many_sessions" });
    driver.apply(close(1, 1));
    expect(driver.result(open("c", will(0, 8)))).toMatchObject({ kind: "opened" });
  });
});

describe("the limit on unreleased QoS 2 packet identifiers", () => {
  it("rejects a new identifier until one is released, but accepts a retransmission", () => {
    const driver = new Driver();
    driver.apply(open("a"));
    driver.apply(...Array.from({ length: limits.unreleasedMax }, (_, at) => publish(at + 1)));
    const { head } = driver.machine;
    expect(driver.result(publish(limits.unreleasedMax + 1))).toEqual({ kind: "failed", code: "overloaded" });
    expect(driver.result(publish(7))).toEqual({ kind: "done" });
    expect(driver.machine.head).toBe(head);
    driver.apply({ kind: "release", session: 1, epoch: 1, packetId: 7 });
    expect(driver.result(publish(limits.unreleasedMax + 1))).toMatchObject({ kind: "published" });
  });

  it("is MQTT's own maximum from cluster version 2", () => {
    const driver = new Driver();
    driver.apply(open("a"), { kind: "adopt-behaviour", clusterVersion: 2 });
    driver.apply(...Array.from({ length: limits.unreleasedMax }, (_, at) => publish(at + 1)));
    expect(driver.result(publish(65_535))).toMatchObject({ kind: "published" });
  });
});

it("cluster version 2 raises the limit on subscriptions per session", () => {
  const driver = new Driver();
  driver.apply(open("a"));
  const filters = Array.from({ length: limits.subscriptionsPerConnectionMax + 1 }, (_, i) =>
    optionsOf({ filter: `f${i}` }),
  );
  const last = () => {
    const result = driver.result({ kind: "subscribe", session: 1, epoch: 1, subscriptions: filters });
    return result.kind === "subscribed" ? result.subscriptions.at(-1)?.refused : result;
  };
  expect(last()).toBe("too_many_subscriptions");
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 2 });
  expect(last()).toBeNull();
});
