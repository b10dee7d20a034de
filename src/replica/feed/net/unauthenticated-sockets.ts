/**
 * Limits the number and lifetime of sockets that have not authenticated yet. A legitimate peer authenticates
 * immediately, so the oldest socket is closed when the limit is reached.
 */
import type { Clock } from "../../../base/runtime/clock.ts";

interface Socket {
  destroy(): void;
  on(event: "close", listener: () => void): void;
  off(event: "close", listener: () => void): void;
}

export interface UnauthenticatedSocketLimits {
  readonly socketsMax: number;
  readonly waitMsMax: number;
}

export class UnauthenticatedSockets {
  readonly #clock: Clock;
  readonly #limits: UnauthenticatedSocketLimits;
  /** The sockets that have not authenticated yet, oldest first. */
  readonly #sockets = new Set<Socket>();

  constructor(clock: Clock, limits: UnauthenticatedSocketLimits) {
    this.#clock = clock;
    this.#limits = limits;
  }

  /**
   * Starts tracking an unauthenticated socket. Returns a function to call once it has authenticated;
   * otherwise the socket is destroyed after the timeout.
   */
  enter(socket: Socket): () => void {
    const [oldest] = this.#sockets;
    if (this.#sockets.size >= this.#limits.socketsMax) oldest?.destroy();
    this.#sockets.add(socket);
    const cancel = this.#clock.after(this.#limits.waitMsMax, () => socket.destroy());
    const leave = (): void => {
      cancel();
      this.#sockets.delete(socket);
      socket.off("close", leave);
    };
    socket.on("close", leave);
    return leave;
  }

  close(): void {
    for (const socket of this.#sockets) socket.destroy();
  }
}
