/** Sockets that have yet to prove a secret. A real peer does that at once, so the oldest socket makes room for a new one. */
import type { Clock } from "../../../base/runtime/clock.js";

interface Socket {
  destroy(): void;
  on(event: "close", listener: () => void): void;
  off(event: "close", listener: () => void): void;
}

export interface WaitingRoomLimits {
  readonly socketsMax: number;
  readonly waitMsMax: number;
}

export class WaitingRoom {
  readonly #clock: Clock;
  readonly #limits: WaitingRoomLimits;
  /** Oldest first. */
  readonly #sockets = new Set<Socket>();

  constructor(clock: Clock, limits: WaitingRoomLimits) {
    this.#clock = clock;
    this.#limits = limits;
  }

  /** Returns the function that lets the socket out; without that call it is destroyed. */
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
