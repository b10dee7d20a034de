/**
 * Counts the functions that a single node calls for one QoS 1 message from one persistent session to another. Unlike a
 * time, the count hardly depends on the machine, so it shows when a change makes every message do more work.
 *
 *   npm run bench path -- [--list] [--no-timers] [--old BUILT_CHECKOUT]
 *
 * The node's timers, such as the one that commits acknowledgements, add more calls on a slower machine. `--no-timers`
 * suspends them, which makes the count repeatable.
 */
import { once } from "node:events";
import { readFileSync } from "node:fs";
import type { Profiler } from "node:inspector";
import { fileURLToPath } from "node:url";
import { WebSocket } from "ws";
import { PUBLISH, pubackPacket, publishPacket, readPublish } from "../lib/mqtt-packets.ts";
import { connectMqtt, type MqttOptions } from "../lib/mqtt-socket.ts";
import { Options } from "../lib/options.ts";
import { type Address, startServer } from "../lib/server.ts";
import { groupBy, removeDirectory, runMain, temporaryDirectory } from "../lib/support.ts";
import { formatNumber } from "../lib/table.ts";

const WARM_UP_MESSAGES = 100;
const MESSAGES = 2_000;
/** A function is on the path if at least every second message calls it. Timers call the others. */
const ON_PATH_CALLS = 0.5;
const TOPIC = "a/b";
/** A module for the node to load first. Its timers do nothing once `areTimersSuspended` is set. */
const TIMER_SWITCH = `
  for (const name of ["setTimeout", "setInterval"]) {
    const set = globalThis[name];
    globalThis[name] = (task, ...rest) => set((...given) => globalThis.areTimersSuspended || task(...given), ...rest);
  }`;

interface Counted {
  readonly near: string;
  readonly name: string;
  /** The calls for each message. */
  readonly calls: number;
}

/** Connects to a node's inspector, and returns a function that calls one of its methods. */
async function inspectorAt(url: string): Promise<(method: string, params?: object) => Promise<unknown>> {
  const socket = new WebSocket(url);
  await once(socket, "open");
  socket.on("error", () => undefined);
  return async (method, params) => {
    socket.send(JSON.stringify({ id: 1, method, params }));
    for (;;) {
      const [data] = await once(socket, "message");
      const { id, result } = JSON.parse(String(data));
      if (id === 1) return result;
    }
  };
}

/** Connects the two clients, and returns a function that sends messages, each after the one before has arrived. */
async function connectPair(address: Address): Promise<(messages: number) => Promise<void>> {
  let onArrival = (): void => undefined;
  const onPacket: MqttOptions["onPacket"] = (firstByte, body, answers) => {
    if (firstByte >> 4 === PUBLISH) answers.push(pubackPacket(readPublish(firstByte, body).packetId));
    onArrival();
  };
  const connect = (clientId: string) =>
    connectMqtt({ ...address, clientId, isClean: false, onPacket, onClose: () => undefined });
  const publisher = await connect("from");
  await (await connect("to")).subscribe(TOPIC, 1);
  const packet = publishPacket(TOPIC, Buffer.alloc(64, "x"), 1);
  return async (messages) => {
    for (let sent = 0; sent < messages; sent += 1) {
      await new Promise<void>((resolve) => {
        // Wait for both the publisher's PUBACK and the subscriber's PUBLISH.
        let awaited = 2;
        onArrival = () => {
          awaited -= 1;
          if (awaited === 0) resolve();
        };
        publisher.socket.write(packet);
      });
    }
  };
}

/** Lists the functions of one bundle. It has no file names, so each function is listed under the class before it. */
function functionsOf({ url, functions }: Profiler.ScriptCoverage): Counted[] {
  const starts = [...readFileSync(fileURLToPath(url), "utf8").matchAll(/(?:(\w+)=class|class (\w+))[ {]/g)];
  const classAt = (offset: number): string => {
    const [, assigned, declared] = starts.findLast(({ index }) => index <= offset) ?? [];
    return assigned ?? declared ?? "no class";
  };
  return functions.map(({ functionName, ranges: [whole] }) => ({
    near: classAt(whole?.startOffset ?? 0),
    name: functionName || "(anonymous)",
    calls: (whole?.count ?? 0) / MESSAGES,
  }));
}

async function count(program: string | undefined, hasTimers: boolean): Promise<Counted[]> {
  const dataDir = temporaryDirectory("path");
  // A node may start itself again with other options, so the last address is the right one.
  let url = "";
  const onLine = (line: string): void => {
    url = /ws:\/\/\S+/.exec(line)?.[0] ?? url;
  };
  const nodeArgs = ["--inspect=127.0.0.1:0"];
  if (!hasTimers) nodeArgs.push(`--import=data:text/javascript,${encodeURIComponent(TIMER_SWITCH)}`);
  const server = await startServer({ dataDir, program, nodeArgs, onLine });
  try {
    const [call, send] = [await inspectorAt(url), await connectPair(server.mqtt)];
    await call("Profiler.enable");
    await call("Profiler.startPreciseCoverage", { callCount: true });
    if (!hasTimers) await call("Runtime.evaluate", { expression: "globalThis.areTimersSuspended = true" });
    await send(WARM_UP_MESSAGES);
    await call("Profiler.takePreciseCoverage");
    await send(MESSAGES);
    const { result } = (await call("Profiler.takePreciseCoverage")) as Profiler.TakePreciseCoverageReturnType;
    return result.filter((script) => script.url.startsWith("file:")).flatMap(functionsOf);
  } finally {
    await server.child.stop("SIGKILL");
    removeDirectory(dataDir);
  }
}

function totalOf(counted: readonly Counted[]): number {
  return counted.reduce((sum, { calls }) => sum + calls, 0);
}

function printList(counted: readonly Counted[]): void {
  const classes = [...groupBy(counted, ({ near }) => near)].sort(([, a], [, b]) => totalOf(b) - totalOf(a));
  for (const [near, functions] of classes) {
    const onPath = functions.filter(({ calls }) => calls >= ON_PATH_CALLS);
    const names = onPath.map(({ name, calls }) =>
      Math.round(calls) > 1 ? `${name} x${Math.round(calls)}` : name,
    );
    if (totalOf(functions) >= ON_PATH_CALLS)
      console.log(`${totalOf(functions).toFixed(1)} ${near}: ${names.join(", ")}`);
  }
}

runMain(async () => {
  const given = new Options(["old"], ["list", "no-timers"]);
  const old = given.oldProgram();
  for (const program of old === undefined ? [undefined] : [old, undefined]) {
    const counted = await count(program, !given.has("no-timers"));
    if (given.has("list")) printList(counted);
    const functions = counted.filter(({ calls }) => calls >= ON_PATH_CALLS).length;
    console.log(
      `${program ?? "this build"}: ${formatNumber(Math.round(totalOf(counted)))} calls of ${functions} functions for each message`,
    );
  }
  return 0;
});
