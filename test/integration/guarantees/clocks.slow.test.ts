/** Tests a real node whose wall clock is wrong at startup, or is changed while it runs. */
import { join } from "node:path";
import { connect, connectAsync } from "mqtt";
import { afterEach, beforeEach, expect, it } from "vitest";
import { askOnce, type Request } from "../../../load/lib/http-client.ts";
import { type Server, startServer } from "../../../load/lib/server.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { WallClocks } from "../../../load/lib/wall-clocks.ts";
import { EMPTY_DISK_FLAG } from "../../support/empty-disk.ts";

const [MINUTE, HOUR, DAY] = [60_000, 3_600_000, 86_400_000];
const [WEEK, YEAR] = [7 * DAY, 365 * DAY];

let directory: string;
let clocks: WallClocks;
let node: Server | undefined;

beforeEach(() => {
  directory = temporaryDirectory("clocks");
  clocks = new WallClocks(directory);
});

afterEach(async () => {
  await node?.child.stop("SIGKILL");
  node = undefined;
  removeDirectory(directory);
});

async function boot(wrongMs: number): Promise<void> {
  await node?.child.stop("SIGTERM");
  clocks.set(wrongMs);
  node = await startServer({
    dataDir: join(directory, "data"),
    nodeArgs: [...clocks.nodeArgs, EMPTY_DISK_FLAG],
  });
}

async function ask(method: Request[0], path: string, body?: string | object) {
  const headers = typeof body === "object" ? { "content-type": "application/json" } : {};
  const text = typeof body === "object" ? JSON.stringify(body) : body;
  const answer = await askOnce(node!.http, method, path, text, headers);
  expect(answer.status, `${path}: ${answer.body}`).toBeLessThan(300);
  return answer.body === "" ? null : JSON.parse(answer.body);
}

const publish = (topic: string, payload: string, query = "") =>
  ask("POST", `/topics/${topic}/messages?${query}`, payload);

async function payloads(topic: string, query = ""): Promise<string[]> {
  const { messages } = await ask("GET", `/topics/${topic}/messages?${query}`);
  return messages.map(({ payload }: { payload: string }) => payload);
}

/** Returns the difference between a date and the real time, in whole minutes. */
const minutesTo = (dateMs: number): number => Math.round((dateMs - Date.now()) / MINUTE) + 0;

async function setClock(wrongMs: number): Promise<void> {
  clocks.set(wrongMs);
  await expect.poll(async () => minutesTo((await publish("probe", "x")).timestamp)).toBe(wrongMs / MINUTE);
}

async function dueOf(topic: string): Promise<number | undefined> {
  return (await ask("GET", "/delayed")).delayed.find((it: { topic: string }) => it.topic === topic)?.due;
}

async function leaveSession(seconds: number): Promise<void> {
  const client = await connectAsync(`mqtt://127.0.0.1:${node!.mqtt.port}`, {
    clientId: "door",
    protocolVersion: 5,
    properties: { sessionExpiryInterval: seconds },
  });
  await client.subscribeAsync("heat", { qos: 1 });
  await client.endAsync();
  await expect.poll(async () => (await ask("GET", "/sessions/door")).connected).toBe(false);
}

it("after one start with a clock a year ahead, the history is intact and the dates are correct", async () => {
  await boot(0);
  await ask("PUT", "/retention?filter=heat", { age: "30d" });
  for (let reading = 0; reading < 20; reading += 1) await publish("heat", String(reading));
  await publish("noon", "x", "key=k&cron=0+12+*+*+*");
  await boot(YEAR);
  expect(minutesTo((await publish("heat", "wrong")).timestamp)).toBe(YEAR / MINUTE);
  await expect.poll(() => payloads("noon").catch(() => [])).toEqual(["x"]);
  await boot(0);

  expect(minutesTo((await publish("heat", "right")).timestamp)).toBe(0);
  const { messages } = await ask("GET", "/topics/heat/messages?since=1h&before=now");
  expect(messages).toHaveLength(22);
  for (const { timestamp } of messages) expect(Math.abs(minutesTo(timestamp))).toBeLessThan(3);
  expect(await payloads("heat", `since=${Date.now() + HOUR}`)).toEqual([]);
  const tomorrowMs = Date.now() + DAY;
  expect((await publish("alarm", "x", `at=${tomorrowMs}`)).due).toBe(tomorrowMs);
  await publish("probe", "x");
  expect(await dueOf("alarm")).toBe(tomorrowMs);
  const noonMs = Math.ceil((Date.now() - 12 * HOUR) / DAY) * DAY + 12 * HOUR;
  await expect.poll(() => dueOf("noon")).toBe(noonMs);
  expect((await ask("GET", "/overview")).problems).toEqual([]);
});

