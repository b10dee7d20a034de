/**
 * Limits the sockets of all protocol servers together. A node that has no file descriptor left for its log
 * must stop, so clients get the process's limit minus a reserve for the node's own files.
 */
export class SocketBudget {
  readonly socketsMax: number;
  #open = 0;

  /** Pass `Infinity` for no shared limit, so that only each protocol server's own limit applies. */
  constructor(socketsMax: number) {
    this.socketsMax = socketsMax;
  }

  get open(): number {
    return this.#open;
  }

  /** Reserves one socket. Returns false if the limit has been reached. */
  take(): boolean {
    if (this.#open >= this.socketsMax) return false;
    this.#open += 1;
    return true;
  }

  release(): void {
    this.#open -= 1;
  }
}
