/** The main process's handle to one worker process. */

import { type ChildProcess, fork } from "node:child_process";
import type { Server, Socket } from "node:net";
import { logOutputOf } from "../../base/runtime/log-output.ts";
import { type Logger, parseLine } from "../../base/runtime/logger.ts";
import type { PortName } from "../../protocols/listen/sharing.ts";
import type { DispatchTarget } from "./dispatcher.ts";
import type { Borrower } from "./loan.ts";
import type { FromWorker, ToWorker } from "./messages.ts";

export interface ChildOptions {
  readonly name: string;
  /** The worker's number, starting at 1. A replacement reuses the number of the worker that it replaces. */
  readonly number: number;
  readonly script: URL;
  readonly nodeFlags: readonly string[];
  readonly logger: Logger;
  /** Called when the worker's `phase` changes. */
  readonly onChange: (child: Child) => void;
  readonly onReturned: (listener: number, server: Server) => void;
  /** Called with an intermediate CA that the worker has learned from a client. */
  readonly onIntermediate: (pem: string) => void;
  /** Called when the worker reports that it has received SIGTERM. */
  readonly onTerminated: (child: Child) => void;
}

export class Child implements DispatchTarget, Borrower {
  readonly name: string;
  readonly number: number;
  readonly ended: Promise<void>;
  phase: "loading" | "loaded" | "starting" | "serving" | "stopping" | "ended" = "loading";
  /** The reason why the worker process exited. */
  reason = "";
  stack: string | undefined;
  signal: NodeJS.Signals | null = null;
  readonly #options: ChildOptions;
  readonly #process: ChildProcess;
  #given = 0;
  #accepted: Readonly<Record<number, number>> = {};
  /**
   * Used to count the worker process's open connections, which are `#given + #balance`. `#given` counts those
   * that the main process passed to the worker. This field is those that the worker accepted itself, minus
   * all that have closed.
   *
   * For example, with 10 passed, 2 accepted and 5 closed, this is -3 and 7 are open.
   */
  #balance = 0;
  #onTaken: ((isTaken: boolean) => void) | null = null;

  constructor(options: ChildOptions) {
    const { name, number, nodeFlags } = options;
    this.name = name;
    this.number = number;
    this.#options = options;
    // Pass the name as an argument only so that it appears in process listings.
    const child = fork(options.script, [name], {
      execArgv: [...nodeFlags],
      stdio: ["ignore", "ignore", "pipe", "ipc"],
    });
    // An inherited descriptor would become blocking, and under systemd it is also the one for the log.
    child.stderr?.on("data", (chunk: Buffer) => logOutputOf(2).write(chunk));
    this.#process = child;
    child.on("message", (message: FromWorker, handle) =>
      this.#handleMessage(message, handle as Server | undefined),
    );
    this.ended = new Promise((resolve) => {
      const end = (reason: string): void => {
        this.reason ||= reason;
        this.#enter("ended");
        this.#taken(false);
        resolve();
      };
      // Handle a failure to spawn here, because no "exit" event follows it. Other errors only mean that the
      // IPC channel broke when the process exited.
      child.on("error", ({ message }) => child.pid === undefined && end(message));
      child.on("exit", (code, signal) => {
        this.signal = signal;
        // Handle the worker's exit at the end of this event loop turn, so that its last IPC messages are read
        // first.
        setImmediate(end, signal === null ? `it exited with code ${code}` : `it was killed by ${signal}`);
      });
    });
  }

  get pid(): number | undefined {
    return this.#process.pid;
  }

  get isServing(): boolean {
    return this.phase === "serving";
  }

  get isFree(): boolean {
    return this.#onTaken === null && this.#process.connected;
  }

  get connections(): number {
    return this.#given + this.#balance;
  }

  get hasEnded(): boolean {
    return this.phase === "ended";
  }

  acceptedAt(listener: number): number {
    return this.#accepted[listener] ?? 0;
  }

  lend(listener: number, port: PortName, server: Server, done: () => void): void {
    const message: ToWorker = { kind: "borrow", listener, port };
    this.#process.send(message, server, (error) => error ?? done());
  }

  askBack(listener: number): void {
    this.tell({ kind: "give-back", listener });
  }

  take(port: PortName, socket: Socket, waitedMs: number, done: (isTaken: boolean) => void): void {
    this.#onTaken = done;
    this.#given += 1;
    const message: ToWorker = { kind: "connection", port, waitedMs };
    // Keep this process's handle to the socket open until the transfer completes. If the worker dies first,
    // Node.js discards the transfer, and the client's connection would otherwise be lost.
    this.#process.send(message, socket, { keepOpen: true }, (error) => {
      if (error) this.kill(`a connection could not be passed to it: ${error.message}`);
      else this.#taken(true);
    });
  }

  tell(message: ToWorker): void {
    if (message.kind === "start") this.phase = "starting";
    if (this.#process.connected) this.#process.send(message, () => undefined);
  }

  /**
   * Asks the worker to shut down and close its client connections gracefully. A worker that has not been
   * started yet is killed.
   */
  stop(): void {
    if (this.phase === "stopping" || this.phase === "ended") return;
    if (this.phase === "loading" || this.phase === "loaded") this.#process.kill("SIGKILL");
    else this.tell({ kind: "stop" });
    this.#enter("stopping");
  }

  kill(reason: string): void {
    if (this.#process.kill("SIGKILL")) this.reason ||= reason;
  }

  #taken(isTaken: boolean): void {
    const done = this.#onTaken;
    this.#onTaken = null;
    done?.(isTaken);
  }

  #enter(phase: Child["phase"]): void {
    if (this.phase === "ended") return;
    this.phase = phase;
    this.#options.onChange(this);
  }

  /**
   * Handles an IPC message from the worker. Unknown messages are ignored, because Node.js sends its own under
   * `--watch`, and so may a preloaded module.
   */
  #handleMessage(message: FromWorker, server: Server | undefined): void {
    if (message.kind === "counts") {
      this.#accepted = message.accepted;
      this.#balance = Object.values(message.accepted).reduce((sum, count) => sum + count, -message.closed);
    } else if (message.kind === "returned") {
      if (server !== undefined) this.#options.onReturned(message.listener, server);
    } else if (message.kind === "log") this.#log(message.line);
    else if (message.kind === "intermediate") this.#options.onIntermediate(message.pem);
    else if (message.kind === "terminated") this.#options.onTerminated(this);
    else if (message.kind === "failed") {
      this.reason = message.reason;
      this.stack = message.stack;
    } else if (message.kind === "loaded" || message.kind === "serving") {
      if (this.phase !== "stopping") this.#enter(message.kind);
    }
  }

  /**
   * Writes a worker's log line. Only the main process writes the log, so that lines never interleave. The
   * worker has already filtered by log level.
   */
  #log(line: string): void {
    const { logger } = this.#options;
    const { level, facts, text } = parseLine(line);
    (level === "debug" ? logger : (logger.audit ?? logger))[level]({ ...facts, worker: this.number }, text);
  }
}
