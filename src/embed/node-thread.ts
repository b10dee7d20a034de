/**
 * Manages the broker's worker thread from the application's side: starts it, handles its messages, and
 * ensures that it exits.
 */

import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { Worker } from "node:worker_threads";
import { systemCode } from "../../common/errors.ts";
import { limits, memoryBounds } from "../base/limits/limits.ts";
import { nodeFlags, SEMI_SPACES } from "../base/runtime/given-memory.ts";
import { AuthenticationHandler } from "./authentication.ts";
import { BrokerError, type Role } from "./broker.ts";
import { log } from "./log.ts";
import type { FromThread, ThreadData, ThreadFailure, ToThread } from "./messages.ts";
import type { CheckedOptions } from "./options.ts";

export type Ready = Extract<FromThread, { readonly kind: "ready" }>;

const MIB = 1024 * 1024;
/**
 * The file name of the script that runs the broker's worker thread. It is looked up next to this module,
 * where build/publish.ts puts it. The name is deliberately distinctive. If a bundler moved this module into
 * an application's folder, looking for `worker.js` could find and run the application's own file.
 */
const SCRIPT = "jangada-thread.js";

/**
 * Returns the path of the script that runs the broker's worker thread. Throws `BrokerError` with code
 * `bundled` if the script is missing. The path is not written as `new URL(..., import.meta.url)`, because
 * bundlers recognize that pattern and would try to bundle the script.
 */
export function threadScript(): string {
  // This module's URL is undefined if an application has bundled it as CommonJS, where `import.meta` is an
  // empty object.
  const url: string | undefined = import.meta.url;
  if (url?.startsWith("file:")) {
    // Do not move this `join` call into a conditional expression. Next.js analyzes this line to learn that it
    // must deploy the worker script, and some of its analyzers would then miss it.
    const script = join(dirname(fileURLToPath(url)), SCRIPT);
    if (existsSync(script)) return script;
  }
  throw new BrokerError(
    "bundled",
    'the files of the package "jangada" are not beside its code, probably because a bundler has copied it. Keep it external, and install it ' +
      "where the program runs: --external:jangada for esbuild, externals for webpack, ssr.external for Vite, serverExternalPackages for Next.js",
  );
}

export class NodeThread {
  /** Resolves when the node is ready, or with `null` if the thread exits first. */
  readonly ready: Promise<Ready | null>;
  /** Resolves when the thread has exited, with the first error or `null`. */
  readonly ended: Promise<BrokerError | null>;
  readonly #worker: Worker;
  readonly #roleAskers: ((role: Role) => void)[] = [];
  #failure: BrokerError | null = null;
  #deadline: NodeJS.Timeout | undefined;
  #hasEnded = false;

