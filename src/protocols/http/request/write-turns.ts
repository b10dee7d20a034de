/** Makes the writes of a busy HTTP connection wait for their turns, in their order. */
import { JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { Cancel, Clock } from "../../../base/runtime/clock.ts";
import { Sender, type Writes } from "../../../replica/scheduling/write-scheduler.ts";
import type { Meters } from "../../../services/overview/statistics/meters.ts";
import { BufferAccount, type BufferBudget, type BufferOwner } from "../../buffer-budget.ts";
import type { RequestHead } from "./request-head.ts";

export interface Write {
  /** Its cost, from `workOf`. */
  readonly work: number;
  /** The size of its body, unless that has a reservation. It counts as a buffer of its connection while it waits. */
  readonly bytes: number;
  /** Submits it. This is not called if the connection has been lost meanwhile. */
  submit(): void;
  refuse(error: JangadaError): void;
}

interface Parts {
  readonly clock: Clock;
  readonly writes: Writes;
  readonly buffers: BufferBudget;
  readonly meters: Pick<Meters, "ofHttpPublisher">;
}

type Socket = RequestHead["socket"];

const overShare = (cause: string): JangadaError =>
  new JangadaError(
    "overloaded",
    `this client sends more than its share of a busy node, and ${cause}; nothing of this request was stored: send fewer at once`,
  );

class HttpSender extends Sender implements BufferOwner {
  readonly user: string;
  readonly #parts: Parts;
  readonly #socket: Socket;
  readonly #waiting: { readonly write: Write; readonly release: Cancel }[] = [];
  #account: BufferAccount | null = null;

  constructor(parts: Parts, socket: Socket, user: string) {
    super();
    this.#parts = parts;
    this.#socket = socket;
    this.user = user;
  }

  take(work: number): boolean {
    return this.#waiting.length === 0 && this.#parts.writes.take(this, work);
  }

  wait(write: Write): void {
    const { buffers, clock } = this.#parts;
    const account = this.#account ?? new BufferAccount(this);
    account.user = this.user;
    this.#account = account;
    // A write must not be applied long after its client has given up, so it waits no longer than for a commit.
    const cancel = clock.after(limits.submitTimeoutMs, () =>
      this.#refuseAll("has waited too long for its turn"),
    );
    const release = (): void => {
      cancel();
      buffers.add(account, -write.bytes);
    };
    this.#waiting.push({ write, release });
    buffers.add(account, write.bytes);
    buffers.enforce();
  }

  evict(): void {
    this.#account = null;
    this.#refuseAll("its waiting requests have filled the memory for them");
  }

  onTurn(waitedMs: number): void {
    const { writes, meters } = this.#parts;
    meters.ofHttpPublisher(this.user, this.#socket.remoteAddress ?? "?").slowed(waitedMs);
    for (let next = this.#waiting[0]; next !== undefined; next = this.#waiting[0]) {
      const isLost = this.#socket.destroyed;
      if (!isLost && !writes.take(this, next.write.work)) return;
      this.#waiting.shift();
      next.release();
      if (isLost) next.write.refuse(overShare("its connection was closed"));
      else next.write.submit();
    }
  }

  /** Refuses all waiting writes, because a later one must not be stored without an earlier one. */
  #refuseAll(cause: string): void {
    this.#parts.writes.cancel(this);
    for (const { write, release } of this.#waiting.splice(0)) {
      release();
      write.refuse(overShare(cause));
    }
  }
}

export class WriteTurns {
  readonly #parts: Parts;
  readonly #senders = new WeakMap<Socket, HttpSender>();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Whether a write may have to wait. If not, the caller can submit it without computing its work. */
  get isBusy(): boolean {
    return this.#parts.writes.isBusy;
  }

  /** Returns whether a request's write may be submitted now. If not, the caller must call `wait` with the same work. */
  take({ socket }: RequestHead, user: string, work: number): boolean {
    return this.#senderOf(socket, user).take(work);
  }

  wait({ socket }: RequestHead, user: string, write: Write): void {
    this.#senderOf(socket, user).wait(write);
  }

  /** Resolves when a request's write may be submitted. Rejects with `overloaded`. */
  turn(request: RequestHead, user: string, work: number): Promise<void> {
    return new Promise((submit, refuse) => {
      if (this.take(request, user, work)) submit();
      else this.wait(request, user, { work, bytes: 0, submit, refuse });
    });
  }

  /** A proxy's connection carries the requests of several users, and each of them is a sender of its own. */
  #senderOf(socket: Socket, user: string): HttpSender {
    const known = this.#senders.get(socket);
    if (known?.user === user) return known;
    const sender = new HttpSender(this.#parts, socket, user);
    this.#senders.set(socket, sender);
    return sender;
  }
}
