/** Tests that a notification is true when it is read: its age, flapping, and rejected credentials. */
import { describe, expect, it } from "vitest";
import { PRESET_NAMES, PRESETS } from "../../../src/base/texts/notification-presets.ts";
import { outcomeOfResponse } from "../../../src/protocols/webhook/outcome.ts";
import { StalledConsumers } from "../../../src/services/overview/health/stalled-consumers.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { TIME_PROPERTY, withUserProperty } from "../../../src/state-machine/message-properties.ts";
import { Chance } from "../../sim/world/chance.ts";
import { serviceModel } from "../../support/notification-services.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { house, readings, rule } from "./house.ts";

const DAY_MS = 86_400_000;
const FLAPPING = "This rule is flapping: a clear is sent only once it has lasted 20 minutes";
const OPEN = "door: door/a is 1.";
const CLOSED = "door is cleared: door/a is 0.";
const DOWN = { kind: "down", reason: "no route" } as const;

function taken(topic: string, payload: string, timeMs: number): Command {
  const command = publishOf(topic, payload);
  const properties = withUserProperty(new Uint8Array(0), TIME_PROPERTY, String(timeMs));
  return { ...command, messages: [{ ...command.messages[0]!, properties }] };
}

describe.each(PRESET_NAMES)("the age in a notification to %s", (name) => {
  it("is that of the reading, if a device sends its backlog", async () => {
    const { node, run, pass, texts } = await house(name);
    const nowMs = node.clock.nowMs();
    await run(taken("door/a", "1", nowMs - 3 * DAY_MS), taken("notes/a", "hello", nowMs - 400_000));
    await pass(10);
    await run(taken("door/a", "0", nowMs - DAY_MS), taken("leak/a", "1", nowMs - 40_000));
    await pass(10);
    expect(texts.toSorted()).toEqual([
      `${CLOSED} The reading is dated 24 hours ago.`,
      `${OPEN} The reading is dated 3 days ago.`,
      "leak: leak/a is 1.",
      "notes/a (7 minutes ago): hello",
    ]);
  });

  it("is that of each event, if an outage has delayed it", async () => {
    const { node, run, pass, texts, faults } = await house(name);
    faults.of = () => DOWN;
    await run(publishOf("door/a", "1"), publishOf("notes/a", "x".repeat(900)), ...readings("quiet/", 2));
    await pass(3_600, 60);
    await run(publishOf("door/b", "1"));
    faults.of = () => null;
    await node.put({}, { isPaused: false });
    await pass(10);
    expect(texts.toSorted()).toEqual([
      `door: 2 alarms are raised.\ndoor: door/b is 1.\n${OPEN} This was 60 minutes ago.`,
      expect.stringMatching(/^notes\/a \(60 minutes ago\): x+\.\.\.$/),
      "quiet: 2 devices are silent: quiet/1 (50 minutes ago), quiet/0 (50 minutes ago).",
    ]);
  });
});

