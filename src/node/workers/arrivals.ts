/**
 * Receives a worker's client connections. The main process either passes them one by one, or lends its
 * listening socket so that the worker accepts them directly (loan.ts).
 */
import type { Server, Socket } from "node:net";
import { assertInvariant } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import { systemClock } from "../../base/runtime/clock.ts";
import type { BoundAddress, ConnectionReceiver, PortName, PortUse } from "../../protocols/listen/sharing.ts";
import type { FromWorker } from "./messages.ts";

export type Tell = (message: FromWorker, then?: () => void, server?: Server) => void;

/**
 * How long a worker process waits after a client connects or disconnects, before it sends its connection
 * counts to the main process. The wait lets one message cover many changes. During a burst of new
 * connections, `FLOOD_REPORT_MS` is used instead.
 */
const REPORT_MS = 20;
const FLOOD_REPORT_MS = 100;

export class Arrivals implements ConnectionReceiver {
  readonly #ports: ReadonlyMap<PortName, BoundAddress>;
  readonly #tell: Tell;
  readonly #uses = new Map<PortName, PortUse>();
  /**
   * The listening sockets that the main process has lent to this worker, which accepts connections on them
   * directly. Each is keyed by the number that the main process assigned to it.
   */
  readonly #borrowed = new Map<number, Server>();
  readonly #accepted: Record<number, number> = {};
  #closed = 0;
  #isReportDue = false;

  constructor(ports: ReadonlyMap<PortName, BoundAddress>, tell: Tell) {
    this.#ports = ports;
    this.#tell = tell;
  }

  open(name: PortName, use: PortUse): BoundAddress {
    const bound = this.#ports.get(name);
    assertInvariant(bound !== undefined, "a worker has its node's ports");
    this.#uses.set(name, use);
    return bound;
  }

  /**
   * Starts serving a client connection that the main process has passed to this worker. `socket` is undefined
   * if the operating system could not transfer it. `waitedMs` is how long it waited in the main process.
   */
  take(port: PortName, socket: Socket | undefined, waitedMs: number): void {
    if (socket === undefined) this.#noteClosed();
    else this.#uses.get(port)?.adopt(socket.on("close", this.#noteClosed), waitedMs);
  }

  borrow(listener: number, port: PortName, received: Server | undefined): void {
    if (received === undefined) return;
    const use = this.#uses.get(port);
    assertInvariant(use !== undefined, "a worker borrows only when it serves");
    const server = use.create().on("error", use.onError).listen(received, limits.acceptBacklog);
    this.#borrowed.set(listener, server);
    server.on("connection", (socket) => {
      this.#accepted[listener] = (this.#accepted[listener] ?? 0) + 1;
      socket.on("close", this.#noteClosed);
      this.#report();
    });
  }

  releaseAll(listener: number): void {
    const server = this.#borrowed.get(listener);
    this.#borrowed.delete(listener);
    if (server !== undefined) this.#tell({ kind: "returned", listener }, () => server.close(), server);
  }

  giveAllBack(): void {
    for (const listener of [...this.#borrowed.keys()]) this.releaseAll(listener);
  }

  readonly #noteClosed = (): void => {
    this.#closed += 1;
    this.#report();
  };

  #report(): void {
    if (this.#isReportDue) return;
    this.#isReportDue = true;
    systemClock.after(this.#borrowed.size > 0 ? FLOOD_REPORT_MS : REPORT_MS, () => {
      this.#isReportDue = false;
      this.#tell({ kind: "counts", accepted: this.#accepted, closed: this.#closed });
    });
  }
}
