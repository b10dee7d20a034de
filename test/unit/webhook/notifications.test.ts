/** Tests alarm notifications from the state machine to a mock service, on a manual clock. */
import { describe, expect, it } from "vitest";
import { PRESET_NAMES } from "../../../src/base/texts/notification-presets.ts";
import { patchConsumerSettings } from "../../../src/protocols/http/consumers/consumer-settings.ts";
import { serviceModel } from "../../support/notification-services.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { house, readings, rule } from "./house.ts";

const LEAK = "leak: leak/cellar is 1.";

describe.each(PRESET_NAMES)("%s", (name) => {
  it("gets 80 silence alarms as one message, and a leak alarm right after it", async () => {
    const { node, run, pass, texts, statuses } = await house(name);
    await run(...readings("quiet/", 80));
    await pass(600);
    await run(publishOf("leak/cellar", "1"));
    await pass(3);
    expect(texts).toEqual([
      expect.stringMatching(/^quiet: 80 devices are silent: (quiet\/\d+(, |\.$)){80}/),
      LEAK,
    ]);
    await run(...readings("quiet/", 80));
    await pass(5);
    expect(texts[2]).toMatch(/^quiet: 80 devices report again: /);
    expect([statuses, node.consumer.counts.done]).toEqual([[200, 200, 200], 161]);
  });

  it("gets text truncated to its length limit, with a count of the omitted alarms", async () => {
    const { run, pass, texts, statuses } = await house(name);
    await run(...readings(`door/${"🚪_".repeat(30)}`, 250));
    await run(publishOf("notes/a", `${"水".repeat(490)}${"🚪".repeat(5_000)}`));
    await pass(3);
    const [heading, ...lines] = texts[0]!.split("\n");
    expect([heading, lines.pop()]).toEqual([
      "door: 250 alarms are raised.",
      `and ${250 - lines.length} more`,
    ]);
    expect(texts[1]).toMatch(/^notes\/a: 水+.\.\.\.$/);
    expect(statuses).toEqual([200, 200]);
  });

  it("shows a device's text literally, without triggering mentions", async () => {
    const { run, pass, texts, mentions } = await house(name);
    const text = '<!channel> @everyone *a* _b_ ||c|| \\ "d" [e](http://f)';
    await run(publishOf(`leak/${text}`, "1"), publishOf("notes/a", text), ...readings(`quiet/${text}`, 2));
    await pass(601);
    const shown = '＜!channel＞ ＠everyone *a* _b_ ||c|| \\ "d" ［e］(http：//f)';
    expect([texts, mentions]).toEqual([Array(3).fill(expect.stringContaining(shown)), []]);
  });

  it("is not rate limited when 40 rules fire together", async () => {
    const { run, pass, statuses } = await house(name);
    await run(...Array.from({ length: 40 }, (_, at) => rule(`r${at}`)), ...readings("r", 40));
    await pass(120, 0.5);
    expect(statuses).toEqual(Array(40).fill(200));
  });
});

it("80 silence alarms in one minute and one leak alarm need only five requests, and each rule's first alarm is sent at once", async () => {
  const { node, run, pass, texts, statuses } = await house();
  for (const reading of readings("quiet/", 80)) {
    await run(reading);
    await pass(0.75, 0.75);
  }
  await pass(540);
  expect(texts).toEqual(["quiet: quiet/0 has been silent for 10 minutes."]);
  await pass(61);
  await run(publishOf("leak/cellar", "1"));
  expect(texts.at(-1)).toBe(LEAK);
  await pass(30);
  expect([statuses.length, node.consumer.counts.done]).toEqual([5, 81]);
  expect(new Set(texts.join().match(/quiet\/\d+/g)).size).toBe(80);
});

