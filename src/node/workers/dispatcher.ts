/**
 * Assigns each new client connection to the worker with the fewest connections, or to the main process while
 * no worker is available.
 */
import type { Server, Socket } from "node:net";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type {
  BoundAddress,
  ConnectionDispatcher,
  PortName,
  PortUse,
} from "../../protocols/listen/sharing.ts";
import { type Borrower, Loan } from "./loan.ts";

export interface DispatchTarget {
  readonly isServing: boolean;
  /**
   * Whether the worker can be given another connection. False while the previous transfer is pending, for
   * example because the worker is busy or frozen.
   */
  readonly isFree: boolean;
  readonly connections: number;
  /**
   * Transfers a client connection to the worker. `waitedMs` is how long it has waited in the main process.
   * `done` is called asynchronously. It receives false if the worker exited first, in which case the caller
   * can still use the socket.
   */
  take(port: PortName, socket: Socket, waitedMs: number, done: (isTaken: boolean) => void): void;
}

interface Waiting {
  readonly port: PortName;
  readonly socket: Socket;
  readonly keep: () => void;
  readonly sinceMs: number;
}

/**
 * How long new connections wait, while no worker is available, before the main process serves them itself.
 * The wait gives a replacement worker time to start. That matters because a connection served by the main
 * process stays there until it closes.
 */
const WORKER_TIMEOUT_MS = 3_000;

export class Dispatcher implements ConnectionDispatcher {
  readonly ports = new Map<PortName, BoundAddress>();
  readonly #takers: () => readonly (DispatchTarget & Borrower)[];
  readonly #logger: Logger;
  /** The listening sockets that can be lent to workers, indexed by listener number. */
  readonly #loans: Loan[] = [];
  readonly #clock: Clock;
  /**
   * The connections that are waiting for a worker, oldest first. The node's socket limit bounds their number.
   */
  readonly #waiting = new Set<Waiting>();
  #phase: "starting" | "serving" | "closed" = "starting";
  /**
   * Whether the main process serves new connections itself, because no worker is serving or expected soon.
   */
  #isAlone = true;
  #cancelTimeout: Cancel | null = null;

  constructor(takers: () => readonly (DispatchTarget & Borrower)[], clock: Clock, logger: Logger) {
    this.#logger = logger;
    this.#takers = takers;
    this.#clock = clock;
  }

  opened(name: PortName, bound: BoundAddress, servers: readonly Server[], use: PortUse): void {
    this.ports.set(name, bound);
    const shared = { port: name, use, workers: this.#takers, clock: this.#clock, logger: this.#logger };
    for (const server of servers)
      this.#loans.push(new Loan({ ...shared, listener: this.#loans.length, server }));
  }

  returned(listener: number, server: Server): void {
    this.#loans[listener]?.returned(server);
  }

  /**
   * Call this whenever a worker process starts or stops serving clients. It passes waiting connections to the
   * workers that are now available. If a stopped worker was accepting connections directly on a port, the
   * main process resumes accepting them there.
   */
  workersChanged(): void {
    for (const loan of this.#loans) loan.check();
    this.#dispatch();
  }

  give(port: PortName, socket: Socket, keep: () => void): void {
    // While the node is starting, the main process serves HTTP connections itself. Health checks would
    // otherwise have to wait until the workers are ready.
    if (this.#phase === "starting" && port.startsWith("HTTP")) keep();
    else this.#waiting.add({ port, socket, keep, sinceMs: this.#clock.monotonicMs() });
    this.#dispatch();
  }

  start(): void {
    if (this.#phase === "starting") this.#phase = "serving";
    this.#dispatch();
  }

  close(): void {
    this.#phase = "closed";
    for (const loan of this.#loans) loan.close();
    this.#cancelTimeout?.();
    this.#dispatch();
  }

  #dispatch(): void {
    if (this.#phase === "starting") return;
    if (this.#phase === "serving") this.#lookForWorkers();
    for (const waiting of this.#waiting) {
      if (this.#phase === "closed") waiting.socket.destroy();
      else if (this.#isAlone) waiting.keep();
      else if (!this.#handOut(waiting)) return;
      this.#waiting.delete(waiting);
    }
  }

  #lookForWorkers(): void {
    for (const { isServing } of this.#takers()) {
      if (!isServing) continue;
      this.#isAlone = false;
      this.#cancelTimeout?.();
      this.#cancelTimeout = null;
      return;
    }
    if (this.#isAlone) return;
    this.#cancelTimeout ??= this.#clock.after(WORKER_TIMEOUT_MS, () => {
      this.#isAlone = true;
      this.#dispatch();
    });
  }

  #handOut(waiting: Waiting): boolean {
    let best: DispatchTarget | undefined;
    for (const taker of this.#takers())
      if (taker.isServing && taker.isFree && (best === undefined || taker.connections < best.connections))
        best = taker;
    best?.take(
      waiting.port,
      waiting.socket,
      Math.round(this.#clock.monotonicMs() - waiting.sinceMs),
      (isTaken) => {
        if (isTaken) waiting.socket.destroy();
        else this.#waiting.add(waiting);
        this.#dispatch();
      },
    );
    return best !== undefined;
  }
}
