/** Tests that boolean query parameters accept the spellings that other languages produce, such as True and 1. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { startTestNode, type TestNode } from "../../support/test-node.ts";

let node: TestNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.close());

const ON = ["True", "TRUE", "1", "yes", "on"];
const OFF = ["False", "0", "no", "off"];

it.each([...ON, ...OFF])(
  "a publish accepts %s as a boolean in query parameters, but not in user properties",
  async (word) => {
    const url = `${node.url}/topics/${word}/messages`;
    const init = { method: "POST", body: "x" };
    const responses = [
      await fetch(`${url}?retain=${word}&end=${word}`, init),
      await fetch(`${url}?retained=${word}`, {
        ...init,
        headers: { "jangada-user-property": `jangada-end=${word}` },
      }),
    ];
    for (const { status, headers } of responses)
      expect([status, headers.get("jangada-unknown-parameters")]).toEqual([201, null]);
    const { messages } = JSON.parse(await (await fetch(url)).text());
    for (const [at, { retain = false, end = false }] of messages.entries())
      expect([retain, end]).toEqual([ON.includes(word), at === 0 && ON.includes(word)]);
  },
);

it.each([...ON, ...OFF])("deleting topics accepts preview=%s as a boolean", async (word) => {
  const url = `${node.url}/topics/old-${word}/messages`;
  await fetch(url, { method: "POST", body: "x" });
  const { ok } = await fetch(`${node.url}/topics?prefix=old-${word}&preview=${word}`, { method: "DELETE" });
  expect([ok, (await fetch(url)).ok]).toEqual([true, ON.includes(word)]);
});

it.each([
  ["retain=", 400],
  ["retain=None", 400],
  ["dryRun=True", 400],
  ["dryRun=False", 201],
])("a publish with the query %s gets the status %i", async (query, status) => {
  expect((await fetch(`${node.url}/topics/a/messages?${query}`, { method: "POST" })).status).toBe(status);
});