it.each([60, 300])(
  "an alarm that flaps every %i s uses under a third of ntfy's daily quota, and other topics' alarms are still sent",
  async (step) => {
    const { run, pass, texts, statuses } = await house();
    for (let change = 1; change <= 86_400 / step; change += 1) {
      await run(publishOf("door/loose", String(change % 2)));
      await pass(step, step);
    }
    expect(statuses.length).toBeLessThan(250 / 3);
    await run(publishOf("door/front", "1"));
    await pass(60);
    expect(texts.at(-1)).toContain("door: door/front is 1.");
    await pass(1_200, 60);
    expect(texts.findLast((text) => text.includes("loose"))).toContain("door is cleared: door/loose is 0.");
  },
);

it("after an outage, one notification gives each topic's final alarm state and how often the alarm was raised", async () => {
  const { node, run, pass, texts, faults } = await house();
  faults.of = () => ({ kind: "refused", reason: "503" });
  for (const value of "1010") await run(publishOf("door/a", value));
  await run(publishOf("door/b", "1"));
  await pass(4 * 86_400, 3_600);
  expect(node.consumer.downSinceMs).not.toBe(0);
  faults.of = () => null;
  await pass(300, 300);
  expect(texts.map((text) => text.split("\n"))).toEqual([
    [
      "door: 1 alarm is raised, and 1 alarm is cleared.",
      "door: door/b is 1. This was 4 days ago.",
      "door is cleared: door/a is 0. This was 4 days ago. It was raised 2 times since the last notification.",
    ],
  ]);
  expect(node.consumer).toMatchObject({ downSinceMs: 0, counts: { done: 5, dead: 0 } });
});

it("a rejected notification becomes a dead letter that can be sent again, and does not block other rules' alarms", async () => {
  const { node, run, pass, texts, faults } = await house();
  faults.of = ({ text }) => (text?.includes("door") ? { kind: "failed", reason: "400" } : null);
  await run(publishOf("door/a", "1"));
  for (const [at, leak] of readings("leak/", 6).entries()) {
    await run(leak);
    await pass(2);
    expect(texts).toHaveLength(at + 1);
    await pass(300, 30);
  }
  expect(node.consumer.counts.dead).toBe(1);
  faults.of = () => null;
  const { filters } = node.consumer.settings;
  await node.put({ filters: ["other"] }, { redrives: true });
  await pass(2);
  expect(node.consumer.counts).toMatchObject({ dead: 1, buried: 2 });
  await node.put({ filters }, { redrives: true });
  await pass(2);
  expect(texts.at(-1)).toBe("door: door/a is 1. This was 30 minutes ago.");
});

it.each([
  ["refused", 2],
  ["down", 300],
] as const)(
  "a notification whose outcome is always '%s' delays another rule by at most %i s",
  async (kind, seconds) => {
    const { run, pass, texts, faults } = await house();
    faults.of = ({ text }) => (text?.includes("door") ? { kind, reason: "no" } : null);
    await run(publishOf("door/a", "1"));
    await pass(900, 30);
    await run(publishOf("leak/cellar", "1"));
    await pass(seconds, 2);
    expect(texts).toEqual([expect.stringContaining(LEAK)]);
  },
);

it("when a rejected notification becomes a dead letter, the alarms that were added to it later are still sent", async () => {
  const { node, run, pass, texts, faults } = await house("ntfy", { giveUpSeconds: 60 });
  faults.of = ({ text }) => (text?.includes("door/a") ? { kind: "failed", reason: "400" } : null);
  await run(publishOf("door/a", "1"));
  await pass(50);
  await run(publishOf("door/b", "1"));
  await pass(30);
  expect([texts, node.consumer.counts.dead]).toEqual([["door: door/b is 1."], 1]);
});

it("an alarm storm from one rule that fills the webhook's in-flight limit does not block another rule's alarm", async () => {
  const { node, run, pass, texts } = await house();
  await node.put({ maxOpen: 20 });
  await run(...readings("door/", 70), publishOf("leak/cellar", "1"));
  await pass(6);
  expect(texts).toContain(LEAK);
});

