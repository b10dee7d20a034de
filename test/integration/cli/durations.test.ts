/** Tests that the duration `1M` always means one minute, and that a user who might have meant a month gets a warning. */
import { connectAsync } from "mqtt";
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { createLogger } from "../../../src/base/runtime/logger.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { jangada } from "./in-process.ts";

let node: TestNode;
const lines: string[] = [];
beforeAll(async () => {
  node = await startTestNode({}, createLogger("warn", { write: (line) => lines.push(line) }));
  await new Jangada(node.url).publish("t", "1");
});
afterAll(() => node.close());

const run = (line: string) => jangada(line, { JANGADA_URL: node.url });

it("pub --every 1M repeats every minute and prints a warning", async () => {
  const { notes } = await run("pub monthly x --every 1M --key k");
  expect(notes).toMatch(/warning: .*every.* is read with M as minutes; write 30d if you mean a month, or 1m/);
  expect((await run("delayed ls monthly")).out).toMatch(/\tevery 1m\n$/);
  expect((await run("pub monthly x --every 1m --key k")).notes).toBe("");
});

// Each case uses a different number, because a process prints each warning only once.
it.each([
  ["pub t x --delay 2M", 2],
  ["pub t x --expires 3M", 3],
  ["history t --since 4M", 4],
  ["history t --before 5M", 5],
  ["series t --since 6M", 6],
  ["consumer add c t --backoff 1s,7M", 7],
  ["topics create u --retention-age 8M", 8],
])("%s warns that M means minutes", async (line, months) => {
  expect((await run(line)).notes).toContain(`if you mean ${months} months`);
});

it("the JavaScript client warns only once about the same duration", async () => {
  const warn = vi.spyOn(console, "warn").mockImplementation(() => undefined);
  onTestFinished(() => warn.mockRestore());
  for (const key of ["a", "b"]) await new Jangada(node.url).publish("t", "x", { delay: "9M", key });
  expect(warn.mock.calls).toEqual([[expect.stringContaining("if you mean 9 months")]]);
});

it.each([
  ["POST", "topics/t/messages?delay=1M", null],
  ["POST", "topics/t/messages?every=1M&key=k", null],
  ["POST", "transactions", JSON.stringify({ publish: [{ topic: "t", payload: "x", delay: "1M" }] })],
  ["GET", "topics/t/messages?since=1M", null],
  ["GET", "messages?topic=%23&before=1M", null],
  ["GET", "stream?topic=t&since=1M", null],
])("%s /%s has a warning header in every response", async (method, path, body) => {
  for (let nth = 0; nth < 3; nth += 1) {
    const headers = { "content-type": "application/json" };
    const answer = await fetch(`${node.url}/${path}`, { method, headers, body });
    await answer.body?.cancel();
    expect([answer.ok, answer.headers.get("jangada-warning")]).toEqual([
      true,
      expect.stringContaining("a month"),
    ]);
  }
});

it("a publish with two warnings gets each of them once", async () => {
  const { headers } = await fetch(`${node.url}/topics/t/messages?delay=2M&every=3M&key=k`, {
    method: "POST",
    body: "x",
  });
  expect(
    headers
      .get("jangada-warning")
      ?.match(/\d months/g)
      ?.sort(),
  ).toEqual(["2 months", "3 months"]);
});

it("?expires= accepts units, but rejects 1M, 500ms and 0", async () => {
  const post = (text: string) => fetch(`${node.url}/topics/t/messages?expires=${text}`, { method: "POST" });
  const answers = await Promise.all(["90", "1h30m", "1M", "500ms", "0"].map(post));
  expect(answers.map(({ status }) => status)).toEqual([201, 201, 400, 400, 400]);
});

it.each(["$delayed", "jangada-every", "jangada-since"])("1M in MQTT's %s logs one warning", async (place) => {
  const client = await connectAsync(`mqtt://127.0.0.1:${node.mqttPort}`, { protocolVersion: 5 });
  onTestFinished(() => client.endAsync(true));
  const properties = { userProperties: { "jangada-key": "k", [place]: "1M" } };
  if (place === "jangada-since") await client.subscribeAsync("t", { qos: 0, properties });
  else
    await client.publishAsync(`$delayed/${place === "$delayed" ? "1M" : 0}/m`, "x", { qos: 1, properties });
  expect(lines.filter((line) => line.includes(`${place} is read with M as minutes`))).toHaveLength(1);
});
