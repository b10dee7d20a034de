/** Gives a compatibility program the nodes and clients of one build, and closes them when the program has ended. */

import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { connectAsync, type IClientOptions, type MqttClient } from "mqtt";
import type { ClientOptions, Jangada } from "../../../clients/js/src/index.ts";
import { runCommand } from "../../lib/commands.ts";
import { programOf } from "../../lib/releases.ts";
import { type Address, type Server, type ServerOptions, startServer } from "../../lib/server.ts";
import { removeDirectory, temporaryDirectory } from "../../lib/support.ts";
import { type Router, TcpProxy } from "../../lib/tcp-proxy.ts";
import type { Count } from "./verdict.ts";

/** A short user program. It runs unchanged on every build, and returns the same counts in the same order. */
export type Program = (stage: Stage) => Promise<readonly Count[]>;

/** How long a program waits for an event that normally takes milliseconds. After that, the event counts as missing. */
export const TIMEOUT_MS = 8_000;
/** A little longer than the interval at which a node applies retention. */
export const RETENTION_PASS_MS = 11_000;

export interface Build {
  readonly version: string;
  readonly program: string;
  /** The entry point of the JavaScript client. */
  readonly clientFile: string;
  readonly Client: typeof Jangada;
}

export async function loadBuild(checkout: string): Promise<Build> {
  const program = programOf(checkout);
  const [version = ""] = (await runCommand(process.execPath, program, "--version")).split(/\s/);
  const clientFile = join(checkout, "dist", "client", "index.js");
  const { Jangada: Client } = await import(pathToFileURL(clientFile).href);
  return { version, program, clientFile, Client };
}

export class Stage {
  readonly build: Build;
  readonly directory = temporaryDirectory("compatibility");
  readonly #cleanups: (() => unknown)[] = [];

  constructor(build: Build) {
    this.build = build;
  }

  /** Starts a node. Without a `dataDir`, a second call restarts the first node. */
  async node(options: Partial<ServerOptions> = {}): Promise<Server> {
    const { program } = this.build;
    const node = await startServer({ dataDir: join(this.directory, "data"), program, ...options });
    this.defer(() => node.child.stop("SIGKILL"));
    return node;
  }

  client(http: Address, options: ClientOptions = {}): Jangada {
    const client = new this.build.Client(urlOf(http), options);
    this.defer(() => client.close({ timeoutMs: 1 }));
    return client;
  }

  /** Connects an MQTT client, which by default does not reconnect. */
  async device({ host, port }: Address, options: IClientOptions = {}): Promise<MqttClient> {
    const device = await connectAsync({ host, port, reconnectPeriod: 0, ...options });
    // A broken connection shows in the program's counts.
    device.on("error", () => undefined);
    this.defer(() => device.end(true));
    return device;
  }

  async link(to: Address | Router, roundTripMs = 0): Promise<TcpProxy> {
    const link = await TcpProxy.start(to, roundTripMs);
    this.defer(() => link.close());
    return link;
  }

  /** Registers a cleanup. `close` runs them in reverse order. */
  defer(cleanup: () => unknown): void {
    this.#cleanups.push(cleanup);
  }

  async close(): Promise<void> {
    for (const cleanup of this.#cleanups.reverse()) await cleanup();
    removeDirectory(this.directory);
  }
}

export function urlOf({ host, port }: Address): string {
  return `http://${host}:${port}`;
}
