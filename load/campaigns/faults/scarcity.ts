/** Scenarios with scarce resources: too few file descriptors for the connections, and too little memory for a flood. */

import { connect, type Socket } from "node:net";
import { askOnce, HttpConnection, topicPath } from "../../lib/http-client.ts";
import { openSse, type SseStream } from "../../lib/sse-stream.ts";
import { delay, temporaryDirectory, waitUntil } from "../../lib/support.ts";
import { LoopbackTestbed, type Place } from "../../lib/testbed.ts";
import { pick } from "../harness/campaign.ts";
import { hasMemoryGroups, MemoryGroups } from "../harness/memory-groups.ts";
import { type Conditions, type Course, runCourse, type ScenarioReport } from "../harness/scenario.ts";
import { openClient, type StrictClient } from "../harness/strict-client.ts";
import { afterShell, startScript, ToolTestbed, withVariables } from "./tool-testbed.ts";

const FILES_MAX = 200;
const CONNECTIONS = 400;
const MEMORY_MIB = 320;
const HEAP_MIB = 96;
const FLOOD_TOPIC = "flood/a";
const FLOOD_BYTES = 512 * 1024;
const FLOODERS = 24;
const STALLED = 20;
const SMALL_FILES = ["--log-segment-bytes", "17MiB", "--message-segment-bytes", "17MiB"];
/** The retention limit. It exceeds any flood here, because every acknowledged message is checked at the end. */
const KEPT = "16GiB";
const FLAGS = [...SMALL_FILES, "--snapshot-log-bytes", "34MiB", "--retention-bytes", KEPT];

export const fewFiles = (directory: string): ToolTestbed =>
  new ToolTestbed(directory, async () => ({
    launcher: afterShell(`ulimit -n ${FILES_MAX}`),
    flags: SMALL_FILES,
  }));

const OPEN_ALL = `
const fs = require("node:fs"); let code = "none";
try { for (let at = 0; at < ${FILES_MAX}; at++) fs.openSync("/dev/null"); } catch (error) { code = error.code; }
console.log(code);
`;

export async function proveFewFiles(): Promise<readonly string[]> {
  const child = await startScript(afterShell(`ulimit -n ${FILES_MAX}`), OPEN_ALL);
  await child.exited;
  return child.tail === "EMFILE" ? [] : [`opening ${FILES_MAX} files gives ${child.tail}, not EMFILE`];
}

/** Clients use up a node's file descriptors. The node must keep serving the open connections, and accept new connections afterwards. */
export function runFewFiles(conditions: Conditions): Promise<ScenarioReport> {
  return runCourse(conditions, async (course) => {
    const { trial, cluster } = course;
    const victim = pick(cluster.nodes, conditions.random);
    const sockets: Socket[] = [];
    for (let at = 0; at < CONNECTIONS; at++) {
      const socket = connect(at % 2 === 0 ? victim.http : victim.mqtt);
      socket.on("error", () => undefined);
      sockets.push(socket);
    }
    await delay(conditions.holdMs);
    const refused = sockets.filter(({ closed }) => closed).length;
    for (const socket of sockets) socket.destroy();
    if (refused === 0)
      trial.report("wrong_answer", `node ${victim.id} took all of ${CONNECTIONS} connections`);
    if (!victim.running) trial.report("wrong_answer", `node ${victim.id} ended: ${victim.child.tail}`);
    course.figures["connectionsRefused"] = (course.figures["connectionsRefused"] ?? 0) + refused;
    await trial.waitForAcknowledged();
    return `${CONNECTIONS} connections to node ${victim.id}, ${refused} of them closed by it`;
  });
}

/** Runs every node in its own memory cgroup, or with a small heap where cgroups are not available. */
export class LittleMemoryTestbed extends LoopbackTestbed {
  readonly groups = new MemoryGroups();

  override async place(id: number): Promise<Place> {
    const launcher = hasMemoryGroups()
      ? this.groups.add(MEMORY_MIB)
      : withVariables({ NODE_OPTIONS: `--max-old-space-size=${HEAP_MIB}` });
    return { ...(await super.place(id)), launcher };
  }

  override close(): Promise<void> {
    return this.groups.close();
  }
}

/** A script that keeps allocating, both on and off the heap. */
const EAT = `
const eaten = [];
setInterval(() => eaten.push(Buffer.alloc(16 * 1024 * 1024, 1), Array.from({ length: 1_000_000 }, (_, i) => i + 0.5)), 5);
`;