describe("a flapping alarm", () => {
  it("that is raised six times in twelve minutes is notified each time, and its last clear waits", async () => {
    const { run, pass, texts } = await house();
    for (let opening = 0; opening < 6; opening += 1) {
      const before = texts.length;
      await run(publishOf("door/a", "1"));
      await pass(60);
      expect(texts.slice(before)).toEqual([expect.stringContaining(OPEN)]);
      await run(publishOf("door/a", "0"));
      await pass(60);
    }
    expect(texts.at(-1)).toContain(FLAPPING);
    await pass(1_139);
    expect(texts.at(-1)).toContain(OPEN);
    await pass(1);
    expect(texts.at(-1)).toContain(`${CLOSED} This was 20 minutes ago.`);
  });

  it.each([
    ["one topic", ["door/a"]],
    ["three topics", ["door/a", "door/b", "door/c"]],
    ["a topic with the longest name", [`door/${"x".repeat(1_015)}`]],
  ])(
    "of %s is never shown as cleared a minute after it was raised, and a late clear is announced",
    async (_, topics) => {
      const { run, pass, texts, node } = await house();
      const chance = new Chance(topics.length);
      const doors = topics.map((topic) => ({ topic, isOpen: false, seconds: 0 }));
      let lateClears = 0;
      for (let step = 0; step < 900; step += 1) {
        // Busy half hours alternate with quiet ones.
        for (const door of doors.filter(() => chance.of(step % 180 < 90 ? 0.25 : 0.007))) {
          Object.assign(door, { isOpen: !door.isOpen, seconds: 0 });
          await run(publishOf(door.topic, String(Number(door.isOpen))));
        }
        await pass(20, 20);
        for (const door of doors) {
          door.seconds += 20;
          const line = texts
            .flatMap((text) => text.split("\n"))
            .findLast((it) => it.includes(door.topic.slice(0, 99)));
          if (door.seconds <= 60 || (line?.startsWith("door: ") ?? false) === door.isOpen) continue;
          expect([door.isOpen, texts.at(-1)]).toEqual([false, expect.stringContaining(FLAPPING)]);
          expect(door.seconds).toBeLessThanOrEqual(1_280);
          lateClears += 1;
        }
      }
      expect(lateClears).toBeGreaterThan(0);
      await pass(2_400, 60);
      expect(node.consumer.open.size).toBe(0);
    },
  );

  it("of two topics that take turns uses under a third of ntfy's daily quota for each", async () => {
    const { run, pass, statuses } = await house();
    for (let change = 0; change < 288; change += 1) {
      await run(publishOf("door/a", String(change % 2)), publishOf("door/b", String(1 - (change % 2))));
      await pass(300, 300);
    }
    expect(statuses.length).toBeLessThan((2 * 250) / 3);
  });

  it("whose clear waits does not make the overview report the webhook as stalled", async () => {
    const { node, run, pass } = await house();
    const stalled = new StalledConsumers({ clock: node.clock, machine: () => node.driver.machine });
    for (const value of "10101010") {
      await run(publishOf("door/a", value));
      await pass(60, 60);
    }
    stalled.step();
    await pass(1_020, 60);
    expect([node.consumer.open.size, stalled.has(node.consumer)]).toEqual([1, false]);
  });

  it("is not assumed for a door that opens every 50 minutes all day", async () => {
    const { run, pass, texts } = await house();
    for (let opening = 0; opening < 28; opening += 1) {
      await run(publishOf("door/a", "1"));
      await pass(60, 60);
      await run(publishOf("door/a", "0"));
      await pass(2_940, 420);
    }
    expect(texts).toEqual(Array(28).fill([OPEN, CLOSED]).flat());
  });
});

it("frequent messages that are not alarms say that the next ones can be late", async () => {
  const { run, pass, texts } = await house();
  for (let nth = 0; nth < 12; nth += 1) {
    await run(publishOf("notes/a", String(nth)));
    await pass(60, 60);
  }
  expect(texts.at(-1)).toBe(
    "notes/a: 9\nThese messages are frequent, so the next ones can be 20 minutes late.",
  );
});

describe("rejected credentials", () => {
  it.each(PRESET_NAMES)(
    "back off all rules of a webhook to %s, and every alarm arrives once they are corrected",
    async (name) => {
      const { path } = serviceModel(name);
      const { node, run, pass, texts, statuses, setAddress } = await house(name, {
        to: `http://127.0.0.1${path}0`,
      });
      await run(...Array.from({ length: 12 }, (_, at) => rule(`r${at}`)), ...readings("r", 12));
      await pass(70);
      expect(statuses.length).toBeLessThanOrEqual(8);
      await pass(3_530, 10);
      // ntfy allows 30 failed logins, and one more each minute.
      expect(statuses.length).toBeLessThan(25);
      expect(node.consumer.downSinceMs).not.toBe(0);
      await setAddress(`http://127.0.0.1${path}`);
      await pass(40);
      expect(texts).toEqual(Array(12).fill(expect.stringMatching(/ This was 6[01] minutes ago\.$/)));
      expect(node.consumer.counts).toMatchObject({ done: 12, dead: 0 });
    },
  );

  it.each(PRESET_NAMES)(
    "are not assumed if a firewall before %s denies two rules, so a third is sent at once",
    async (name) => {
      const { run, pass, texts, faults } = await house(name);
      const details = { body: "<html><title>403 Forbidden</title></html>", preset: PRESETS[name] };
      const denial = outcomeOfResponse(403, {}, new URL("http://127.0.0.1"), 0, details);
      faults.of = ({ text }) => (text?.includes("leak") ? null : denial);
      await run(rule("window"), publishOf("door/a", "1"), publishOf("window/a", "1"));
      await pass(900, 5);
      await run(publishOf("leak/a", "1"));
      await pass(4);
      expect(texts).toEqual(["leak: leak/a is 1."]);
    },
  );

  it("are not assumed if only one rule's notification is denied, so another rule's is sent at once", async () => {
    const { run, pass, texts, faults } = await house();
    faults.of = ({ text }) =>
      text?.includes("door") ? { kind: "refused", reason: "403", isDenied: true } : null;
    await run(publishOf("door/a", "1"));
    await pass(900, 30);
    await run(publishOf("leak/a", "1"));
    await pass(2);
    expect(texts).toEqual(["leak: leak/a is 1."]);
  });
});
