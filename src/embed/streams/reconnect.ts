/** Keeps a stream from a node open for one SSE client, and fails over to the next node when it is lost. */
import { setTimeout as sleep } from "node:timers/promises";
import type { RawRequest, RawStream } from "../../../clients/js/src/subscribing/raw-streams.ts";
import { isTransientFailure } from "./failures.ts";

/** The longest pause before reconnecting to a node. It is random, so that streams do not all come at once. */
const RECONNECT_MS_MAX = 1_000;

export interface Forwarding {
  open(onRetry: RawRequest["onRetry"]): Promise<RawStream>;
  /** Passes on the events of one connection, until that ends. */
  forward(stream: RawStream): Promise<void>;
  /** Returns whether the client's stream is complete, so that no further connection is needed. */
  isOver(): boolean;
  /** Begins the client's response, which must not wait for a node that is away. */
  flush(): void;
  onAway(reason: string): void;
  readonly signal: AbortSignal;
}

/** Forwards one connection after another. Throws if the broker rejects the subscription. */
export async function keepForwarding(forwarding: Forwarding): Promise<void> {
  const { open, forward, isOver, flush, onAway, signal } = forwarding;
  const onRetry = ({ message }: Error): void => {
    onAway(message);
    flush();
  };
  for (;;) {
    const stream = await open(onRetry);
    let reason = "the node ended the stream";
    try {
      await forward(stream);
    } catch (failure) {
      if (!isTransientFailure(failure)) throw failure;
      reason = failure.message;
    } finally {
      stream.close();
    }
    if (isOver() || signal.aborted) return;
    stream.failOver();
    onAway(reason);
    await sleep(Math.random() * RECONNECT_MS_MAX, undefined, { signal });
  }
}