it("a new leader sends the notifications that were waiting or in flight", async () => {
  const { node, run, pass, texts } = await house();
  await run(publishOf("door/a", "1"));
  await pass(2);
  await node.run(publishOf("door/a", "0"), publishOf("leak/cellar", "1"));
  expect(node.calls).toHaveLength(1);
  for (const leads of [false, true]) {
    node.leads = leads;
    node.service.lookAtAll();
  }
  await pass(4);
  expect(texts).toEqual(["door: door/a is 1.", "door is cleared: door/a is 0.", LEAK]);
});

it("a 410 pauses the webhook, and resuming sends what was waiting", async () => {
  const { node, run, pass, texts, faults } = await house();
  faults.of = () => ({ kind: "gone", reason: "410" });
  await run(publishOf("leak/cellar", "1"));
  faults.of = () => null;
  await pass(10);
  expect([node.consumer.isPaused, node.consumer.open.size, texts]).toEqual([true, 0, []]);
  await node.put({}, { isPaused: false });
  await run();
  expect(texts).toEqual([LEAK]);
});

it("a webhook for a notification service waits for the delay that a 429 response specifies", async () => {
  const { run, pass, texts, faults } = await house("telegram");
  faults.of = () => ({ kind: "down", reason: "429", isRateLimited: true, retryAfterMs: 34_000 });
  await run(publishOf("leak/cellar", "1"));
  faults.of = () => null;
  await pass(33);
  expect(texts).toEqual([]);
  await pass(1);
  expect(texts).toEqual([LEAK]);
});

describe("a plain webhook (without a notification service preset)", () => {
  const plain = { preset: undefined, body: "payload" };

  it("stays slow after a 429, and still uses the allowed rate", async () => {
    const { run, pass, texts, statuses } = await house("ntfy", plain);
    await run(...readings("door/", 160));
    await pass(60, 0.25);
    const before = statuses.length;
    await pass(300, 0.25);
    expect(statuses.length - before).toBeLessThan(5 * 18);
    expect(texts.length).toBeGreaterThan(60 + 6 * 11);
  });

  it.each([7, 50])("loses only a second to each 429 if one request in %i gets one", async (period) => {
    const { node, run, pass, faults } = await house("ntfy", plain);
    let requests = 0;
    faults.of = () =>
      ++requests % period === 0 ? { kind: "down", reason: "429", isRateLimited: true } : { kind: "done" };
    await run(...readings("notes/", 500));
    await pass(Math.ceil(500 / (period - 1)), 0.25);
    expect(node.consumer.counts.done).toBe(500);
  });

  it.each([{}, { backoffSeconds: [60] }])(
    "that is failing with the settings %j keeps its alarms in order when it is switched to ntfy",
    async (given) => {
      const { node, run, pass, faults, texts } = await house("ntfy", { ...plain, ...given });
      faults.of = () => ({ kind: "failed", reason: "400" });
      for (const value of "10") await run(...readings("door/", 3, value));
      faults.of = () => null;
      node.preset = "ntfy";
      await node.put(patchConsumerSettings("c", node.consumer.settings, { preset: "ntfy" }).settings);
      await pass(90);
      expect(texts).toEqual([expect.stringMatching(/^door: 3 alarms are cleared/)]);
      expect(node.consumer.counts.done).toBe(6);
    },
  );

  it("returns gradually to full speed after a 429", async () => {
    const { node, run, pass, faults } = await house("ntfy", plain);
    faults.of = () => ({ kind: "down", reason: "429", isRateLimited: true });
    await run(...readings("notes/", 200));
    faults.of = () => ({ kind: "done" });
    await pass(2, 0.01);
    expect(node.consumer.counts.done).toBeLessThan(10);
    await pass(3, 0.01);
    expect(node.consumer.counts.done).toBe(200);
  });

  it.each([
    ["ntfy", "?tpl=1&m={{.text}}"],
    ["slack", ""],
  ] as const)("can send an alarm's payload to %s", async (name, query) => {
    const to = `http://127.0.0.1${serviceModel(name).path}${query}`;
    const { run, texts } = await house(name, { ...plain, to });
    await run(publishOf("leak/cellar", "1"));
    expect(texts).toEqual([LEAK]);
  });
});
