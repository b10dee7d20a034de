/** The three versions of the live app, each with its servers, as processes that can be measured together. */
import { Child } from "../lib/children.js";
import { builtFile, findProgram } from "../lib/paths.js";
import { type Address, startServer } from "../lib/server.js";
import { accepts, freePort, removeDirectory, temporaryDirectory, waitUntil } from "../lib/support.js";

/** One core for all that serves, the other for the load. */
export const SERVER_CPU = 0;

export interface RunningApp {
  readonly app: Address;
  /** Where browsers listen. */
  readonly events: Address & { readonly path: string };
  /** The app and whatever it needs. */
  readonly processes: readonly Child[];
  stop(): Promise<void>;
}

export interface LiveApp {
  readonly name: string;
  /** Why it cannot be measured here; `null` when it can. */
  readonly missing: string | null;
  start(): Promise<RunningApp>;
}

interface ReadyLine {
  readonly app: string;
  readonly events: string;
  readonly path: string;
}

const addressOf = (text: string): Address => {
  const [host = "", port] = text.split(":");
  return { host, port: Number(port) };
};

async function startApp(
  file: string,
  env: Readonly<Record<string, string>>,
  behind: readonly Child[],
): Promise<RunningApp> {
  const child = await Child.start(process.execPath, [builtFile("load", "demo", file)], {
    cpu: SERVER_CPU,
    env,
  });
  const ready = await child.waitForLine(
    (line) => (line.startsWith('{"msg":"ready"') ? (JSON.parse(line) as ReadyLine) : undefined),
    20_000,
    "its ready line",
  );
  const processes = [child, ...behind];
  return {
    app: addressOf(ready.app),
    events: { ...addressOf(ready.events), path: ready.path },
    processes,
    stop: async () => {
      for (const one of processes) await one.stop("SIGKILL");
    },
  };
}

async function startWithRedis(program: string): Promise<RunningApp> {
  const port = await freePort();
  const settings = ["--port", String(port), "--bind", "127.0.0.1", "--save", "", "--appendonly", "no"];
  const redis = await Child.start(program, settings, { cpu: SERVER_CPU });
  if (!(await waitUntil(() => accepts(port), 10_000))) throw new Error(`redis: ${redis.tail}`);
  return startApp("with-redis.js", { REDIS_URL: `redis://127.0.0.1:${port}` }, [redis]);
}

async function startWithJangada(): Promise<RunningApp> {
  const dataDir = temporaryDirectory("demo");
  const { child, http, mqtt } = await startServer({ dataDir, cpu: SERVER_CPU });
  const urls = {
    JANGADA_URL: `http://${http.host}:${http.port}`,
    MQTT_URL: `mqtt://${mqtt.host}:${mqtt.port}`,
  };
  const running = await startApp("with-jangada.js", urls, [child]);
  const stop = async (): Promise<void> => {
    await running.stop();
    removeDirectory(dataDir);
  };
  return { ...running, stop };
}

const redisServer = findProgram("redis-server");

export const LIVE_APPS: readonly LiveApp[] = [
  { name: "Node alone", missing: null, start: () => startApp("monolith.js", {}, []) },
  {
    name: "Node with Redis",
    missing: redisServer === null ? "redis-server is not installed" : null,
    start: () => startWithRedis(redisServer ?? "redis-server"),
  },
  { name: "Node with Jangada", missing: null, start: startWithJangada },
];
