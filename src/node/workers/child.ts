/** One worker's process, as its node sees it. */
import { type ChildProcess, fork } from "node:child_process";
import type { Server, Socket } from "node:net";
import { type Logger, parseLine } from "../../base/runtime/logger.js";
import type { PortName } from "../../protocols/listen/sharing.js";
import type { Taker } from "./dispatcher.js";
import type { Borrower } from "./loan.js";
import type { FromWorker, ToWorker } from "./messages.js";

export interface ChildOptions {
  readonly name: string;
  /** From 1; a replacement has the number of the worker before it. */
  readonly number: number;
  readonly script: URL;
  readonly nodeFlags: readonly string[];
  readonly logger: Logger;
  /** `phase` has changed. */
  readonly onChange: (child: Child) => void;
  readonly onReturned: (listener: number, server: Server) => void;
  /** It has got SIGTERM. */
  readonly onTerminated: (child: Child) => void;
}

export class Child implements Taker, Borrower {
  readonly name: string;
  readonly number: number;
  readonly ended: Promise<void>;
  phase: "loading" | "loaded" | "starting" | "serving" | "stopping" | "ended" = "loading";
  /** Why it has ended. */
  reason = "";
  stack: string | undefined;
  signal: NodeJS.Signals | null = null;
  readonly #options: ChildOptions;
  readonly #process: ChildProcess;
  #given = 0;
  #accepted: Readonly<Record<number, number>> = {};
  /** Those that it has accepted by itself, less all that have closed. */
  #balance = 0;
  #onTaken: ((isTaken: boolean) => void) | null = null;

  constructor(options: ChildOptions) {
    const { name, number, nodeFlags } = options;
    this.name = name;
    this.number = number;
    this.#options = options;
    // The name is only for lists of processes.
    const child = fork(options.script, [name], {
      execArgv: [...nodeFlags],
      stdio: ["ignore", "ignore", "inherit", "ipc"],
    });
    this.#process = child;
    child.on("message", (message: FromWorker, handle) => this.#heard(message, handle as Server | undefined));
    this.ended = new Promise((resolve) => {
      const end = (reason: string): void => {
        this.reason ||= reason;
        this.#enter("ended");
        this.#taken(false);
        resolve();
      };
      // A process that could not be made has no exit. Other errors are those of a channel that an exit has broken.
      child.on("error", ({ message }) => child.pid === undefined && end(message));
      child.on("exit", (code, signal) => {
        this.signal = signal;
        // Its last messages are read in this turn of the event loop.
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
    // Kept open until it is sent, because Node forgets the sockets that wait for a child that dies.
    this.#process.send(message, socket, { keepOpen: true }, (error) => {
      if (error) this.kill(`a connection could not be passed to it: ${error.message}`);
      else this.#taken(true);
    });
  }

  tell(message: ToWorker): void {
    if (message.kind === "start") this.phase = "starting";
    if (this.#process.connected) this.#process.send(message, () => undefined);
  }

  /** It closes its clients' connections as a stopping node does. */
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

  /** Node sends messages of its own on this channel under `--watch`, and so may a preloaded module. */
  #heard(message: FromWorker, server: Server | undefined): void {
    if (message.kind === "counts") {
      this.#accepted = message.accepted;
      this.#balance = Object.values(message.accepted).reduce((sum, count) => sum + count, -message.closed);
    } else if (message.kind === "returned") {
      if (server !== undefined) this.#options.onReturned(message.listener, server);
    } else if (message.kind === "log") this.#log(message.line);
    else if (message.kind === "terminated") this.#options.onTerminated(this);
    else if (message.kind === "failed") {
      this.reason = message.reason;
      this.stack = message.stack;
    } else if (message.kind === "loaded" || message.kind === "serving") {
      if (this.phase !== "stopping") this.#enter(message.kind);
    }
  }

  /** One process writes all lines, so that none is cut by another. The worker has applied the log's level. */
  #log(line: string): void {
    const { logger } = this.#options;
    const { level, facts, text } = parseLine(line);
    (level === "debug" ? logger : (logger.audit ?? logger))[level]({ ...facts, worker: this.number }, text);
  }
}
