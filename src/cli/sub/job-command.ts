/** Runs the `--exec` command for one job. Message data is never interpolated into the shell command. */
import { type SpawnOptions, spawn, spawnSync } from "node:child_process";
import type { Readable } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { type MessageRecord, propertyOf, TopicMessage } from "../../../clients/js/src/message.js";
import type { HeldJob } from "../../../clients/js/src/pulling.js";
import { ConfigError } from "../../base/errors.js";
import { limits } from "../../base/limits/limits.js";
import { note, oneLine } from "../base/output.js";
import { hasProcesses, IS_WINDOWS, SHELL, signalSession, Watchdog } from "./job-processes.js";

const SIGNALS = "TERM INT HUP";
/**
 * The shell script that wraps a job's command, which is passed as `$1`.
 *
 * - `cat` turns standard input into a real pipe. Node gives a child a socket, which cannot be opened as
 *   /dev/stdin.
 * - The wrapper and `cat` ignore stop signals, which a service manager sends to every process. The command
 *   thus gets all of its input, and is waited for.
 * - `read` waits for an empty line, which the worker sends after registering the command with the watchdog.
 *   Otherwise a worker that is killed right away would leave the command running.
 */
const WRAPPER = `trap '' ${SIGNALS}; read -r _ || exit; command -p cat | { trap - ${SIGNALS}; exec ${SHELL} -c "$1"; }`;
/**
 * Matches a shell pipeline or command substitution. In these, a signal can kill a program without affecting
 * the exit status, and the next program then processes truncated input.
 */