export async function proveLittleMemory(): Promise<readonly string[]> {
  const testbed = new LittleMemoryTestbed(temporaryDirectory("proof"));
  try {
    const { launcher } = await testbed.place(1);
    const child = await startScript(launcher, EAT);
    const ended = await waitUntil(() => child.ended, 20_000);
    if (!ended) await child.stop("SIGKILL");
    return ended ? [] : [`a program that eats memory lives on under the limit`];
  } finally {
    await testbed.close();
  }
}

/** Publishes large messages, each as soon as the previous one has a response. */
async function flood({ cluster }: Course, name: string, at: number, goOn: () => boolean): Promise<number> {
  const body = JSON.stringify({ name, pad: "x".repeat(FLOOD_BYTES) });
  let done = 0;
  while (goOn()) {
    const node = cluster.running[at % cluster.running.length];
    if (node === undefined) return done;
    using connection = new HttpConnection(node.http);
    try {
      while (goOn()) {
        const { status } = await connection.ask("POST", `${topicPath(FLOOD_TOPIC)}/messages`, body, {
          "content-type": "application/json",
        });
        if (status < 300) done += 1;
        else await delay(20);
      }
    } catch {
      await delay(50);
    }
  }
  return done;
}

/** Opens subscribers that never read, half SSE and half MQTT, on all nodes. Resolves with a function that closes them. */
async function stalled({ cluster }: Course, round: number): Promise<() => void> {
  const streams: SseStream[] = [];
  const clients: StrictClient[] = [];
  for (let at = 0; at < STALLED; at++) {
    const node = cluster.nodes[at % cluster.nodes.length];
    if (node === undefined) break;
    const handlers = { onEvent: () => undefined, onClose: () => undefined };
    if (at % 2 === 0) {
      const stream = await openSse(node.http, `${topicPath(FLOOD_TOPIC)}/stream`, null, handlers);
      stream.pause();
      streams.push(stream);
    } else {
      const client = await openClient(node.mqtt, { clientId: `stalled-${round}-${at}` });
      await client.subscribe([FLOOD_TOPIC], 1);
      client.stall(true);
      clients.push(client);
    }
  }
  return () => {
    for (const stream of streams) stream.close();
    for (const client of clients) client.breakOff();
  };
}

/** Floods nodes that have little memory, while subscribers do not read. No node may die. */
export function runLittleMemory(
  conditions: Conditions,
  testbed: LittleMemoryTestbed,
): Promise<ScenarioReport> {
  return runCourse(
    conditions,
    async (course, round) => {
      const { trial, cluster, figures } = course;
      // Creates the topic before the first subscription.
      await askOnce((await cluster.leader()).http, "POST", `${topicPath(FLOOD_TOPIC)}/messages`, "first");
      const release = await stalled(course, round);
      let goesOn = true;
      const floods = Array.from({ length: FLOODERS }, (_, at) => flood(course, `f${at}`, at, () => goesOn));
      const endMs = performance.now() + conditions.holdMs * 2;
      let most = 0;
      while (performance.now() < endMs) {
        most = Math.max(most, testbed.groups.usedMib);
        await delay(100);
      }
      goesOn = false;
      const published = (await Promise.all(floods)).reduce((sum, count) => sum + count, 0);
      release();
      for (const node of cluster.nodes) {
        if (node.running) continue;
        trial.report("wrong_answer", `node ${node.id} died within ${MEMORY_MIB} MiB: ${node.child.tail}`);
        await node.start();
      }
      figures["limitMiB"] = hasMemoryGroups() ? MEMORY_MIB : HEAP_MIB;
      if (!hasMemoryGroups() && round === 1)
        course.notes.push(`no memory groups (v1, root) here: only the heap is limited, to ${HEAP_MIB} MiB`);
      figures["mostMiB"] = Math.max(figures["mostMiB"] ?? 0, most);
      figures["floodMiB"] = (figures["floodMiB"] ?? 0) + (published * FLOOD_BYTES) / 1024 / 1024;
      await trial.waitForAcknowledged();
      return `${published} publishes of 512 KiB, ${STALLED} subscribers that do not read, ${most.toFixed(0)} of ${figures["limitMiB"]} MiB`;
    },
    { flags: FLAGS },
  );
}
