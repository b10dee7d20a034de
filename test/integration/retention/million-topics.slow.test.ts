/**
 * A node with 256 MiB and default settings takes a million topics that are each used once, and then 40 days of
 * orders. As root on Linux, a cgroup enforces the memory. Elsewhere, the node gets only the heap that it would have
 * in that cgroup. The days pass with libfaketime.
 */
import { type EventEmitter, once } from "node:events";
import { join } from "node:path";
import type { IClientOptions, MqttClient } from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { withVariables } from "../../../load/campaigns/faults/tool-testbed.ts";
import { hasMemoryGroups, MemoryGroups } from "../../../load/campaigns/harness/memory-groups.ts";
import { metricOf } from "../../../load/lib/http-client.ts";
import { type Server, startServer } from "../../../load/lib/server.ts";
import { ShiftedClock } from "../../../load/lib/shifted-clock.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { tuneStartupOptions } from "../../../src/base/runtime/startup-options.ts";
import { sample } from "../../support/effort.ts";
import { eventually } from "../../support/eventually.ts";
import { basicAuth, sendJson, urlOf } from "../../support/http-calls.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";

const WHOLE = { jobs: 1_000_000, orderDays: 40, meterDay: 30 };
/** The node holds about 40,000 topics, so this much also evicts both jobs and orders. */
const PART = { jobs: 200_000, orderDays: 10, meterDay: 9 };
const ORDERS_PER_DAY = 5_000;
/** An order gets a message on its first day, and on this many further days. */
const UPDATE_DAYS = 3;
const DAY_MS = 86_400_000;
const WINDOW = 5_000;
const PASSWORD = "correct horse battery";
/** What such a node chooses by itself. Here it cannot, because of the tests' own options and libfaketime's open file. */
const STARTUP = tuneStartupOptions(
  { execArgv: [], env: { NODE_OPTIONS: "" } },
  { totalBytes: 256 * 2 ** 20, heapBytes: Number.POSITIVE_INFINITY },
  2,
  Number.parseInt(process.versions.node, 10),
);

/** Publishes once to each of the numbered topics, as fast as the node acknowledges. Rejects at the first refusal. */
async function flood(client: MqttClient, prefix: string, from: number, to: number): Promise<void> {
  let next = from;
  const done = new AbortController();
  const lost = once(client as unknown as EventEmitter, "close", done).then(() => {
    throw new Error("disconnected");
  });
  const senders = Array.from({ length: WINDOW }, async () => {
    while (next < to) await client.publishAsync(`${prefix}/${next++}/status`, '{"done":100}', { qos: 1 });
  });
  await Promise.race([Promise.all(senders), lost]).finally(() => done.abort());
}

