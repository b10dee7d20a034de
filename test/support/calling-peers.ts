/** Simulated peers for RPC tests. A test can delay, drop or inspect each frame that they exchange. */

import type { NodeId } from "../../cluster/base/types.ts";
import { Calls } from "../../cluster/calls.ts";
import type { PeerFrame, RequestFrame, ResponseFrame } from "../../cluster/transport/transport.ts";
import type { HandTicker } from "./memory-group.ts";

export interface SentFrame {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly frame: RequestFrame | ResponseFrame;
}

export class CallingPeers {
  readonly ticker: HandTicker;
  readonly sent: SentFrame[] = [];
  /** Decides which frames are dropped. */
  loses: (sent: SentFrame) => boolean = () => false;
  /** The transfer time of each bulk response. They are transferred one at a time. */
  bulkMs = 0;
  #freeAtMs = 0;
  readonly #peers = new Map<NodeId, Calls>();

  constructor(ticker: HandTicker) {
    this.ticker = ticker;
  }

  join(id: NodeId): Calls {
    const calls = new Calls({
      lastCall: 0,
      group: 0,
      send: (to, frame) => this.#send(id, to, frame),
      after: (delayMs, task) => this.ticker.after(delayMs, task),
    });
    this.#peers.set(id, calls);
    return calls;
  }

  #send(from: NodeId, to: NodeId, frame: PeerFrame): void {
    if (frame.kind !== "request" && frame.kind !== "response") return;
    const sent = { from, to, frame };
    this.sent.push(sent);
    if (this.loses(sent)) return;
    const arrive = (): void => this.#peers.get(to)?.receive(from, frame);
    if (this.bulkMs === 0 || !frame.isBulk || frame.kind !== "response") {
      queueMicrotask(arrive);
      return;
    }
    const nowMs = this.ticker.nowMs();
    this.#freeAtMs = Math.max(this.#freeAtMs, nowMs) + this.bulkMs;
    this.ticker.after(this.#freeAtMs - nowMs, arrive);
  }
}
