/** Installs workerd, the runtime of Cloudflare Workers, outside the checkout, and runs a Worker in it. */
import { execFile } from "node:child_process";
import { mkdtempSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { promisify } from "node:util";
import { build } from "esbuild";
import { Child } from "./children.ts";

const VERSION = "1.20270101.1";
const COMPATIBILITY_DATE = "2026-12-01";
const START_MS_MAX = 60_000;

export interface WorkerOptions {
  /** The Worker's module, which imports the client from "jangada". */
  readonly source: string;
  /** The path of the client's `index.js`. */
  readonly client: string;
  readonly compatibilityDate?: string;
}

export interface RunningWorker {
  readonly url: string;
  /** Returns the last lines that the runtime has logged. */
  log(): string;
  close(): Promise<void>;
}

/** Installs workerd in an empty directory. */
export async function installWorkerd(directory: string): Promise<void> {
  writeFileSync(join(directory, "package.json"), JSON.stringify({ dependencies: { workerd: VERSION } }));
  const flags = ["--ignore-scripts", "--prefer-offline", "--no-audit"];
  await promisify(execFile)("npm", ["install", ...flags], { cwd: directory });
}

/** Starts a Worker with the workerd that is installed in `directory`. It can reach only loopback addresses. */
export async function startWorker(
  directory: string,
  { source, client, compatibilityDate = COMPATIBILITY_DATE }: WorkerOptions,
): Promise<RunningWorker> {
  const cwd = mkdtempSync(join(directory, "worker-"));
  await build({
    stdin: { contents: source, resolveDir: cwd },
    alias: { jangada: client },
    external: ["node:*"],
    bundle: true,
    format: "esm",
    outfile: join(cwd, "worker.js"),
  });
  writeFileSync(join(cwd, "config.capnp"), configOf(compatibilityDate));
  const program: string = createRequire(join(directory, "package.json"))("workerd").default;
  const child = await Child.start(program, ["serve", "config.capnp", "--verbose", "--control-fd=1"], { cwd });
  const port = await child.waitForLine((line) => /"port":(\d+)/.exec(line)?.[1], START_MS_MAX, "its port");
  return {
    url: `http://127.0.0.1:${port}`,
    log: () => child.tail,
    close: async () => void (await child.stop("SIGKILL")),
  };
}

function configOf(compatibilityDate: string): string {
  return `using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  services = [
    (name = "main", worker = (
      modules = [(name = "worker.js", esModule = embed "worker.js")],
      compatibilityDate = "${compatibilityDate}",
      compatibilityFlags = ["nodejs_als"],
    )),
    (name = "internet", network = (allow = ["local"])),
  ],
  sockets = [(name = "http", address = "127.0.0.1:0", http = (), service = "main")],
);
`;
}
