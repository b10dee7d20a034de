/** Tests publishing old readings with `jangada pub --records`: the warnings, and which reading is shown as a topic's current value. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { latestMessages, takenAt } from "../../../clients/dashboard/src/topic/current.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { run } from "./in-process.ts";

const OLD_MS = Date.parse("2020-01-01");
let node: TestNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.close());

async function publish(topic: string, records: object[], ...flags: string[]): Promise<string[]> {
  const input = records.map((record) => `${JSON.stringify({ payload: "1", ...record })}\n`).join("");
  const { code, stderr } = await run(["pub", topic, "--records", ...flags, "--url", node.url], { input });
  expect(code).toBe(0);
  return stderr.split("\n").slice(0, -1);
}

const get = async (path: string) => JSON.parse(await (await fetch(`${node.url}/${path}`)).text());
const inTree = async (topic: string) => (await get(`tree?search=${topic}`)).rows[0].value;
const onPage = (topic: string) =>
  latestMessages((route, { last }) => get(`${route}?topic=${topic}&last=${last}`));

it.each(["13.03.2026 12:00", "", 12, null, {}])(
  "the invalid timestamp %j causes one warning",
  async (timestamp) => {
    expect(await publish("invalid", [{}, { timestamp }, { timestamp }])).toEqual([
      expect.stringMatching(/the timestamp .+ is not a valid time.*RFC 3339/),
    ]);
  },
);

it("old records cause one warning that they are published as live messages, and recent ones cause none", async () => {
  expect(await publish("old", [{}, { timestamp: Date.now() }])).toEqual([]);
  expect(await publish("old", [{ timestamp: OLD_MS }, { timestamp: "2020-01-02" }])).toEqual([
    expect.stringMatching(/reach subscribers.*retention applies to them.*jangada import/),
  ]);
});

it.each([["plain"], ["retained", "--retain"]])(
  "a %s reading with an old timestamp does not replace the topic's current value",
  async (topic, ...flags) => {
    await publish(topic, [{ payload: "8" }, { payload: "9" }], ...flags);
    await publish(topic, [{ timestamp: OLD_MS }, { timestamp: OLD_MS + 60_000 }], ...flags);
    expect(await inTree(topic)).toMatchObject({ text: "9" });
    expect(await onPage(topic)).toMatchObject({ current: { payload: "9" }, previous: { payload: "8" } });
    await run(["alarm", "set", `rule-${topic}`, topic, "--when", "> 5", "--url", node.url]);
    await publish(topic, [{ timestamp: OLD_MS }]);
    expect((await get(`retained?topic=$alarms/+/${topic}`)).messages).toHaveLength(1);
  },
);

it("when a topic has only an old reading, it is shown with its original timestamp", async () => {
  await publish("backlog", [{ timestamp: OLD_MS }]);
  expect(await inTree("backlog")).toMatchObject({ text: "1", takenAt: OLD_MS });
  expect(takenAt((await onPage("backlog")).current!)).toBe(OLD_MS);
});
