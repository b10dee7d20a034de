/**
 * Limits the sockets of all protocol servers together. A node that has no file descriptor left for its log must stop, so clients
 * get the process's limit minus a reserve for the node's own files.
 */
export class SocketBudget {
  readonly socketsMax: number;
  #open = 0;

  /** `Infinity` leaves only the protocol servers' own limits. */
  constructor(socketsMax: number) {
    this.socketsMax = socketsMax;
  }

  get open(): number {
    return this.#open;
  }

  /** Reserves a socket; false at the limit. */
  take(): boolean {
    if (this.#open >= this.socketsMax) return false;
    this.#open += 1;
    return true;
  }

  release(): void {
    this.#open -= 1;
  }
}
