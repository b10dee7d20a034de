/** One member or edge of a cluster under test: a real process that can be started, killed, paused and queried. */
import { appendFileSync } from "node:fs";
import type { Child } from "./children.ts";
import { HttpConnection, metricOf } from "./http-client.ts";
import { type Address, type Server, type ServerOptions, spawnServer, startServer } from "./server.ts";
import type { Place } from "./testbed.ts";

/** The response of `GET /cluster`. */
export interface ClusterStatus {
  readonly nodeId: string;
  readonly leaderId: string;
  readonly term: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly members: readonly {
    readonly id: string;
    readonly role: "leader" | "voter" | "learner";
    readonly peer: string | null;
    readonly alive: boolean;
    readonly matchIndex: number;
  }[];
}

const STATUS_TIMEOUT_MS = 2_000;
/** A new member loads a snapshot first, which takes minutes on a busy machine. */
const START_TIMEOUT_MS = 300_000;

export class ClusterNode {
  readonly id: number;
  readonly place: Place;
  #flags: readonly string[];
  readonly #nodeArgs: readonly string[];
  #build: { readonly program: string; readonly flags: readonly string[] } | undefined;
  #server: Server | undefined;
  #paused = false;
  #memberId = 0;

  /** `flags` go to `jangada serve`, `nodeArgs` to Node itself. */
  constructor(id: number, place: Place, flags: readonly string[], nodeArgs: readonly string[] = []) {
    this.id = id;
    this.place = place;
    this.#flags = flags;
    this.#nodeArgs = nodeArgs;
  }

  get http(): Address {
    return this.place.http;
  }

  get mqtt(): Address {
    return this.place.mqtt;
  }

  /** The MQTT over TLS address of the last start, or null without a certificate. */
  get mqtts(): Address | null {
    return this.#server?.mqtts ?? null;
  }

  get https(): Address | null {
    return this.#server?.https ?? null;
  }

  /** Whether the node is started with `--join`, and not as an initial member. */
  get joins(): boolean {
    return this.#flags.includes("--join");
  }

  /** Sets the `--join` address for the node's next start, because the member that it first joined through may be gone. */
  joinAt({ host, port }: Address): void {
    this.#flags = this.#flags.map((flag, at, all) =>
      all[at - 1] === "--join" ? `http://${host}:${port}` : flag,
    );
  }

  /** Sets the program of the node's next starts, and the flags that only this program gets. */
  useBuild(program: string, flags: readonly string[] = []): void {
    this.#build = { program, flags };
  }

  get isEdge(): boolean {
    return this.#flags.includes("--edge-of");
  }

  /** For an edge, the id of the member that last began to feed it, according to its log. */
  get memberId(): number {
    return this.#memberId;
  }

  /** The node's process. Reading this throws if the node is not running. */
  get child(): Child {
    if (this.#server === undefined) throw new Error(`node ${this.id} is not running`);
    return this.#server.child;
  }

  /** Resolves with the exit code once the node has exited. The code is null if a signal ended the node, or if it never ran. */
  exitCode(): Promise<number | null> {
    return this.#server?.child.exited ?? Promise.resolve(null);
  }

  get running(): boolean {
    return this.#server !== undefined && !this.#server.child.ended;
  }

  get paused(): boolean {
    return this.#paused;
  }

  /** The time from spawn to the ready line, for the last start. */
  get readyMs(): number {
    return this.#server?.readyMs ?? Number.NaN;
  }

  #options(): ServerOptions {
    const { http, mqtt, peer, advertised, launcher, dataDir, logFile } = this.place;
    const { program, flags: ofBuild } = this.#build ?? { program: this.place.program, flags: [] };
    const advertise = `${advertised.host}:${advertised.port}`;
    const ofMember = [
      ...["--node-id", String(this.id)],
      ...["--peer-host", peer.host],
      ...["--peer-port", String(peer.port)],
      ...(advertised === peer ? [] : ["--peer-advertise", advertise]),
    ];
    const flags = [...(this.isEdge ? [] : ofMember), ...this.place.flags, ...this.#flags, ...ofBuild];
    return {
      dataDir: this.isEdge ? null : dataDir,
      httpPort: http.port,
      mqttPort: mqtt.port,
      launcher,
      program,
      nodeArgs: this.#nodeArgs,
      flags,
      onLine: (line) => {
        appendFileSync(logFile, `${line}\n`);
        if (line.includes('"a member feeds this edge"')) this.#memberId = Number(JSON.parse(line).memberId);
      },
    };
  }

  /** Starts or restarts the node, and waits for its ready line. */
  async start(readyTimeoutMs = START_TIMEOUT_MS): Promise<void> {
    this.#server = await startServer({ ...this.#options(), readyTimeoutMs });
  }

  /** Starts the node without waiting for its ready line. Use this if the node is expected to exit or to keep waiting. */
  spawn(): Promise<Child> {
    return spawnServer(this.#options());
  }

  async kill(): Promise<void> {
    this.#paused = false;
    await this.#server?.child.stop("SIGKILL");
  }

  /** Stops the node with SIGTERM, and resolves with its exit code. */
  async stop(): Promise<number | null> {
    return this.child.stop("SIGTERM");
  }

  pause(): void {
    this.#paused = true;
    this.child.signal("SIGSTOP");
  }

  resume(): void {
    this.#paused = false;
    this.child.signal("SIGCONT");
  }

  metric(series: string): Promise<number> {
    return metricOf(this.http, series);
  }

  /** The node's local status, or null if it does not respond in time. */
  async status(): Promise<ClusterStatus | null> {
    if (!this.running || this.#paused) return null;
    using connection = new HttpConnection(this.http, STATUS_TIMEOUT_MS);
    try {
      const answer = await connection.ask("GET", "/cluster?consistency=local");
      return answer.status === 200 ? (JSON.parse(answer.body) as ClusterStatus) : null;
    } catch {
      return null;
    }
  }
}
