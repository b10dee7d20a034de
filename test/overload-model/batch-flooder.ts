/**
 * A client that sends one HTTP batch after another. It stands in for the HTTP server, but reserves memory and takes its
 * turns as that does.
 */

import { Socket } from "node:net";
import type { Clock } from "../../src/base/runtime/clock.ts";
import type { RequestHead } from "../../src/protocols/http/request/request-head.ts";
import { WriteTurns } from "../../src/protocols/http/request/write-turns.ts";
import { SMALL_TRANSFER_BYTES, Transfer } from "../../src/protocols/transfer-queue.ts";
import type { NodeBroker } from "../../src/replica/broker.ts";
import { workOf } from "../../src/replica/scheduling/work.ts";
import { Meters } from "../../src/services/overview/statistics/meters.ts";
import type { PublishCommand } from "../../src/state-machine/command.ts";
import { createMessage } from "../../src/state-machine/message.ts";
import type { buffersOf } from "../support/buffers.ts";
import type { Flood } from "./scenario.ts";

const ROUND_TRIP_MS = 1;

export interface ModelNode extends ReturnType<typeof buffersOf> {
  readonly broker: NodeBroker;
  readonly clock: Clock;
}

export class BatchFlooder {
  readonly name: string;
  /** The messages that were acknowledged. A batch that has waited too long is refused, and stores nothing. */
  sent = 0;
  isClosed = false;
  #isStopped = false;

  constructor(name: string, { user, bytes, lines }: Flood, { broker, clock, buffers, transfers }: ModelNode) {
    this.name = name;
    const turns = new WriteTurns({ clock, writes: broker.writes, buffers, meters: new Meters(clock) });
    const request: RequestHead = { method: "POST", url: "/", headers: {}, socket: new Socket() };
    const command: PublishCommand = {
      ...{
        kind: "publish",
        topic: name,
        autoCreate: true,
        idempotency: null,
        sessionNumber: 0,
        receipt: null,
      },
      messages: Array(lines).fill(createMessage({ payload: Buffer.alloc(bytes / lines) })),
    };
    const isLarge = bytes > SMALL_TRANSFER_BYTES;
    const again = (): void => void clock.after(ROUND_TRIP_MS, send);
    const refuse = (): void => {
      transfers.release(transfer);
      again();
    };
    const submit = (): void => {
      transfers.release(transfer);
      broker.submit(command, ({ kind }) => {
        this.isClosed ||= kind === "failed";
        this.sent += lines;
        again();
      });
    };
    const start = (): void => {
      const work = workOf(bytes, lines);
      if (turns.take(request, user, work)) submit();
      else turns.wait(request, user, { work, bytes: isLarge ? 0 : bytes, submit, refuse });
    };
    const drop = (): void => {
      this.isClosed = true;
    };
    const transfer = new Transfer("body", user, { start, drop });
    const send = (): void => {
      if (!this.#isStopped && (!isLarge || transfers.reserve(transfer, bytes))) start();
    };
    send();
  }

  stop(): void {
    this.#isStopped = true;
  }
}