it("when the clock jumps a week forward, dates jump too, but durations stay the same across a restart", async () => {
  await boot(-WEEK);
  await publish("heat", "last week");
  await publish("monday", "x", `at=${Date.now() - DAY}`);
  await boot(-WEEK);
  await publish("running", "x", "delay=1h");
  await setClock(0);
  await expect.poll(() => payloads("monday").catch(() => [])).toEqual(["x"]);

  await publish("heat", "fresh");
  await publish("later", "x", "delay=1h");
  await publish("lock", "mine", "retain=true&expires=3600");
  await leaveSession(7_200);
  await boot(0);
  expect(await payloads("heat", "since=1h")).toEqual(["fresh"]);
  expect((await ask("GET", "/topics/lock/retained")).payload).toBe("mine");
  const ends = [await dueOf("running"), await dueOf("later"), (await ask("GET", "/sessions/door")).endsAt];
  for (const [at, minutes] of [60, 60, 120].entries()) {
    expect(minutesTo(ends[at])).toBeLessThanOrEqual(minutes);
    expect(minutesTo(ends[at])).toBeGreaterThan(minutes - 3);
  }
});

it("when a node boots with a stale clock that is then corrected, the downtime counts towards expiries", async () => {
  await boot(-8 * HOUR);
  await leaveSession(86_400);
  await ask("PUT", "/consumers/jobs", { filters: ["heat"] });
  await publish("heat", "old command", "expires=120");
  await publish("lock", "mine", "retain=true&expires=120");
  await publish("later", "x", "delay=12h");
  const request = askOnce(node!.http, "POST", "/topics/heat/requests?timeout=120", "old request").catch(
    () => null,
  );
  await expect.poll(() => payloads("heat")).toEqual(["old command", "old request"]);
  await boot(-8 * HOUR);
  await request;
  await publish("heat", "new command", "expires=120");
  await publish("soon", "x", "delay=1h");
  await setClock(0);

  expect(await payloads("heat")).toEqual(["new command"]);
  expect((await askOnce(node!.http, "GET", "/topics/lock/retained")).status).toBe(404);
  expect((await ask("POST", "/consumers/jobs/pull", {})).messages).toMatchObject([
    { payload: "new command" },
  ]);
  const ends = [await dueOf("later"), await dueOf("soon"), (await ask("GET", "/sessions/door")).endsAt];
  expect(ends.map((ms) => Math.round(minutesTo(ms) / 60))).toEqual([4, 1, 16]);
  const device = connect(`mqtt://127.0.0.1:${node!.mqtt.port}`, {
    clientId: "door",
    protocolVersion: 5,
    clean: false,
  });
  const received: string[] = [];
  device.on("message", (_topic, payload) => received.push(String(payload)));
  try {
    await expect.poll(() => received).toEqual(["new command"]);
  } finally {
    await device.endAsync(true);
  }
});

it("a job scheduled for 03:00 does not run twice when the node reboots with its clock at 02:17, later set to 03:10", async () => {
  const threeMs = Math.ceil(Date.now() / DAY) * DAY + 3 * HOUR;
  const clockAt = (minutes: number): number => (minutesTo(threeMs) + minutes) * MINUTE;
  await boot(clockAt(-5));
  await publish("job", "x", "key=k&cron=0+3+*+*+*");
  await setClock(clockAt(5));
  await expect.poll(() => dueOf("job")).toBe(threeMs + DAY);
  await boot(clockAt(-43));
  await setClock(clockAt(-43));
  expect(await dueOf("job")).toBe(threeMs + DAY);
  expect((await publish("job", "x", "key=k&cron=0+3+*+*+*")).due).toBe(threeMs + DAY);
  await setClock(clockAt(10));
  // Add a later schedule as a marker. If the 03:00 job ran again, its message would come before the marker's.
  await publish("job", "later", "key=later&every=1h&delay=0");
  await expect.poll(() => payloads("job")).toEqual(["x", "later"]);
});