it.each([
  ["without users", false, WHOLE],
  ["with users", true, sample(PART, WHOLE)],
])(
  "%s, jobs and orders cause no refusal and no loss to a thermometer or a meter",
  { timeout: 3_600_000 },
  async (_, hasUsers, { jobs, orderDays, meterDay }) => {
    const directory = temporaryDirectory("million");
    const dataDir = join(directory, "data");
    const clock = new ShiftedClock(directory, { isCached: true });
    const groups = hasMemoryGroups() ? new MemoryGroups() : null;
    const inGroup = [...(groups?.add(256) ?? []), ...withVariables(STARTUP.env as Record<string, string>)];
    const nodeArgs = STARTUP.execArgv;
    const lines: string[] = [];
    const start = (launcher: readonly string[] = []): Promise<Server> =>
      startServer({ dataDir, nodeArgs, launcher: [...inGroup, ...launcher], onLine: (it) => lines.push(it) });
    let node = await start();
    let peakMib = 0;
    const watch = setInterval(() => {
      peakMib = Math.max(peakMib, groups?.usedMib ?? 0);
    }, 200);
    onTestFinished(async ({ task }) => {
      clearInterval(watch);
      if (task.result?.state === "fail")
        process.stdout.write(
          `${[...lines.slice(-20), `killed for memory: ${groups?.hasKilled}`].join("\n")}\n`,
        );
      await node.child.stop("SIGKILL");
      await groups?.close();
      await removeDirectory(directory);
    });
    const admin = hasUsers ? basicAuth("root", PASSWORD) : {};
    const ask = async (line: string, body?: unknown) =>
      (await sendJson(urlOf(node), line, body, admin)).json();
    if (hasUsers) {
      for (const name of ["root", "app", "home"])
        await ask("POST /access/users", {
          name,
          password: PASSWORD,
          groups: name === "root" ? ["@admins"] : [],
        });
      await ask("POST /access/grants", { to: "@users", rights: ["read", "write"], filter: "#" });
    }
    const connect = (username: string): Promise<MqttClient> => {
      const login: IClientOptions = hasUsers ? { username, password: PASSWORD } : {};
      return connectMqttJs(node.mqtt.port, login);
    };
    const readings = { "home/attic/temperature": [] as string[], "home/gas/meter": [] as string[] };
    const read = async (topic: keyof typeof readings): Promise<void> => {
      const client = await connect("home");
      const reading = String(readings[topic].length);
      await client.publishAsync(topic, reading, { qos: 1 });
      readings[topic].push(reading);
      await client.endAsync();
    };
    const payloadsOf = async (topic: string): Promise<string[]> => {
      const page = (await ask(`GET /topic/messages?topic=${topic}&limit=1000`)) as {
        messages?: { payload: string }[];
      };
      return page.messages?.map(({ payload }) => payload) ?? [];
    };
    const expectAllReadings = async (): Promise<void> => {
      for (const [topic, sent] of Object.entries(readings)) expect(await payloadsOf(topic)).toEqual(sent);
    };

    // The meter has only one reading until most of the orders have come.
    await read("home/gas/meter");
    const startMs = performance.now();
    const app = await connect("app");
    for (let done = 0; done < jobs; done += jobs / 20) {
      await read("home/attic/temperature");
      await flood(app, "jobs", done, done + jobs / 20);
    }
    const seconds = Math.round((performance.now() - startMs) / 1_000);
    await expectAllReadings();
    const { problems } = (await ask("GET /overview")) as { problems: { kind: string; severity: string }[] };
    const http = { ...node.http, login: hasUsers ? { name: "root", password: PASSWORD } : undefined };
    const kept = await metricOf(http, "jangada_topics");
    expect(problems.map(({ kind }) => kind)).toContain("removed_early");
    expect(problems.map(({ kind }) => kind)).not.toContain("memory_full");
    expect(kept + (await metricOf(http, "jangada_topics_evicted_total"))).toBe(jobs + 2);
    expect(kept).toBeGreaterThan(15_000);

    await node.child.stop("SIGKILL");
    node = await start(clock.launcher);
    const orders = orderDays * ORDERS_PER_DAY;
    for (let day = 0; day < orderDays + UPDATE_DAYS; day += 1) {
      await read("home/attic/temperature");
      if (day === meterDay) await read("home/gas/meter");
      const shop = await connect("app");
      const oldest = Math.max(0, day - UPDATE_DAYS) * ORDERS_PER_DAY;
      await flood(shop, "orders", oldest, Math.min(orders, (day + 1) * ORDERS_PER_DAY));
      await shop.endAsync();
      clock.advance(24);
      // The jump looks like a stall to the node, so it briefly rejects requests.
      await eventually(async () => {
        const { headers } = await fetch(`${urlOf(node)}/healthz`);
        expect(Date.parse(headers.get("date") ?? "") - Date.now()).toBeGreaterThan((day + 0.5) * DAY_MS);
        await (await connect("app")).endAsync();
      }, 200);
    }
    await expectAllReadings();
    const figures = {
      hasUsers,
      seconds,
      allSeconds: Math.round((performance.now() - startMs) / 1_000),
      kept,
      restartMs: Math.round(node.readyMs),
      peakMib,
    };
    process.stdout.write(`${JSON.stringify(figures)}\n`);
    expect(lines.filter((line) => line.includes("memory_full"))).toEqual([]);
    expect(groups?.hasKilled ?? false).toBe(false);
  },
);
