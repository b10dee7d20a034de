/**
 * A connection between a simulated client and the MQTT server of one process. The server's end is a stream like a real
 * socket, and the client's end is a few methods. Bytes arrive in order after a delay, and are lost if the receiver has
 * gone.
 */
import { Duplex } from "node:stream";
import type { Life } from "../nodes/life.ts";
import type { Chance } from "./chance.ts";
import type { World } from "./world.ts";

/** The callbacks of the client's end. */
export interface SocketListener {
  received(bytes: Buffer): void;
  /** Called when the server's end has closed. Nothing is received afterwards. */
  closed(): void;
}

export interface SimSocketOptions {
  readonly world: World;
  readonly chance: Chance;
  readonly life: Life;
  readonly listener: SocketListener;
  /** The mean one-way delay. */
  readonly delayMs: number;
}

export class SimSocket extends Duplex {
  /** When the first bytes reached the server's machine, even if a frozen process has not read them. */
  arrivedMs: number | undefined;
  readonly #options: SimSocketOptions;
  /** When the latest bytes in each direction arrive. Later bytes do not overtake them. */
  #toClientMs = 0;
  #toEdgeMs = 0;
  #isClientGone = false;
  /** Whether the client closed cleanly, so that the bytes that it sent before still arrive. */
  #isClosedInOrder = false;

  constructor(options: SimSocketOptions) {
    super({ emitClose: true, autoDestroy: true, allowHalfOpen: false });
    this.#options = options;
  }

  /** When everything that the client has sent will have reached a running server. */
  get arrivesMs(): number {
    return this.#toEdgeMs;
  }

  /** Sends bytes from the client to the server. */
  fromClient(bytes: Buffer): void {
    this.#atEdge(() => this.push(Buffer.from(bytes)));
    this.arrivedMs ??= this.#toEdgeMs;
  }

  /** Closes the client's end: abruptly, losing the bytes in flight, or with `inOrder` after its last bytes. */
  endOfClient(inOrder: boolean): void {
    if (this.#isClientGone) return;
    this.#isClientGone = true;
    this.#isClosedInOrder = inOrder;
    this.#atEdge(() => (inOrder ? this.push(null) : this.destroy()));
  }

  /** Notifies the client, after the usual delay, that the server's process has died. */
  endOfLife(): void {
    this.#atClient(() => this.#closedForClient());
  }

  override _read(): void {}

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: (error?: Error | null) => void): void {
    const { listener, life } = this.#options;
    const bytes = Buffer.from(chunk);
    // Bytes that a process wrote before it died are still delivered.
    if (life.scope.alive) this.#atClient(() => listener.received(bytes));
    done();
  }

  override _destroy(_error: Error | null, done: (error?: Error | null) => void): void {
    if (this.#options.life.scope.alive) this.#atClient(() => this.#closedForClient());
    done(null);
  }

  override _final(done: (error?: Error | null) => void): void {
    done();
  }

  #closedForClient(): void {
    this.#isClientGone = true;
    this.#options.listener.closed();
  }

  #atClient(task: () => void): void {
    const { world, chance, delayMs } = this.#options;
    this.#toClientMs = Math.max(this.#toClientMs, world.nowMs + chance.around(delayMs));
    world.after(this.#toClientMs - world.nowMs, () => {
      if (!this.#isClientGone) task();
    });
  }

  #atEdge(task: () => void): void {
    const { world, chance, life, delayMs } = this.#options;
    this.#toEdgeMs = Math.max(this.#toEdgeMs, world.nowMs + chance.around(delayMs));
    const isEnd = this.#isClientGone;
    world.after(
      this.#toEdgeMs - world.nowMs,
      () => {
        const arrives = isEnd || this.#isClosedInOrder || !this.#isClientGone;
        if (!this.destroyed && arrives) task();
      },
      life.scope,
    );
  }
}
