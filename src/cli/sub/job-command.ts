/** Runs the command of `--exec` for one job. Nothing of a message ever becomes part of the command's text. */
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
 * Node gives a child a socket, which a program cannot open as /dev/stdin, so `cat` makes a real pipe of it. A service manager
 * signals every process, so this shell and `cat` ignore that: the command gets all of its input, and is waited for. A first,
 * empty line says that the watchdog knows of the command, or a worker that is killed at once would leave it running.
 */
const WRAPPER = `trap '' ${SIGNALS}; read -r _ || exit; command -p cat | { trap - ${SIGNALS}; exec ${SHELL} -c "$1"; }`;
/** In a pipeline or a substitution, a signal can end a program unnoticed, and the next one then works on half its input. */
const HIDES_A_STATUS = /\$\(|`|(?<!\|)\|(?!\|)/;
/** How long a command may take to end once its lease is lost. */
const LOST_GRACE_MS = 5_000;
const POLL_MS = 100;
/** A shell reports a command that a signal has ended with a status above this. */
const SIGNALLED = 128;
/** A command can be seen to end before the worker sees a signal that both were sent. */
const SIGNAL_LAG_MS = 250;

/** A signal would end the command's shell at once. With a trap, it waits for the running program, and goes on if that succeeds. */
function patient(command: string): string {
  return `trap '${HIDES_A_STATUS.test(command) ? "" : "[ $? = 0 ] || "}exit 143' ${SIGNALS}; ${command}`;
}

/** How a command ended. `output` is there if it was asked for, and `null` if it was too long for a message. */
export type Ending =
  | { readonly status: number; readonly output?: Buffer | null }
  | { readonly signal: string }
  | { readonly error: Error };

export function mayBeSignalled(ending: Ending): boolean {
  return !("status" in ending) || ending.status > SIGNALLED;
}

/** A shell's syntax error has an ordinary exit status, and would fail every job. Throws `ConfigError`. */
export function checkSyntax(command: string): void {
  if (command.trim() === "") throw new ConfigError("flag --exec: the command is empty");
  if (IS_WINDOWS) return;
  const { status, stderr } = spawnSync(SHELL, ["-n", "-c", command], { encoding: "utf8" });
  if (status) throw new ConfigError(`flag --exec: the shell cannot read it: ${oneLine(stderr.trim())}`);
}

/** The worker's variables. Unless `passesLogin`, Jangada's own are left out, since they hold logins and lead to secrets. */
export function environmentOf(base: URL, consumer: string, passesLogin: boolean): NodeJS.ProcessEnv {
  const url = new URL(base);
  if (!passesLogin) {
    url.username = "";
    url.password = "";
  }
  const kept = Object.entries(process.env).filter(([name]) => passesLogin || !/^JANGADA_(?!CA$)/i.test(name));
  return {
    ...Object.fromEntries(kept),
    JANGADA_URL: url.href.replace(/\/$/, ""),
    JANGADA_CONSUMER: consumer,
  };
}

/** W3C Trace Context, 3.2 and 3.3. A publisher chooses these texts, and a NUL in a variable would fail every start. */
const TRACEPARENT = /^(?!ff)[\da-f]{2}-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-[\da-f]{2}(-[!-~]{1,200})?$/;
const TRACESTATE = /^[\t -~]{1,16384}$/;

/** A message's trace replaces the worker's own, whose state belongs to another trace. */
function traceVariables(record: MessageRecord): NodeJS.ProcessEnv {
  const parent = propertyOf(record, "traceparent") ?? "";
  const state = propertyOf(record, "tracestate") ?? "";
  if (!TRACEPARENT.test(parent)) return {};
  return { TRACEPARENT: parent, TRACESTATE: TRACESTATE.test(state) ? state : undefined };
}

/** Reads on beyond the limit, so that a full pipe does not stop the command halfway. */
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
  /** The sessions of the running commands. */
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

  /** Ends the command if the job's lease is lost. `stopping` says that it may have been signalled. Never rejects. */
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
    // A signal may have ended a script, but not the program that it started. The job must not come again beside that.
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
      // In a session of its own, the command does not get the terminal's Ctrl-C, and can finish.
      const child = IS_WINDOWS
        ? spawn(this.#command, { ...options, shell: true })
        : spawn(SHELL, ["-c", WRAPPER, "jangada", patient(this.#command)], { ...options, detached: true });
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
      // A command need not read its input.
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

  /** Call it when no command runs any more. */
  close(): void {
    this.#watchdog.close();
  }
}
