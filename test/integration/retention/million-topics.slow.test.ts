/**
 * A node with 256 MiB and default settings takes a million topics that are each used once. As root on Linux, a
 * cgroup enforces the memory. Elsewhere, the node gets only the heap that it would have in that cgroup.
 */
import { type EventEmitter, once } from "node:events";
import type { IClientOptions, MqttClient } from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { hasMemoryGroups, MemoryGroups } from "../../../load/campaigns/harness/memory-groups.ts";
import { metricOf } from "../../../load/lib/http-client.ts";
import { type Server, startServer } from "../../../load/lib/server.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { basicAuth, sendJson, urlOf } from "../../support/http-calls.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";

const TOPICS = 1_000_000;
const WINDOW = 5_000;
const PASSWORD = "correct horse battery";
const SMALL_HEAP = ["--max-old-space-size=146", "--max-semi-space-size=2"];

/** Publishes once to each of the numbered topics, as fast as the node acknowledges. Rejects at the first refusal. */
async function flood(client: MqttClient, from: number, to: number): Promise<void> {
  let next = from;
  const done = new AbortController();
  const lost = once(client as unknown as EventEmitter, "close", done).then(() => {
    throw new Error("disconnected");
  });
  const senders = Array.from({ length: WINDOW }, async () => {
    while (next < to) await client.publishAsync(`jobs/${next++}/progress`, '{"done":100}', { qos: 1 });
  });
  await Promise.race([Promise.all(senders), lost]).finally(() => done.abort());
}

it.each([
  ["without users", false],
  ["with users", true],
])(
  "%s, a million topics that are used once are all accepted, and a thermometer and a meter lose nothing",
  { timeout: 1_200_000 },
  async (_, hasUsers) => {
    const dataDir = temporaryDirectory("million");
    const groups = hasMemoryGroups() ? new MemoryGroups() : null;
    const limit = groups === null ? { nodeArgs: SMALL_HEAP } : { launcher: groups.add(256) };
    const lines: string[] = [];
    const start = (): Promise<Server> => startServer({ dataDir, ...limit, onLine: (it) => lines.push(it) });
    let node = await start();
    let peakMib = 0;
    const watch = setInterval(() => {
      peakMib = Math.max(peakMib, groups?.usedMib ?? 0);
    }, 200);
    onTestFinished(async () => {
      clearInterval(watch);
      await node.child.stop("SIGKILL");
      await groups?.close();
      await removeDirectory(dataDir);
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
    const expectAllReadings = async (): Promise<void> => {
      for (const [topic, sent] of Object.entries(readings)) {
        const { messages } = (await ask(`GET /topic/messages?topic=${topic}`)) as {
          messages: { payload: string }[];
        };
        expect(messages.map(({ payload }) => payload)).toEqual(sent);
      }
    };

    // The meter has only one reading for the first half of the topics.
    const startMs = performance.now();
    const app = await connect("app");
    for (let done = 0; done < TOPICS; done += TOPICS / 20) {
      await read("home/attic/temperature");
      if (done % (TOPICS / 2) === 0) await read("home/gas/meter");
      await flood(app, done, done + TOPICS / 20);
    }
    const seconds = Math.round((performance.now() - startMs) / 1_000);
    await expectAllReadings();
    const { problems } = (await ask("GET /overview")) as { problems: { kind: string; severity: string }[] };
    const http = { ...node.http, login: hasUsers ? { name: "root", password: PASSWORD } : undefined };
    const kept = await metricOf(http, "jangada_topics");
    expect(problems.map(({ kind }) => kind)).toContain("removed_early");
    expect(problems.map(({ kind }) => kind)).not.toContain("memory_full");
    expect(kept + (await metricOf(http, "jangada_topics_evicted_total"))).toBe(TOPICS + 2);
    expect(kept).toBeGreaterThan(15_000);

    await node.child.stop("SIGKILL");
    node = await start();
    await flood(await connect("app"), TOPICS, TOPICS + 100_000);
    await expectAllReadings();
    const figures = { hasUsers, seconds, kept, restartMs: Math.round(node.readyMs), peakMib };
    process.stdout.write(`${JSON.stringify(figures)}\n`);
    expect(lines.filter((line) => line.includes("memory_full"))).toEqual([]);
    expect(groups?.hasKilled ?? false).toBe(false);
  },
);
