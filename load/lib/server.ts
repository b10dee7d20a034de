/** Runs the node under test as a real process, from the built program, by default on free ports of 127.0.0.1. */
import type { Account } from "./accounts.ts";
import { Child } from "./children.ts";
import { builtFile } from "./paths.ts";

export interface Address {
  readonly host: string;
  readonly port: number;
  /** For a TLS port: the file of the CA that the client trusts. */
  readonly caFile?: string | undefined;
  /** For a plain port: the address to connect from. */
  readonly localAddress?: string | undefined;
  /** For an HTTP port: the user that `HttpConnection` and `openSse` log in as. */
  readonly login?: Account | undefined;
}

export interface Server {
  readonly child: Child;
  readonly http: Address;
  readonly mqtt: Address;
  /** The HTTPS address, or null if the node has no certificate. */
  readonly https: Address | null;
  readonly mqtts: Address | null;
  /** The milliseconds from the start of the process to its ready line. */
  readonly readyMs: number;
}

export interface ServerOptions {
  /** The data directory, or null for an edge, which has none. */
  readonly dataDir: string | null;
  /** The HTTP port. The default is 0, which picks a free port. */
  readonly httpPort?: number;
  readonly mqttPort?: number;
  readonly cpu?: number | undefined;
  /** The options for Node.js itself, such as `--cpu-prof`. */
  readonly nodeArgs?: readonly string[];
  /** Additional flags for `jangada serve`. */
  readonly flags?: readonly string[];
  readonly readyTimeoutMs?: number;
  /** The built file that Node runs with `serve` and the flags. The default is this checkout's dist/jangada.js. */
  readonly program?: string | undefined;
  /** A command that wraps the node's process, such as `ip netns exec NAME`. */
  readonly launcher?: readonly string[];
  /** Called with every line that the node prints. */
  readonly onLine?: (line: string) => void;
}

export function parseAddress(value: unknown): Address {
  const text = String(value);
  const colon = text.lastIndexOf(":");
  const port = Number(text.slice(colon + 1));
  if (colon < 1 || !Number.isInteger(port)) throw new Error(`the ready line has no host:port but "${text}"`);
  return { host: text.slice(0, colon), port };
}

function readyFields(line: string): Record<string, unknown> | undefined {
  if (!line.includes('"ready"')) return undefined;
  try {
    const fields = JSON.parse(line) as Record<string, unknown>;
    return fields["msg"] === "ready" ? fields : undefined;
  } catch {
    return undefined;
  }
}

/** Starts `jangada serve` and waits for its ready line. If the line does not come, this kills the process and rejects. */
export async function startServer(options: ServerOptions): Promise<Server> {
  const startedAt = performance.now();
  const child = await spawnServer(options);
  try {
    const fields = await child.waitForLine(readyFields, options.readyTimeoutMs ?? 60_000, "its ready line");
    const readyMs = performance.now() - startedAt;
    const optional = (name: string): Address | null => (fields[name] ? parseAddress(fields[name]) : null);
    return {
      child,
      readyMs,
      http: parseAddress(fields["http"]),
      mqtt: parseAddress(fields["mqtt"]),
      https: optional("https"),
      mqtts: optional("mqtts"),
    };
  } catch (error) {
    await child.stop("SIGKILL");
    throw error;
  }
}

/** The flags that make a process an edge of the members at these HTTP addresses. */
export function edgeFlags(members: readonly Address[]): string[] {
  return ["--edge-of", members.map(({ host, port }) => `http://${host}:${port}`).join(",")];
}

/** Starts an edge of the members at these HTTP addresses, and waits until it takes traffic. */
export function startEdge(
  members: readonly Address[],
  options: Omit<ServerOptions, "dataDir"> = {},
): Promise<Server> {
  return startServer({ ...options, dataDir: null, flags: [...edgeFlags(members), ...(options.flags ?? [])] });
}

/** Starts a node without waiting for its ready line, for one that is expected to exit or to wait for others. */
export async function spawnServer(options: ServerOptions): Promise<Child> {
  const [program, ...args] = [
    ...(options.launcher ?? []),
    process.execPath,
    ...(options.nodeArgs ?? []),
    options.program ?? builtFile("jangada.js"),
    "serve",
    ...["--mqtt-port", String(options.mqttPort ?? 0)],
    ...["--http-port", String(options.httpPort ?? 0)],
    ...(options.dataDir === null ? [] : ["--data-dir", options.dataDir]),
    ...(options.flags ?? []),
  ];
  const child = await Child.start(program ?? process.execPath, args, { cpu: options.cpu });
  if (options.onLine !== undefined) child.onLine(options.onLine);
  return child;
}