const HIDES_A_STATUS = /\$\(|`|(?<!\|)\|(?!\|)/;
/**
 * How long an `--exec` command has between SIGTERM and SIGKILL. It is terminated when the worker loses its
 * lease on the job, which may then be redelivered.
 */
const LOST_GRACE_MS = 5_000;
const POLL_MS = 100;
/** An exit status above this value is how a shell reports that a command was killed by a signal. */
const SIGNALLED = 128;
/**
 * After a signal has killed an `--exec` command, how long the worker waits to see whether it is being stopped
 * too. If both were signalled together, the worker may see the command exit before it gets its own signal.
 */
const SIGNAL_LAG_MS = 250;

/**
 * Adds a signal trap to the shell command `command`, so that on a stop signal its shell waits for the running
 * program instead of dying at once. If that program succeeds, the rest of the command runs. A command with a
 * pipeline or `$(...)` exits with 143 regardless, because those can hide a failure.
 */
function withSignalTrap(command: string): string {
  return `trap '${HIDES_A_STATUS.test(command) ? "" : "[ $? = 0 ] || "}exit 143' ${SIGNALS}; ${command}`;
}

/**
 * The outcome of a job's command: an exit status, a signal or a spawn error. `output` is set only if it was
 * captured, and is `null` if it was too large for a message.
 */
export type Ending =
  | { readonly status: number; readonly output?: Buffer | null }
  | { readonly signal: string }
  | { readonly error: Error };

export function mayBeSignalled(ending: Ending): boolean {
  return !("status" in ending) || ending.status > SIGNALLED;
}

/**
 * Throws `ConfigError` if `command` is empty or not valid shell syntax. At run time, a syntax error looks
 * like an ordinary failure and would fail every job.
 */
export function checkSyntax(command: string): void {
  if (command.trim() === "") throw new ConfigError("flag --exec: the command is empty");
  if (IS_WINDOWS) return;
  const { status, stderr } = spawnSync(SHELL, ["-n", "-c", command], { encoding: "utf8" });
  if (status) throw new ConfigError(`flag --exec: the shell cannot read it: ${oneLine(stderr.trim())}`);
}

/**
 * Returns the environment for job commands. Unless `passesCredentials` is set, omits the worker's `JANGADA_*`
 * variables (except `JANGADA_CA`), because they contain credentials or paths to secrets.
 */
export function environmentOf(base: URL, consumer: string, passesCredentials: boolean): NodeJS.ProcessEnv {
  const url = new URL(base);
  if (!passesCredentials) {
    url.username = "";
    url.password = "";
  }
  const kept = Object.entries(process.env).filter(
    ([name]) => passesCredentials || !/^JANGADA_(?!CA$)/i.test(name),
  );
  return {
    ...Object.fromEntries(kept),
    JANGADA_URL: url.href.replace(/\/$/, ""),
    JANGADA_CONSUMER: consumer,
  };
}

/**
 * The valid formats of `traceparent` and `tracestate` (W3C Trace Context, 3.2 and 3.3). Publishers control
 * these values, and a NUL in an environment variable would keep the command from starting.
 */
const TRACEPARENT = /^(?!ff)[\da-f]{2}-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-[\da-f]{2}(-[!-~]{1,200})?$/;
const TRACESTATE = /^[\t -~]{1,16384}$/;

/**
 * Returns the `TRACEPARENT` and `TRACESTATE` environment variables for a job's command, taken from the
 * message's properties. Returns neither without a valid `traceparent`. `TRACESTATE` is cleared if the message
 * has none, because the value inherited from the worker belongs to a different trace.
 */
function traceVariables(record: MessageRecord): NodeJS.ProcessEnv {
  const parent = propertyOf(record, "traceparent") ?? "";
  const state = propertyOf(record, "tracestate") ?? "";
  if (!TRACEPARENT.test(parent)) return {};
  return { TRACEPARENT: parent, TRACESTATE: TRACESTATE.test(state) ? state : undefined };
}

/**
 * Collects a command's output, or resolves with `null` if it is too large. Keeps reading beyond the limit, so
 * that a full pipe does not block the command.
 */
function outputOf(stream: Readable): Promise<Buffer | null> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  stream.on("data", (chunk: Buffer) => {
    bytes += chunk.length;
    if (bytes <= limits.batchBytesMax) chunks.push(chunk);
  });
  return new Promise((resolve) =>
    stream.on("close", () => resolve(bytes <= limits.batchBytesMax ? Buffer.concat(chunks) : null)),
  );
}

export class JobCommand {
  readonly #command: string;
  readonly #environment: NodeJS.ProcessEnv;
  /** The POSIX session ids of the running commands. */
  readonly #running = new Set<number>();
  readonly #watchdog = new Watchdog(({ message }) =>
    note(`commands may outlive a killed worker: ${message}`),
  );

  constructor(command: string, environment: NodeJS.ProcessEnv) {
    this.#command = command;
    this.#environment = environment;
  }

  get running(): number {
    return this.#running.size;
  }

  /**
   * Runs the `--exec` command for `job`, and resolves with how it exited. The command is terminated if the
   * worker loses its lease on the job. `stopping` is aborted when the worker shuts down, in which case the
   * command may have been signalled too. Never rejects.
   */
  async run(job: HeldJob, stopping: AbortSignal, keepsOutput = false): Promise<Ending> {
    const { session, ended } = this.#start(job, keepsOutput);
    if (session === undefined) return await ended;
    let killer: NodeJS.Timeout | undefined;
    const onLost = (): void => {
      signalSession(session, "SIGTERM");
      killer = setTimeout(() => signalSession(session, "SIGKILL"), LOST_GRACE_MS);
    };
    job.lost.addEventListener("abort", onLost);
    const ending = await ended;
    if (mayBeSignalled(ending) && !stopping.aborted) await sleep(SIGNAL_LAG_MS);
    // If a shutdown or a lost lease interrupted the `--exec` command, wait until all its processes have
    // exited. The signal may have killed a script but not its child, and the job must not be redelivered
    // while that child runs.
    const isCutShort = (stopping.aborted || job.lost.aborted) && !("status" in ending && ending.status === 0);
    while (isCutShort && hasProcesses(session)) await sleep(POLL_MS);
    job.lost.removeEventListener("abort", onLost);
    clearTimeout(killer);
    this.#running.delete(session);
    this.#watchdog.watch(this.#running);
    return ending;
  }

  #start(
    { record, attempt }: HeldJob,
    keepsOutput: boolean,
  ): { session: number | undefined; ended: Promise<Ending> } {
    const env = {
      ...this.#environment,
      JANGADA_TOPIC: record.topic,
      JANGADA_ID: record.id,
      JANGADA_ATTEMPT: String(attempt),
      JANGADA_CONTENT_TYPE: record.contentType ?? "",
      ...traceVariables(record),
    };
    const options: SpawnOptions = { env, stdio: ["pipe", keepsOutput ? "pipe" : "inherit", "inherit"] };
    let session: number | undefined;
    const ended = new Promise<Ending>((resolve) => {
      // Start the command in its own session (`detached`), so that it does not receive the terminal's Ctrl-C
      // and can finish.
      const child = IS_WINDOWS
        ? spawn(this.#command, { ...options, shell: true })
        : spawn(SHELL, ["-c", WRAPPER, "jangada", withSignalTrap(this.#command)], {
            ...options,
            detached: true,
          });
      const end = (ending: Ending): void => {
        child.stdin?.destroy();
        child.stdout?.destroy();
        resolve(ending);
      };
      session = child.pid;
      child.on("error", (error) => end({ error }));
      const printed = child.stdout && outputOf(child.stdout);
      child.on("exit", (status, signal) => {
        if (status === 0 && printed) void printed.then((output) => end({ status, output }));
        else end(status === null ? { signal: String(signal) } : { status });
      });
      if (session !== undefined) this.#watchdog.watch(this.#running.add(session));
      // Ignore write errors, because a command may exit without reading its input.
      child.stdin?.on("error", () => undefined);
      if (!IS_WINDOWS) child.stdin?.write("\n");
      child.stdin?.end(new TopicMessage(record).bytes());
    }).catch((error: Error) => ({ error }));
    return { session, ended };
  }

  /** Signals the running commands and the processes that they have started. */
  kill(signal: NodeJS.Signals): void {
    for (const session of this.#running) signalSession(session, signal);
  }

  /** Stops the watchdog process. Call this only after all commands have finished. */
  close(): void {
    this.#watchdog.close();
  }
}
