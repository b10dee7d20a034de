/** Starts the servers that a benchmark compares (the contestants). Each has its default configuration, except where noted. */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { Child, type SpawnOptions } from "../lib/children.ts";
import { UndoList } from "../lib/commands.ts";
import { output, residentMib } from "../lib/machine.ts";
import { findProgram, repositoryRoot, sourceFile } from "../lib/paths.ts";
import { type Address, parseAddress, type Server, type ServerOptions, startServer } from "../lib/server.ts";
import { accepts, freePort, removeDirectory, temporaryDirectory, waitUntil } from "../lib/support.ts";
import type { Certificate } from "../lib/tls.ts";
import { copyFullStore, limitFlags, watchLimit } from "./full-store.ts";
import { CENTRIFUGO_SECRET } from "./loaders/fleet/stream-clients.ts";
import { OLD, OURS } from "./report.ts";

export const SERVER_CPU = 0;
export const LOAD_CPU = 1;
export const HOST = "127.0.0.1";
const FLOOR_LOG_BYTES = 16 * 1024 * 1024;
const START_MS = 60_000;

/** The contestants' names on the command line. */
export const KEYS = [
  "jangada",
  "three",
  "floor",
  "fastify",
  "naive",
  "mosquitto",
  "mochi",
  "aedes",
  "centrifugo",
  "nats",
  "redis",
  "influxdb",
] as const;

/** A server or cluster to measure. `Ends` holds the addresses and functions that a workload uses on it. */
export interface Contestant<Ends> {
  readonly key: (typeof KEYS)[number];
  readonly name: string;
  readonly version?: string;
  /** Whether the server syncs a message to disk before it acknowledges it. */
  readonly syncs?: boolean;
  /** The reason why this server cannot be measured on this machine. */
  readonly missing?: string;
  start(group: Group): Promise<Ends>;
}

/** The settings of a run that say which Jangada nodes to start. */
export interface NodeSettings {
  /** The program file of another build, which is measured for comparison. */
  readonly old: string | undefined;
  /** The retention limit to which a single node's store is filled. By default the store is empty. */
  readonly storeMib?: number;
}

export type Broker = Pick<Server, "mqtt">;
export type Node = Pick<Server, "mqtt" | "http">;
export type Build = Pick<ServerOptions, "program">;

/** The processes and directories of one server or cluster during one run. */
export class Group {
  readonly children: Child[] = [];
  /** Load generators that end with the servers. They do not count towards CPU usage or memory. */
  readonly clients: Child[] = [];
  readonly #proofs: (() => Promise<string>)[] = [];
  readonly #base = temporaryDirectory("bench");
  #parent = this.#base;
  #undo: UndoList | undefined;

  /** The commands, such as `umount`, to run once the processes have ended. */
  get undo(): UndoList {
    this.#undo ??= new UndoList();
    return this.#undo;
  }

  /** Puts the data directories under `parent`, which the caller removes. Call it before a server starts. */
  storeIn(parent: string): void {
    this.#parent = parent;
  }

