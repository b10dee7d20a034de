/**
 * Child processes that are killed when this process exits, also after a failure or Ctrl-C. Their output is read line by line,
 * so that no child blocks on a full pipe, and the last lines are kept for error messages.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { availableParallelism } from "node:os";
import { createInterface } from "node:readline";
import { findProgram } from "./paths.ts";

const TAIL_LINES = 20;
/** The running children, each with the signal that it gets when this process exits. */
const live = new Map<Child, NodeJS.Signals>();
let hooked = false;
let signalsEndUs = true;

/** Turns off this module's signal handlers, for a program that stops its children itself. Call it before the first child starts. */
export function handleSignalsYourself(): void {
  signalsEndUs = false;
}

/** Makes Ctrl-C and SIGTERM run the "exit" handlers, the first of which kills all children. */
export function hookExit(): void {
  if (hooked) return;
  hooked = true;
  // Children have to end before their directories are removed.
  process.prependOnceListener("exit", () => {
    for (const [child, signal] of live) child.signal(signal);
  });
  if (!signalsEndUs) return;
  process.once("SIGINT", () => process.exit(130));
  process.once("SIGTERM", () => process.exit(143));
}

/** Whether servers and load generators can be pinned to separate cores. That needs two cores and `taskset`. */
export function canPin(): boolean {
  return availableParallelism() >= 2 && findProgram("taskset") !== null;
}

export interface SpawnOptions {
  /** The core to pin the process and its threads to. It is ignored unless `canPin` is true. */
  readonly cpu?: number | undefined;
  readonly env?: Readonly<Record<string, string>>;
  /** The working directory. The default is that of this process. */
  readonly cwd?: string;
  /** Whether the child gets its own process group, so that Ctrl-C in the terminal reaches only this process. */
  readonly ownGroup?: boolean;
  /** Whether the child gets SIGTERM instead of SIGKILL at exit, so that it can stop its own children. */
  readonly endsItsChildren?: boolean;
}

export class Child {
  readonly pid: number;
  /** Resolves with the exit code, or null when a signal ended it. */
  readonly exited: Promise<number | null>;
  readonly #process: ChildProcess;
  readonly #name: string;
  readonly #tail: string[] = [];
  readonly #listeners = new Set<(line: string) => void>();
  #ended = false;

  private constructor(name: string, process: ChildProcess, pid: number, options: SpawnOptions) {
    this.#name = name;
    this.#process = process;
    this.pid = pid;
    live.set(this, options.endsItsChildren ? "SIGTERM" : "SIGKILL");
    this.exited = new Promise((resolve) => {
      process.once("close", (code) => {
        this.#ended = true;
        live.delete(this);
        resolve(code);
      });
    });
    for (const stream of [process.stdout, process.stderr]) {
      if (stream !== null) createInterface({ input: stream }).on("line", (line) => this.#heard(line));
    }
    // Ignore a failed write to a child that has just died, because `exited` reports that.
    process.stdin?.on("error", () => undefined);
  }

  /** Starts a program. Rejects when it cannot be started at all. */
  static start(command: string, args: readonly string[], options: SpawnOptions = {}): Promise<Child> {
    hookExit();
    const pin = options.cpu !== undefined && canPin();
    const program = pin ? "taskset" : command;
    const programArgs = pin ? ["-c", String(options.cpu), command, ...args] : args;
    const started = spawn(program, programArgs, {
      stdio: ["pipe", "pipe", "pipe"],
      env: { ...process.env, ...options.env },
      cwd: options.cwd,
      detached: options.ownGroup === true,
    });
    return new Promise((resolve, reject) => {
      started.once("error", reject);
      started.once("spawn", () => {
        if (started.pid !== undefined) resolve(new Child(command, started, started.pid, options));
      });
    });
  }

  get ended(): boolean {
    return this.#ended;
  }

  /** The last lines that the child printed. */
  get tail(): string {
    return this.#tail.join("\n");
  }

  /** Sends one line to the child's standard input. */
  write(line: string): void {
    this.#process.stdin?.write(`${line}\n`);
  }

  /** Closes the child's standard input. */
  endInput(): void {
    this.#process.stdin?.end();
  }

  signal(signal: NodeJS.Signals): void {
    if (!this.#ended) this.#process.kill(signal);
  }

  /** Stops or resumes reading the child's standard output, as a log collector that stalls. */
  stallOutput(isStalled: boolean): void {
    if (isStalled) this.#process.stdout?.pause();
    else this.#process.stdout?.resume();
  }

  onLine(listener: (line: string) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Calls `match` for each new line, and resolves with its first result other than `undefined`. Rejects on exit or timeout. */
  waitForLine<T>(match: (line: string) => T | undefined, timeoutMs: number, what: string): Promise<T> {
    return new Promise((resolve, reject) => {
      const done = (): void => {
        clearTimeout(timer);
        stop();
      };
      const fail = (why: string): void => {
        done();
        reject(new Error(`${this.#name}: ${why} before ${what}\n${this.tail}`));
      };
      const timer = setTimeout(() => fail(`${timeoutMs} ms were over`), timeoutMs);
      const stop = this.onLine((line) => {
        const found = match(line);
        if (found === undefined) return;
        done();
        resolve(found);
      });
      void this.exited.then((code) => fail(`ended with ${code ?? "a signal"}`));
    });
  }

  /** Sends `signal`, and SIGKILL after `timeoutMs`. Resolves with the exit code. */
  async stop(signal: NodeJS.Signals = "SIGTERM", timeoutMs = 12_000): Promise<number | null> {
    this.signal(signal);
    const timer = setTimeout(() => this.signal("SIGKILL"), timeoutMs);
    const code = await this.exited;
    clearTimeout(timer);
    return code;
  }

  #heard(line: string): void {
    this.#tail.push(line);
    if (this.#tail.length > TAIL_LINES) this.#tail.shift();
    for (const listener of this.#listeners) listener(line);
  }
}