  constructor(script: string, { settings, memory, logger, authenticate }: CheckedOptions) {
    const waitingLines = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
    const workerData: ThreadData = {
      settings,
      memory,
      hostFlags: nodeFlags(),
      hasAuthenticate: authenticate !== undefined,
      waitingLines: logger === undefined ? null : waitingLines,
    };
    const resourceLimits = {
      maxOldGenerationSizeMb: Math.floor(memory.heapBytes / MIB),
      maxYoungGenerationSizeMb: (SEMI_SPACES * memoryBounds(memory.totalBytes).semiSpaceBytes) / MIB,
    };
    const env = threadEnv(script);
    const worker = new Worker(script, { name: "jangada", workerData, execArgv: [], env, resourceLimits });
    this.#worker = worker;
    const authentication =
      authenticate && new AuthenticationHandler(authenticate, (message) => this.#tell(message));
    this.ready = new Promise((resolve) => {
      worker.once("exit", () => resolve(null));
      worker.on("message", (message: FromThread) => {
        if (message.kind === "ready") resolve(message);
        else if (message.kind === "role") this.#roleAskers.shift()?.(message.role);
        else if (message.kind === "warning") process.emitWarning(message.text, "JangadaWarning");
        else if (message.kind === "failed") this.#fail(errorOf(message.failure));
        else if (message.kind === "ended") this.#hasEnded = true;
        else if (message.kind === "question" || message.kind === "withdrawn")
          void authentication?.take(message);
        else if (message.kind === "log" && logger !== undefined) {
          Atomics.sub(waitingLines, 0, 1);
          log(logger, message.line);
        }
      });
    });
    worker.on("error", (error: Error) => this.#fail(crashOf(error)));
    this.ended = new Promise((resolve) => {
      worker.once("exit", () => {
        if (!this.#hasEnded) this.#failure ??= new BrokerError("internal", "the broker's thread has ended");
        this.#hasEnded = true;
        clearTimeout(this.#deadline);
        authentication?.close();
        resolve(this.#failure);
      });
    });
  }

  /** Asks the node for its role in the cluster. Resolves with `null` if the thread exits first. */
  role(): Promise<Role | null> {
    if (this.#hasEnded) return Promise.resolve(null);
    this.#tell({ kind: "role" });
    return new Promise((resolve) => {
      const onExit = (): void => resolve(null);
      this.#worker.once("exit", onExit);
      this.#roleAskers.push((role) => {
        this.#worker.off("exit", onExit);
        resolve(role);
      });
    });
  }

  /** Asks the node to shut down, and terminates its thread if that takes longer than `limits.shutdownMs`. */
  stop(): void {
    if (this.#hasEnded || this.#deadline !== undefined) return;
    this.#tell({ kind: "stop" });
    // Terminate the broker's thread if it does not stop in time. If the application's event loop was blocked,
    // this timer can fire while the thread's "ended" message is already waiting. `setImmediate` lets that
    // message be handled first, to avoid reporting a false timeout.
    this.#deadline = setTimeout(() => setImmediate(() => this.#giveUp()), limits.shutdownMs);
  }

  #giveUp(): void {
    if (this.#hasEnded) return;
    this.#fail(new BrokerError("stop_timeout", `the broker has not stopped after ${limits.shutdownMs} ms`));
    this.#hasEnded = true;
    void this.#worker.terminate();
  }

  #fail(error: BrokerError): void {
    this.#failure ??= error;
    this.stop();
  }

  #tell(message: ToThread): void {
    this.#worker.postMessage(message);
  }
}

function errorOf({ code, message, stack }: ThreadFailure): BrokerError {
  if (stack === undefined) return new BrokerError(code, message);
  return new BrokerError(code, message, { cause: Object.assign(new Error(message), { stack }) });
}

function crashOf(cause: Error): BrokerError {
  if (systemCode(cause) !== "ERR_WORKER_OUT_OF_MEMORY")
    return new BrokerError("internal", cause.message, { cause });
  const remedy = "raise the option memory, and --max-old-space-size if the program has it";
  return new BrokerError("memory_too_small", `the broker has run out of memory: ${remedy}`, { cause });
}

/**
 * Returns the environment for the broker's thread. It omits the application's Node flags, so that its
 * loaders, instrumentation, debugger and `--watch` do not run in the node or its worker processes.
 */
function threadEnv(script: string): NodeJS.ProcessEnv {
  const { NODE_OPTIONS: _flags, WATCH_REPORT_DEPENDENCIES: _watch, ...env } = process.env;
  if (process.versions["pnp"] === undefined) return env;
  // Under Yarn Plug'n'Play, packages can be found only through Yarn's module loader, which the broker's
  // thread does not run. So locate the native binary of LMDB here, and name it in the thread's environment.
  try {
    const binary = createRequire(script).resolve(`@lmdb/lmdb-${process.platform}-${process.arch}`);
    return { LMDB_PREBUILD: dirname(binary), ...env };
  } catch {
    // The native package was not found. Continue without it, because the broker reports the missing
    // package when it starts.
    return env;
  }
}
