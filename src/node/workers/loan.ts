/**
 * Lends the main process's listening socket to the worker processes during a burst of new connections.
 *
 * Normally the main process accepts each connection and passes it to the worker with the fewest, which costs
 * CPU time and an IPC round trip. Workers that accept directly avoid this cost. But the operating system may
 * favour some of them, so the main process takes the socket back if their loads become uneven.
 */
import type { AddressInfo, Server } from "node:net";
import { limits } from "../../base/limits/limits.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { PortName, PortUse } from "../../protocols/listen/sharing.ts";

export interface Borrower {
  readonly isServing: boolean;
  readonly hasEnded: boolean;
  readonly connections: number;
  /**
   * Returns how many connections the worker has accepted so far on a listening socket that it borrowed from
   * the main process. `listener` is that socket's number.
   */
  acceptedAt(listener: number): number;
  /**
   * Sends a listening server to the worker. Calls `done` once it has been sent, after which this process may
   * close its own handle.
   */
  lend(listener: number, port: PortName, server: Server, done: () => void): void;
  askBack(listener: number): void;
}

export interface LoanOptions {
  /**
   * The number that identifies this listening socket in messages between the main process and its workers.
   */
  readonly listener: number;
  readonly port: PortName;
  readonly server: Server;
  readonly use: Pick<PortUse, "create" | "onError">;
  readonly workers: () => readonly Borrower[];
  readonly clock: Clock;
  readonly logger: Logger;
}

const LOOK_MS = 250;
const LOOKS_PER_SECOND = 1_000 / LOOK_MS;
/**
 * The rate of new connections per second at which the main process lets its workers accept connections
 * directly. It resumes accepting them itself below half this rate.
 */
const FLOOD = 50;
/**
 * The tolerated difference in connection count between the busiest and the least busy worker process. With
 * many connections, it grows to `DRIFT_RATIO` of the busiest worker's count.
 *
 * Beyond it, the main process takes over accepting connections to spread them evenly, until the difference is
 * below half the tolerance.
 */
const DRIFT = 200;
const DRIFT_RATIO = 0.15;

export class Loan {
  readonly #options: LoanOptions;
  readonly #address: AddressInfo;
  /** The main process's listening server, or `null` while only the workers listen. */
  #server: Server | null = null;
  #phase: "kept" | "lent" | "asked back" | "closed" = "kept";
  #borrowers: readonly Borrower[] = [];
  #arrivals = 0;
  #accepted = 0;
  #looks = 0;
  #isOpening = false;
  #cancelLooks: Cancel | null = null;

  constructor(options: LoanOptions) {
    this.#options = options;
    this.#address = options.server.address() as AddressInfo;
    this.#keep(options.server);
  }

  /**
   * Takes the listening socket back into the main process if a worker that borrowed it has stopped serving
   * clients. Call this whenever a worker stops serving.
   */
  check(): void {
    if (this.#phase === "lent" && !this.#borrowers.every(({ isServing }) => isServing)) this.#askBack();
    if (this.#phase === "asked back" && this.#borrowers.every(({ hasEnded }) => hasEnded))
      this.#listenAgain();
  }

  /**
   * Resumes accepting connections in the main process, on a listening socket that it had lent to the workers.
   * Each worker returns a duplicate of that socket. The first to arrive is used, and later ones are closed.
   */
  returned(received: Server): void {
    // The next lines wrap the listening socket from the worker in a new server, to set its accept backlog
    // again. Node.js resets the backlog to the default when it passes a socket between processes.
    const { create, onError } = this.#options.use;
    const server = create().on("error", onError).listen(received, limits.acceptBacklog);
    if (this.#phase === "asked back") this.#keep(server);
    else server.close();
  }

  close(): void {
    this.#phase = "closed";
    this.#cancelLooks?.();
    this.#server?.close();
  }

  #keep(server: Server): void {
    this.#phase = "kept";
    this.#server = server.on("connection", () => this.#arrived());
  }

  #arrived(): void {
    const { clock, workers } = this.#options;
    this.#arrivals += 1;
    this.#cancelLooks ??= clock.every(LOOK_MS, () => this.#look());
    if (this.#phase !== "kept" || this.#arrivals < FLOOD) return;
    const all = workers();
    if (all.every(({ isServing }) => isServing) && driftOf(all) < 1 / 2) this.#lend(all);
  }

  #lend(borrowers: readonly Borrower[]): void {
    const { listener, port, logger } = this.#options;
    const server = this.#server;
    if (server === null) return;
    logger.debug({ port }, "many clients connect, and the workers accept them directly");
    this.#phase = "lent";
    this.#borrowers = borrowers;
    this.#looks = 0;
    this.#accepted = this.#acceptedByWorkers();
    let left = borrowers.length;
    const sent = (): void => {
      left -= 1;
      if (left > 0 || this.#phase !== "lent" || this.#borrowers !== borrowers) return;
      this.#server = null;
      server.close();
    };
    for (const borrower of borrowers) borrower.lend(listener, port, server, sent);
  }

  #look(): void {
    if (this.#phase === "asked back") this.#listenAgain();
    if (this.#phase === "lent" && driftOf(this.#borrowers) > 1) this.#askBack();
    this.#looks += 1;
    if (this.#looks % LOOKS_PER_SECOND !== 0) return;
    const accepted = this.#acceptedByWorkers();
    if (this.#phase === "lent" && this.#arrivals + accepted - this.#accepted < FLOOD / 2) this.#askBack();
    this.#arrivals = 0;
    this.#accepted = accepted;
    if (this.#phase !== "kept") return;
    this.#cancelLooks?.();
    this.#cancelLooks = null;
  }

  #acceptedByWorkers(): number {
    return this.#borrowers.reduce((sum, borrower) => sum + borrower.acceptedAt(this.#options.listener), 0);
  }

  #askBack(): void {
    const { listener, port, logger } = this.#options;
    logger.debug({ port }, "the node hands the connections to its workers again");
    this.#phase = this.#server === null ? "asked back" : "kept";
    for (const borrower of this.#borrowers) borrower.askBack(listener);
  }

  /**
   * Opens a new listening socket for this port in the main process. The original socket was handed to the
   * worker processes, which have not returned it because they exited or never received it.
   *
   * Binding fails while any worker still has the original open, and is then retried periodically.
   */
  #listenAgain(): void {
    if (this.#isOpening) return;
    this.#isOpening = true;
    const { create, onError } = this.#options.use;
    const { address: host, port } = this.#address;
    const server = create().listen({ host, port, backlog: limits.acceptBacklog });
    server.on("error", (error) => {
      this.#isOpening = false;
      if (server.listening || this.#borrowers.every(({ hasEnded }) => hasEnded)) onError(error);
    });
    server.once("listening", () => {
      this.#isOpening = false;
      if (this.#phase === "asked back") this.#keep(server);
      else server.close();
    });
  }
}

/**
 * Measures how unevenly connections are distributed among the workers. Returns the difference between the
 * highest and lowest count, divided by the tolerated difference, so a result above 1 means too uneven.
 */
function driftOf(workers: readonly Borrower[]): number {
  const counts = workers.map(({ connections }) => connections);
  const most = Math.max(...counts);
  return (most - Math.min(...counts)) / Math.max(DRIFT, DRIFT_RATIO * most);
}
