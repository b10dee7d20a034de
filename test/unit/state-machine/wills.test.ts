/** Tests wills, by clause (MQTT 5.0, 3.1.2.5 and 3.1.3.2; MQTT 3.1.1, 3.1.2.5): when they are published and when they are not. */

import { describe, expect, it } from "vitest";
import type { Command, Will } from "../../../src/state-machine/command.ts";
import { sessionCounts } from "../../support/counts.ts";
import { appended, Driver, START_MS, story } from "./driver.ts";
import { close, open, TICK, willOf } from "./session-script.ts";

const LOST = close(1, 1, { withWill: true });
const GOODBYE = close(1, 1);
const kick = (forget: boolean) => ({ kind: "displace-session", clientId: "a", forget }) as const;
const NODE_DOWN = { kind: "node-down", node: "1", incarnation: 1 } as const;

/** Connects a client with a will, applies the commands a second apart, and returns how many messages each one published. */
function afterwards(will: Partial<Will>, commands: readonly Command[], expirySeconds = 60): string {
  const driver = new Driver();
  driver.apply(open("a", { will: willOf("gone", will), expirySeconds }));
  return commands
    .map((command) => {
      driver.timeMs += 1000;
      return appended(driver.apply(command)).length;
    })
    .join(" ");
}

describe("a will without a delay", () => {
  it.each<[string, Command, string]>([
    ["MQTT-3.1.2-8: is published when the connection is lost", LOST, "1"],
    ["MQTT-3.1.2-8: is not published after DISCONNECT with reason 0x00", GOODBYE, "0"],
    ["3.1.4: is published when another connection takes over", open("a"), "1"],
    ["is published on a takeover with Clean Start", open("a", { cleanStart: true }), "1"],
    ["is published when an operator disconnects the client", kick(false), "1"],
    ["is published when its node is declared down", NODE_DOWN, "1"],
  ])("%s", (_, command, expected) => {
    expect(afterwards({}, [command])).toBe(expected);
    expect(afterwards({}, [command], 0)).toBe(expected);
  });
});

describe("a will with a Will Delay Interval of 2 s (3.1.3.2.2)", () => {
  it.each<[string, number, Command[], string]>([
    ["is published 2 s after the connection was lost", 60, [LOST, TICK, TICK, TICK], "0 0 1 0"],
    [
      "MQTT-3.1.3-9: is not published if the client reconnects in time",
      60,
      [LOST, open("a"), TICK, TICK],
      "0 0 0 0",
    ],
    ["is not published when another connection takes over", 60, [open("a"), TICK, TICK], "0 0 0"],
    ["is published at once if the session expiry is 0", 0, [LOST], "1"],
    ["is published after 1 s if the session expires then", 1, [LOST, TICK, TICK], "0 1 0"],
    [
      "is published early if the client reconnects with Clean Start",
      60,
      [LOST, open("a", { cleanStart: true })],
      "0 1",
    ],
    ["is published at once on a takeover with Clean Start", 60, [open("a", { cleanStart: true })], "1"],
    ["is published early if an operator deletes the session", 60, [LOST, kick(true)], "0 1"],
    ["is published 2 s after its node was declared down", 60, [NODE_DOWN, TICK, TICK], "0 0 1"],
    ["is published 2 s after an operator disconnected the client", 60, [kick(false), TICK, TICK], "0 0 1"],
    ["is never published after DISCONNECT", 1, [GOODBYE, TICK, TICK, TICK], "0 0 0 0"],
  ])("%s", (_, expirySeconds, commands, expected) => {
    expect(afterwards({ delaySeconds: 2 }, commands, expirySeconds)).toBe(expected);
  });

  it("sets the next due time to its delay or the session expiry, whichever is shorter", () => {
    const due = (delaySeconds: number, expirySeconds: number): number => {
      const driver = new Driver();
      driver.apply(open("a", { will: willOf("gone", { delaySeconds }), expirySeconds }), LOST);
      return driver.machine.nextDueMs() - START_MS;
    };
    expect([due(2, 60), due(60, 2), due(3, 3)]).toEqual([2000, 2000, 3000]);
  });

  it("stays pending across a restart", () => {
    const driver = new Driver();
    driver.apply(open("a", { will: willOf("gone", { delaySeconds: 2 }) }), LOST);
    driver.checkpoint();
    driver.restart();
    expect(driver.machine.nextDueMs()).toBe(START_MS + 2000);
    driver.timeMs += 2000;
    expect(story(driver.apply(TICK))).toBe("+gone [gone@1]");
    expect(driver.machine.nextDueMs()).toBe(0);
    driver.checkpoint();
    driver.restart();
    expect(driver.machine.sessions.byNumber(1)?.will).toBeNull();
  });
});

