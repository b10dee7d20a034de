/** Tests that a webhook gets the alarms that are raised when it is added. */
import { expect, it } from "vitest";
import type { ConsumerSettings } from "../../../src/state-machine/command.ts";
import { HOT, reports } from "../state-machine/alarm-script.ts";
import { Node, short } from "./played-node.ts";
import { started } from "./script.ts";

const WEBHOOK = { filters: ["$alarms/#"], destination: "{}" };

/** Returns a node with raised alarms at the positions 2 and 8, and a cleared one between them. */
async function alarmed(version = 12): Promise<Node> {
  const node = new Node(undefined, started({}, version));
  for (const command of [HOT, reports(9), reports(9, "d/2"), reports(1, "d/2")]) await node.run(command);
  await node.run(reports(9, "d/3"));
  return node;
}

it.each<[string, number, Partial<ConsumerSettings>, number | null, string]>([
  ["a new webhook gets the raised alarms", 12, WEBHOOK, null, "2#1 8#1"],
  ["one that starts in the past gets each once", 12, WEBHOOK, 6, "2#1 8#1"],
  [
    "one with a narrow filter gets only its own",
    12,
    { ...WEBHOOK, filters: ["$alarms/hot/d/3"] },
    null,
    "8#1",
  ],
  ["one in cluster version 11 gets none", 11, WEBHOOK, null, ""],
])("%s", async (_, version, settings, seek, calls) => {
  const node = await alarmed(version);
  await node.put(settings, { seek });
  expect(await node.answer({ kind: "done" })).toBe(calls);
  await node.put({ maxAttempts: 5 });
  expect(short(node.calls)).toBe("");
});

it("a widened filter adds only the alarms that are new to the webhook", async () => {
  const node = await alarmed();
  await node.put({ ...WEBHOOK, filters: ["$alarms/hot/d/1"] });
  expect(await node.answer({ kind: "done" })).toBe("2#1");
  await node.put(WEBHOOK);
  expect(await node.answer({ kind: "done" })).toBe("8#1");
});

it("a consumer that workers pull gets none, and has one job for each once it is a webhook", async () => {
  const node = await alarmed();
  await node.put({ filters: WEBHOOK.filters });
  await node.run(reports(9, "d/4"));
  expect(node.consumer.size).toBe(1);
  await node.put(WEBHOOK);
  expect(node.consumer.size).toBe(3);
});

it("an alarm is sent although retention has removed its message", async () => {
  const node = await alarmed();
  node.store.readRecent = ({ through }) => ({ messages: [], next: through, trimmedThrough: through });
  await node.put(WEBHOOK);
  expect(short(node.calls)).toBe("2#1 8#1");
});
