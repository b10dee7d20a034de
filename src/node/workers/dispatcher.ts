/** Decides which process serves a new connection: the worker with the fewest, or the node's own while no worker can. */
import type { Server, Socket } from "node:net";
import type { Cancel, Clock } from "../../base/runtime/clock.js";
import type { Logger } from "../../base/runtime/logger.js";
import type { Bound, HandingOut, PortName, PortUse } from "../../protocols/listen/sharing.js";
import { type Borrower, Loan } from "./loan.js";

export interface Taker {
  readonly isServing: boolean;
  /** False while it has not taken the last connection, as when it is busy or frozen. */
  readonly isFree: boolean;
  readonly connections: number;
  /** Calls `done` later, with false if the worker is gone and the socket still whole. */
  take(port: PortName, socket: Socket, waitedMs: number, done: (isTaken: boolean) => void): void;
}

interface Waiting {
  readonly port: PortName;
  readonly socket: Socket;
  readonly keep: () => void;
  readonly sinceMs: number;
}

/** Time enough to replace a worker. The clients that the node's own process takes stay there. */
const PATIENCE_MS = 3_000;

export class Dispatcher implements HandingOut {
  readonly ports = new Map<PortName, Bound>();
  readonly #takers: () => readonly (Taker & Borrower)[];
  readonly #logger: Logger;
  /** By the number of the listener. */
  readonly #loans: Loan[] = [];
  readonly #clock: Clock;
  /** Oldest first. Their number is bounded by that of the node's sockets. */
  readonly #waiting = new Set<Waiting>();
  #phase: "starting" | "serving" | "closed" = "starting";
  /** No worker serves, and none is expected soon. */
  #isAlone = true;
  #cancelPatience: Cancel | null = null;

  constructor(takers: () => readonly (Taker & Borrower)[], clock: Clock, logger: Logger) {
    this.#logger = logger;
    this.#takers = takers;
    this.#clock = clock;
  }

  opened(name: PortName, bound: Bound, servers: readonly Server[], use: PortUse): void {
    this.ports.set(name, bound);
    const shared = { port: name, use, workers: this.#takers, clock: this.#clock, logger: this.#logger };
    for (const server of servers)
      this.#loans.push(new Loan({ ...shared, listener: this.#loans.length, server }));
  }

  returned(listener: number, server: Server): void {
    this.#loans[listener]?.returned(server);
  }

  /** To be called whenever a worker begins or ceases to serve. */
  workersChanged(): void {
    for (const loan of this.#loans) loan.check();
    this.#dispatch();
  }

  give(port: PortName, socket: Socket, keep: () => void): void {
    // A starting node answers health checks itself.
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
    this.#cancelPatience?.();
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
      this.#cancelPatience?.();
      this.#cancelPatience = null;
      return;
    }
    if (this.#isAlone) return;
    this.#cancelPatience ??= this.#clock.after(PATIENCE_MS, () => {
      this.#isAlone = true;
      this.#dispatch();
    });
  }

  #handOut(waiting: Waiting): boolean {
    let best: Taker | undefined;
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