describe("a will message", () => {
  it("is published with all its fields, its session as publisher, and the time of the disconnect", () => {
    const driver = new Driver();
    const properties = Buffer.of(1, 1);
    const fields = { qos: 2, retain: true, contentType: "text/plain", properties } as const;
    driver.apply(open("b"), open("a", { will: willOf("gone", { ...fields, expirySeconds: 30 }) }));
    driver.timeMs += 5000;
    const [message] = appended(driver.apply(close(2, 1, { withWill: true })));
    expect(message).toEqual({
      ...fields,
      position: 1,
      offset: 0,
      topic: { id: 1, name: "gone" },
      timestampMs: driver.timeMs,
      payload: Buffer.from("will"),
      expiresAtMs: driver.timeMs + 30_000,
      sessionNumber: 2,
      publisher: null,
    });
    expect(driver.machine.retainedOf("gone", driver.timeMs)?.payload).toEqual(Buffer.from("will"));
  });

  it("is copied, and holds no reference to the log entry's buffer", () => {
    const driver = new Driver();
    const entry = Buffer.from("....will....");
    driver.apply(open("a", { will: willOf("gone", { payload: entry.subarray(4, 8) }) }));
    const kept = driver.machine.sessions.byNumber(1)?.will?.payload;
    expect([kept?.byteLength, kept?.buffer.byteLength]).toEqual([4, 4]);
    entry.fill(0);
    expect(Buffer.from(kept!).toString()).toBe("will");
  });

  it("is published in order of due time, then of session number", () => {
    const driver = new Driver();
    for (const [clientId, delaySeconds] of [
      ["a", 3],
      ["b", 1],
      ["c", 3],
      ["d", 2],
    ] as const) {
      driver.apply(open(clientId, { will: willOf(clientId, { delaySeconds }) }));
    }
    for (const session of [4, 3, 2, 1]) driver.apply(close(session, 1, { withWill: true }));
    driver.timeMs += 3000;
    expect(appended(driver.apply(TICK)).map(({ topic }) => topic.name)).toEqual(["b", "d", "a", "c"]);
  });
});

describe("a will that cannot be published", () => {
  it.each([
    ["the topic name is invalid", { topic: "a/#" }, {}],
    ["the topic limit is reached", { topic: "gone" }, { topicsMax: 0 }],
    [
      "the limit on retained messages is reached",
      { topic: "gone", retain: true },
      { retainedMessagesMax: 0 },
    ],
  ])("is dropped and counted: %s", (_, will, ceilings) => {
    const driver = new Driver(ceilings);
    driver.apply(open("a", { will: willOf("gone", will) }), open("b", { will: willOf("b", will) }));
    const applied = driver.apply(LOST, close(2, 1));
    expect(applied.results).toEqual([{ kind: "done" }, { kind: "done" }]);
    expect(appended(applied)).toEqual([]);
    expect(sessionCounts(driver.machine)).toMatchObject({
      willsPublished: 0,
      willsDropped: 1,
      connected: 0,
    });
    expect(driver.machine.sessions.byNumber(1)?.will).toBeNull();
  });
});
