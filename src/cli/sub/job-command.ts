/** Runs the `--exec` command for one job. Message data is never interpolated into the shell command. */
import { type SpawnOptions, spawn, spawnSync } from "node:child_process";
import type { Readable } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import type { HeldJob } from "../../../clients/js/src/jobs/pulling.ts";
import { type MessageRecord, propertyOf, TopicMessage } from "../../../clients/js/src/messages/message.ts";
import { ConfigError } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import { note, oneLine } from "../base/output.ts";
import { hasProcesses, IS_WINDOWS, SHELL, signalSession, Watchdog } from "./job-processes.ts";

const SIGNALS = "TERM INT HUP";
/**
 * The shell script through which `jangada sub` runs the user's `--exec` command, which is passed as `$1`.
 *
 * - `read` waits for a go-ahead line from `jangada sub`. This gives `jangada sub` time to register the
 *   command with a watchdog process, which kills the command if `jangada sub` dies.
 * - `cat` passes the input on through a real pipe. Node gives a child a socket, which the command could not
 *   open as /dev/stdin.
 * - `trap` makes this script and `cat` ignore stop signals, which a service manager sends to every process.
 *   Otherwise the command's input could be cut short, and nothing would wait for its exit.
 */
const WRAPPER = `trap '' ${SIGNALS}; read -r _ || exit; command -p cat | { trap - ${SIGNALS}; exec ${SHELL} -c "$1"; }`;
/**
 * Matches a shell command that contains a pipeline or command substitution, and whose exit status can
 * therefore hide a failure. For example, if a signal kills `a` in `a | b`, `b` gets truncated input but may
 * still exit with 0.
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
 * After a signal has killed an `--exec` command, how long `jangada sub` waits to see whether it gets a stop
 * signal too. If so, the job was interrupted by a shutdown, and has not failed. The wait is needed because
 * the command's exit may be noticed before a signal sent at the same time.
 */
const SIGNAL_LAG_MS = 250;

/**
 * Prefixes the shell command `command` with a trap for stop signals such as SIGTERM. Instead of dying at
 * once, the shell then waits for the program that it is running. It continues if that program succeeds, and
 * otherwise exits with 143, the usual status for SIGTERM.
 *
 * If `command` has a pipeline or `$(...)`, a stop signal always leads to 143. Success cannot be trusted
 * there: `a | b` can exit with 0 even if the signal killed `a`.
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
 * Throws `ConfigError` if the `--exec` command is empty or not valid shell syntax. Without this check at
 * startup, a syntax error would look like an ordinary job failure, and every job would be fetched and fail.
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
 * Returns the environment variables that pass a message's W3C trace context to the `--exec` command. Returns
 * none unless the message has a valid `traceparent` property. If it has no `tracestate`, `TRACESTATE` is
 * unset, so that the command does not inherit this process's unrelated value.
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
   * Runs the `--exec` command for `job`, and resolves with how it exited. Never rejects. The command is
   * terminated if this worker loses its lease on the job. `stopping` tells whether the worker is shutting
   * down. If `keepsOutput` is true, the result includes the command's standard output.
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
    // Check whether this worker's shutdown, or its loss of the job, interrupted the `--exec` command. The
    // command's child processes may then still be running, so wait for them below. Otherwise another worker
    // could be given the job while they are still working on it.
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

  /**
   * Stops the helper process that would kill the `--exec` commands if this worker died. Call this only after
   * all commands have finished, because it kills any that are still running.
   */
  close(): void {
    this.#watchdog.close();
  }
}