it.each([
  ["while the node runs", setClock],
  ["during a restart", boot],
])(
  "frequent schedules keep running when a clock that was two hours ahead is corrected %s",
  async (_, correct) => {
    const countOf = async (topic: string): Promise<number> => (await payloads(topic).catch(() => [])).length;
    const expectRuns = async (topic: string): Promise<void> => {
      const before = await countOf(topic);
      await expect.poll(() => countOf(topic)).toBeGreaterThanOrEqual(before + 2);
    };
    await boot(2 * HOUR);
    await publish("cron", "x", "key=k&cron=*/2+*+*+*+*+*");
    await publish("interval", "x", `key=k&every=2s&at=${Date.now() + 2 * HOUR}`);
    await Promise.all(["cron", "interval"].map(expectRuns));
    await correct(0);
    await Promise.all(["cron", "interval"].map(expectRuns));
  },
);

it("a delayed message keeps its delay when a clock that was a month behind is corrected while the node is stopped", async () => {
  await boot(0);
  await publish("later", "x", "delay=1h");
  await boot(-30 * DAY);
  await boot(0);
  expect(minutesTo((await publish("heat", "x")).timestamp)).toBe(0);
  expect(minutesTo((await dueOf("later")) ?? 0)).toBeGreaterThan(57);
});

it("timestamps stay correct when the node boots with a clock in 1970", async () => {
  await boot(0);
  await publish("heat", "x");
  await boot(1_000_000 - Date.now());
  expect(Math.abs(minutesTo((await publish("heat", "x")).timestamp))).toBeLessThan(3);
});

it("when the internal log time differs from the wall clock, every response shows wall-clock time", async () => {
  await boot(YEAR);
  await boot(0);
  const answers = [await publish("heat", "21", "retain=true&expires=3600")];
  await leaveSession(60);
  await ask("PUT", "/consumers/jobs", { filters: ["job"], maxAttempts: 1 });
  await publish("job", "x");
  const pulled = await ask("POST", "/consumers/jobs/pull", {});
  const [{ receipt, id }] = pulled.messages;
  await ask("POST", "/consumers/jobs/ack", { dead: [receipt] });
  await expect.poll(() => payloads("%24dead%2Fjobs").catch(() => [])).toEqual(["x"]);
  const writes = [
    { topic: "heat", payload: "22" },
    { topic: "later", payload: "x", key: "k", delay: "1h" },
  ];
  answers.push(pulled, await publish("tick", "x", "key=k&every=1h"));
  answers.push(await ask("POST", "/transactions", { publish: writes }));
  const { paths } = await ask("GET", "/openapi.json");
  const names: Record<string, string> = { topic: "heat", name: "jobs", id, clientId: "door" };
  for (const path of Object.keys(paths).filter((it) => paths[it].get && !/stream|backup|mqtt/.test(it))) {
    const filled = path.replace(
      /\{(\w+)\}/g,
      (_, name) => names[path.includes("ses") ? "clientId" : name] ?? "door",
    );
    for (const query of ["", "?topic=heat"])
      answers.push({ path, text: (await askOnce(node!.http, "GET", filled + query)).body });
  }
  const isNear = (answer: unknown, ms: number): boolean =>
    (JSON.stringify(answer).match(/\b\d{13}\b/g) ?? []).some((it) => Math.abs(Number(it) - ms) < DAY);
  expect(answers.filter((answer) => isNear(answer, Date.now())).length).toBeGreaterThan(25);
  const stale = answers.filter((answer) => isNear(answer, Date.now() + YEAR));
  expect(stale).toEqual([]);
});