  directory(node: number): string {
    const directory = join(this.#parent, String(node + 1));
    mkdirSync(directory, { recursive: true });
    return directory;
  }

  get pids(): readonly number[] {
    return this.children.map(({ pid }) => pid);
  }

  /** The total resident memory of all processes, in MiB. */
  get memory(): number {
    return this.pids.reduce((sum, pid) => sum + residentMib(pid), 0);
  }

  get tail(): string {
    return this.children.map(({ tail }) => tail).join("\n");
  }

  async spawn(program: string, args: readonly string[], options?: SpawnOptions): Promise<Child> {
    const child = await Child.start(findProgram(program) ?? program, args, options);
    this.children.push(child);
    return child;
  }

  /** Waits until the servers are ready; a check that throws counts as "not yet". */
  async until(isReady: () => Promise<boolean>): Promise<void> {
    const hasEnded = (): boolean => this.children.some(({ ended }) => ended);
    const inTime = await waitUntil(() => hasEnded() || isReady().catch(() => false), START_MS, 100);
    if (!inTime || hasEnded()) throw new Error(`did not start\n${this.tail}`);
  }

  async listen(port: number, ...command: Parameters<Group["spawn"]>): Promise<void> {
    await this.spawn(...command);
    await this.until(() => accepts(port));
  }

  async serve(options: Omit<ServerOptions, "dataDir">, node = 0): Promise<Server> {
    const server = await startServer({ ...options, dataDir: this.directory(node) });
    this.children.push(server.child);
    return server;
  }

  /** Starts a single node. With `storeMib`, its store is already filled to that retention limit. */
  async serveAlone(
    { storeMib }: Pick<NodeSettings, "storeMib">,
    options: Omit<ServerOptions, "dataDir">,
  ): Promise<Server> {
    if (!storeMib) return this.serve(options);
    await copyFullStore(this.directory(0), options.program, storeMib);
    const server = await this.serve({
      ...options,
      flags: [...limitFlags(storeMib), ...(options.flags ?? [])],
    });
    this.#proofs.push(await watchLimit(server, storeMib));
    return server;
  }

  /** Checks that nodes with a filled store ran at their retention limit. Returns "ok" or the failure. */
  async prove(): Promise<string> {
    const proofs = await Promise.all(this.#proofs.map((prove) => prove()));
    return proofs.find((proof) => proof !== "ok") ?? "ok";
  }

  /** Kills a process with SIGKILL, without failing the run. */
  async kill(child: Child): Promise<void> {
    await child.stop("SIGKILL");
    this.children.splice(this.children.indexOf(child), 1);
  }

  /** Starts a program of load/bench, by default on the server's core, and returns its parsed ready line. */
  async script(
    file: string,
    env: Record<string, string> = {},
    where: SpawnOptions = { cpu: SERVER_CPU },
  ): Promise<Record<string, string>> {
    const child = await this.spawn(process.execPath, [sourceFile("load", "bench", file)], { ...where, env });
    const ready = (line: string): string | undefined =>
      line.startsWith('{"msg":"ready"') ? line : undefined;
    return JSON.parse(await child.waitForLine(ready, START_MS, "its ready line"));
  }

  async stop(): Promise<void> {
    await Promise.all([...this.clients, ...this.children].map((child) => child.stop("SIGKILL", 20_000)));
    await this.#undo?.run();
    removeDirectory(this.#base);
  }
}

export async function freePorts(count: number): Promise<number[]> {
  const first = await freePort(count);
  return Array.from({ length: count }, (_, index) => first + index);
}

export type Installed = Pick<Contestant<unknown>, "version" | "missing">;

/** Looks up a program and its version, which is the first dotted number in the result of `describe`. */
export function installed(
  program: string,
  describe = (path: string): string => output(path, ["--version"]),
): Installed {
  const path = findProgram(program);
  if (path === null) return { missing: `${program} is not installed` };
  return { version: `${program} ${/\d+\.\d+\.\d+/.exec(describe(path))?.[0] ?? "of unknown version"}` };
}

/** Returns the servers to measure for this build and for the `--old` build, with `variant` appended to their names. */
export function builds<Ends>(
  { old }: NodeSettings,
  variant: string,
  start: (group: Group, build: Build) => Promise<Ends>,
): Contestant<Ends>[] {
  const ours: Contestant<Ends> = {
    key: "jangada",
    name: OURS + variant,
    syncs: true,
    start: (group) => start(group, {}),
  };
  if (old === undefined) return [ours];
  const checkout = dirname(dirname(old));
  // An exported source tree has no Git history, but its directory name may contain the commit.
  const named = /\b[0-9a-f]{7}/.exec(basename(checkout))?.[0] ?? "of an unknown commit";
  const version = `${OLD} ${output("git", ["--git-dir=.git", "rev-parse", "--short=7", "HEAD"], checkout) || named}`;
  return [ours, { ...ours, name: OLD + variant, version, start: (group) => start(group, { program: old }) }];
}

export interface Setup {
  /** Whether the server is pinned to one core, which is the default. */
  readonly pinned?: boolean;
}

export function jangada(settings: NodeSettings, { pinned = true }: Setup = {}): Contestant<Node>[] {
  return builds(settings, "", (group, build) =>
    group.serveAlone(settings, { ...build, cpu: pinned ? SERVER_CPU : undefined }),
  );
}

export function fastify({ pinned = true }: Setup = {}): Contestant<Pick<Server, "http">> {
  return {
    key: "fastify",
    name: "Fastify",
    version: ["fastify", "@fastify/sse"].map((name) => `${name} ${packageVersion(name)}`).join(" with "),
    async start(group) {
      const { http } = await group.script("peers/fastify.ts", {}, { cpu: pinned ? SERVER_CPU : undefined });
      return { http: parseAddress(http) };
    },
  };
}

function packageVersion(name: string): string {
  return JSON.parse(readFileSync(join(repositoryRoot(), "node_modules", name, "package.json"), "utf8"))
    .version;
}

export const floor: Contestant<Broker> = {
  key: "floor",
  name: "floor",
  syncs: true,
  async start(group) {
    // Preallocate the log, so that a write changes no metadata.
    const log = join(group.directory(0), "log");
    writeFileSync(log, Buffer.alloc(FLOOR_LOG_BYTES), { flush: true });
    return { mqtt: parseAddress((await group.script("peers/floor.ts", { FLOOR_LOG: log }, {}))["mqtt"]) };
  },
};

export const aedes: Contestant<Broker> = {
  key: "aedes",
  name: "aedes",
  start: async (group) => ({ mqtt: parseAddress((await group.script("peers/aedes.ts"))["mqtt"]) }),
};

interface MosquittoSetup extends Setup {
  /** Turns Nagle's algorithm off, which suits a load that measures latency. */
  readonly noDelay?: boolean;
  /**
   * Whether to use the settings of Debian's package, which saves the state every 30 minutes. Otherwise mosquitto runs
   * at its fastest, without persistence or queue limits.
   */
  readonly isPackaged?: boolean;
}

function mosquittoConfig(
  port: number,
  directory: string,
  { noDelay = false, isPackaged }: MosquittoSetup,
): string {
  // Set `user`, because mosquitto would otherwise switch from root to an account that cannot write to the directory.
  const storage = isPackaged
    ? ["persistence true", `persistence_location ${directory}/`, "user root"]
    : ["persistence false", "max_queued_messages 0", "max_inflight_messages 0"];
  return [
    `listener ${port} 127.0.0.1`,
    "allow_anonymous true",
    ...storage,
    `set_tcp_nodelay ${noDelay}`,
    "log_dest none",
    "",
  ].join("\n");
}

export function mosquitto({ pinned = true, ...setup }: MosquittoSetup = {}): Contestant<Broker> {
  return {
    key: "mosquitto",
    name: "mosquitto",
    ...installed("mosquitto", (path) => output(path, ["-h"])),
    async start(group) {
      const file = join(group.directory(0), "mosquitto.conf");
      const port = await freePort();
      writeFileSync(file, mosquittoConfig(port, group.directory(0), setup));
      await group.listen(port, "mosquitto", ["-c", file], { cpu: pinned ? SERVER_CPU : undefined });
      return { mqtt: { host: HOST, port } };
    },
  };
}

/** Reads the version from a Go binary, because a program built by `go install` may not report it. */
const goVersion = (path: string): string => output("go", ["version", "-m", path]).split("\tmod\t")[1] ?? "";

/** The standalone broker of mochi-mqtt/server. */
export function mochi({ pinned = true }: Setup = {}): Contestant<Broker> {
  return {
    key: "mochi",
    name: "mochi",
    ...installed("mochi", goVersion),
    async start(group) {
      const port = await freePort();
      const flags = ["-tcp", `${HOST}:${port}`, "-ws", `${HOST}:0`, "-info", `${HOST}:0`];
      await group.listen(port, "mochi", flags, { cpu: pinned ? SERVER_CPU : undefined });
      return { mqtt: { host: HOST, port } };
    },
  };
}

/** Centrifugo's queue limit for one stream. At the default of 1 MiB, a fast fan-out disconnects streams. */
const CENTRIFUGO_QUEUE_BYTES = 256 * 1024 * 1024;

/**
 * Starts Centrifugo with event streams that can resume from a history in memory, and without usage
 * statistics. With a certificate, the streams use TLS and the API gets a separate plain port.
 */
export async function startCentrifugo(
  group: Group,
  { certificate, cpu }: { readonly certificate?: Certificate; readonly cpu?: number } = {},
): Promise<Record<"api" | "streams", Address>> {
  const file = join(group.directory(0), "centrifugo.json");
  const port = await freePort(2);
  const apiPort = certificate === undefined ? port : port + 1;
  const secure = certificate && {
    tls: { enabled: true, cert_pem: certificate.cert, key_pem: certificate.key },
    tls_external: true,
    internal_address: HOST,
    internal_port: String(apiPort),
  };
  const config = {
    http_server: { address: HOST, port, ...secure },
    usage_stats: { disabled: true },
    log: { level: "error" },
    http_api: { key: CENTRIFUGO_SECRET },
    client: { token: { hmac_secret_key: CENTRIFUGO_SECRET }, queue_max_size: CENTRIFUGO_QUEUE_BYTES },
    uni_sse: { enabled: true },
    channel: { without_namespace: { history_size: 100, history_ttl: "300s", force_recovery: true } },
  };
  writeFileSync(file, JSON.stringify(config));
  await group.listen(port, "centrifugo", ["--config", file], { cpu });
  await group.until(() => accepts(apiPort));
  return { api: { host: HOST, port: apiPort }, streams: { host: HOST, port } };
}

export function centrifugo(): Contestant<Address> {
  return {
    key: "centrifugo",
    name: "Centrifugo",
    ...installed("centrifugo", goVersion),
    start: async (group) => (await startCentrifugo(group)).api,
  };
}
