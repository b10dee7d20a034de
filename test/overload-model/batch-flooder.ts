/** A client that sends one HTTP batch after another. It stands in for the HTTP server, but takes its turns as that does. */

import { Socket } from "node:net";
import { BufferPool } from "../../src/base/limits/buffer-pool.js";
import type { Clock } from "../../src/base/runtime/clock.js";
import { BodyReader } from "../../src/protocols/http/request/body.js";
import type { RequestHead } from "../../src/protocols/http/request/request-head.js";
import { WriteTurns } from "../../src/protocols/http/request/write-turns.js";
import type { NodeBroker } from "../../src/replica/broker.js";
import { workOf } from "../../src/replica/scheduling/work.js";
import { Meters } from "../../src/services/overview/statistics/meters.js";
import type { PublishCommand } from "../../src/state-machine/command.js";
import { createMessage } from "../../src/state-machine/message.js";
import type { Flood } from "./scenario.js";

const BODY_BYTES_MAX = 32 * 1024 * 1024;
const ROUND_TRIP_MS = 1;

export class BatchFlooder {
  readonly name: string;
  /** The messages that were acknowledged. A batch that has waited too long is refused, and stores nothing. */
  sent = 0;
  isClosed = false;
  #isStopped = false;

  constructor(name: string, { user, bytes, lines }: Flood, broker: NodeBroker, clock: Clock) {
    this.name = name;
    const bodies = new BodyReader(clock, new BufferPool(BODY_BYTES_MAX));
    const turns = new WriteTurns({ clock, writes: broker.writes, bodies, meters: new Meters(clock) });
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
    const again = (): void => void clock.after(ROUND_TRIP_MS, send);
    const submit = (): void =>
      broker.submit(command, ({ kind }) => {
        this.isClosed ||= kind === "failed";
        this.sent += lines;
        again();
      });
    const send = (): void => {
      const work = workOf(bytes, lines);
      if (this.#isStopped) return;
      if (turns.take(request, user, work)) submit();
      else turns.wait(request, user, { work, bytes, submit, refuse: again });
    };
    send();
  }

  stop(): void {
    this.#isStopped = true;
  }
}
