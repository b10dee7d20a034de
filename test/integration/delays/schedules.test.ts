/** Tests schedules over HTTP and MQTT, on a real node. */
import { afterAll, expect, it, onTestFinished, vi } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode } from "../../support/test-node.ts";
import { jangada } from "../cli/in-process.ts";
import { clientAt, streamAt } from "../edges/stage.ts";
import { ask } from "../http/access/closed-host.ts";

const HOUR_MS = 3_600_000;
const node = await startTestNode();
afterAll(() => node.close());

const post = (query: string, body = "x", headers = {}) =>
  ask(node.url, `POST /topic/messages?${query}`, headers, body);
const waiting = async (topic: string) => (await ask(node.url, `GET /delayed?topic=${topic}`)).json.delayed;
const cancel = async (topic: string) => (await ask(node.url, `DELETE /delayed?topic=${topic}&key=k`)).outcome;

it("a schedule repeats at fixed times until it is cancelled", async () => {
  const streams = [await streamAt(node, "topic=every"), await streamAt(node, "topic=cron")];
  const { json } = await post("topic=every&every=1&delay=0&key=k");
  await post("topic=cron&cron=*+*+*+*+*+*&key=k");
  await Promise.all(streams.map((stream) => stream.count(2)));
  expect(json).toEqual({ topic: "every", key: "k", due: expect.any(Number), every: "1s" });
  expect(((await waiting("every"))[0].due - json.due) % 1_000).toBe(0);
  expect([await cancel("every"), await cancel("cron"), await waiting("%23")]).toEqual([204, 204, []]);
});

it("a schedule's due time is its first occurrence at or after its start", async () => {
  const at = `${new Date().getUTCFullYear() + 2}-07-01T01:00:00Z`;
  const schedule = {
    topic: "night",
    key: "k",
    due: Date.parse(at),
    cron: "0 3 * * *",
    zone: "Europe/Berlin",
  };
  expect((await post(`topic=night&key=k&cron=+0++3%09*+*+*&zone=Europe/Berlin&at=${at}`)).json).toEqual(
    schedule,
  );
  expect(await waiting("night")).toMatchObject([schedule]);
  expect((await post("topic=grid&key=k&every=1h&at=1970-01-01T00:00:00Z")).json.due % 3_600_000).toBe(0);
});

it("registering the same schedule again, through any route, leaves one schedule with an unchanged due time", async () => {
  const answers = await Promise.all(Array.from({ length: 10 }, () => post("topic=same&every=60m&key=k")));
  const publish = [{ topic: "same", payload: "newer", every: "1h", key: "k" }];
  expect((await ask(node.url, "POST /transactions", {}, { publish })).status).toBe(201);
  const listed = await waiting("same");
  for (const { json } of answers) expect(listed).toMatchObject([{ due: json.due, every: "1h", bytes: 5 }]);
});

it("repeating a schedule request with the same idempotency key does not restore a cancelled schedule", async () => {
  const send = (cron: string) => post(`topic=once&cron=${cron}&key=k`, "x", { "idempotency-key": "i" });
  const { json } = await send("@daily");
  await cancel("once");
  expect([(await send("@daily")).json, (await send("@hourly")).outcome]).toEqual([
    json,
    "idempotency_conflict",
  ]);
  expect(await waiting("once")).toEqual([]);
});

it.each([
  ["every=1h", "needs a name in ?key="],
  ["key=k&every=1ms", "at least 1s"],
  ["key=k&every=often", "?every= is"],
  ["key=k&every=1d&zone=Europe/Berlin", "use ?cron="],
  ["key=k&every=1d&cron=@daily", "not both"],
  ["key=k&cron=", "cron is minute"],
  ["key=k&cron=0+0+30+2+*", "never occurs"],
  ["key=k&cron=@daily&zone=Mars/Olympus", "does not know the zone"],
  ["key=k&cron=@daily&at=999999999999999", "at most 3660 days"],
])("the invalid schedule %s gets a 400 that names the cause", async (query, cause) => {
  const { status, json } = await post(`topic=bad&${query}`);
  expect([status, json.detail, await waiting("bad")]).toEqual([400, expect.stringContaining(cause), []]);
});

