/** Tests catch-up reads for persistent sessions, which may leave out the QoS 0 messages from while a session was offline. */
import { expect, it } from "vitest";
import { Bench, RecordingSink, subscribe } from "./fan-out-bench.ts";

class SessionSink extends RecordingSink {
  readonly backlogThrough: number;
  skippedMessages = 0;

  constructor(backlogThrough: number) {
    super();
    this.backlogThrough = backlogThrough;
  }

  skipped(messages: number): void {
    this.skippedMessages += messages;
  }
}

/** Subscribes all the subscribers at once to four stored QoS 0 messages, and returns the number of store reads. */
async function catchUp(sinks: readonly RecordingSink[]): Promise<number> {
  const bench = new Bench();
  const { store } = bench;
  const read = store.read.bind(store);
  store.read = (query) =>
    read(query).then((page) =>
      query.isBacklog ? { ...page, messages: [], skipped: page.messages.length } : page,
    );
  bench.publish(["a", "a", "a", "a"]);
  store.recentAbove = bench.head;
  for (const sink of sinks) subscribe(bench, "a", 0, sink);
  await bench.settle();
  return store.reads;
}

it("persistent sessions with the same backlog share one store read", async () => {
  expect(await catchUp(Array.from({ length: 50 }, () => new SessionSink(4)))).toBe(1);
});

it("a persistent session skips only the QoS 0 messages from while it was offline, and other subscribers skip none", async () => {
  const sessions = [new SessionSink(4), new SessionSink(2)];
  const sinks = [...sessions, new RecordingSink()];
  await catchUp(sinks);
  expect(sinks.map(({ positions }) => positions)).toEqual([[], [3, 4], [1, 2, 3, 4]]);
  expect(sessions.map(({ skippedMessages }) => skippedMessages)).toEqual([4, 2]);
});