it("a time zone is ignored on a publish that has no schedule", async () => {
  expect((await post("topic=plain&zone=kitchen")).json).toMatchObject({ offset: 0 });
});

it("over MQTT, user properties create a schedule, and a plain delay with the same key replaces it", async () => {
  const client = await clientAt(node, { protocolVersion: 5 });
  const send = (rule: Record<string, string | string[]>) =>
    client.publishAsync("$delayed/1h/pump", "x", {
      qos: 1,
      properties: { userProperties: { "jangada-key": "k", ...rule } },
    });
  await send({ "jangada-cron": "@daily", "jangada-zone": "Asia/Tokyo" });
  for (const bad of [
    { "jangada-every": "1ms" },
    { "jangada-every": ["1h", "2h"] },
    { "jangada-cron": "daily" },
  ])
    await expect(send(bad)).rejects.toMatchObject({ code: 0x83 });
  expect(await waiting("pump")).toMatchObject([{ cron: "@daily", zone: "Asia/Tokyo" }]);
  await send({});
  expect((await waiting("pump"))[0]).not.toHaveProperty("cron");
});

it("a weekday number in a Quartz-style cron expression is read as in standard cron, with a warning", async () => {
  const answer = await fetch(`${node.url}/topic/messages?topic=quartz&key=k&cron=0+0+9+?+*+2`, {
    method: "POST",
  });
  expect(answer.headers.get("jangada-warning")).toMatch(/read as TUE.*Quartz.*MON/);
  expect(new Date((await waiting("quartz"))[0].due).getUTCDay()).toBe(2);
  expect((await post("topic=quartz&key=k&cron=0+0+9+?+*+2+*")).json.detail).toContain("no year");
});

it("the client and the CLI print the warning about a Quartz-style weekday", async () => {
  const warn = vi.spyOn(console, "warn").mockReturnValue();
  onTestFinished(() => warn.mockRestore());
  await new Jangada(node.url).publish("quartz", "x", { cron: "0 0 9 ? * 3", key: "k" });
  expect(String(warn.mock.calls)).toMatch(/WED.*Quartz/);
  const { notes } = await jangada(`pub quartz x --cron '0 0 9 ? * 4' --key k --url ${node.url}`, {});
  expect(notes).toMatch(/THU.*Quartz/);
});

it("after downtime, missed schedules are published in the order of their last missed occurrences", async () => {
  const first = await autoClose(startTestNode());
  const send = async (query: string, body: string): Promise<number> =>
    (await ask(first.url, `POST /topic/messages?topic=valve&key=${body}&${query}`, {}, body)).json.due;
  const startMs = Date.now();
  // The node will be down from between today's "open" and "close" until after tomorrow's "close".
  const openMs = await send(`every=24h&at=${startMs - HOUR_MS}`, "open");
  const closeMs = await send(`every=24h&at=${startMs + HOUR_MS}`, "close");
  const checkMs = await send(`at=${startMs + 24 * HOUR_MS}`, "check");
  await send(`every=24h&at=${startMs + HOUR_MS}&expires=15m`, "stale");
  await first.stop();
  const { now } = Date;
  const clock = vi.spyOn(Date, "now").mockImplementation(() => now() + 26 * HOUR_MS);
  onTestFinished(() => clock.mockRestore());
  const second = await startTestNode({ dataDir: first.dataDir });
  onTestFinished(second.stop);
  const told = async (): Promise<unknown[]> =>
    (await ask(second.url, "GET /topic/messages?topic=valve")).json.messages?.map(
      ({ payload, userProperties }: Record<string, unknown>) => [payload, userProperties],
    );
  const due = (ms: number): string[][] => [["jangada-due", String(ms)]];
  await expect.poll(told).toEqual([
    ["open", due(openMs)],
    ["check", due(checkMs)],
    ["close", due(closeMs + 24 * HOUR_MS)],
  ]);
});
