/** Tests how history reads are scheduled so that they do not slow down live traffic. */
import { IncomingMessage, ServerResponse } from "node:http";
import { Socket } from "node:net";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, it } from "vitest";
import { HistoryReads } from "../../../src/protocols/http/history/history-reads.ts";
import { ManualClock } from "../../support/manual-clock.ts";

/** Counts the pages that each user gets in `ms`. Each reader requests pages back to back, and each page takes `pageMs`. */
async function pagesOf(
  perSecond: number,
  readers: readonly (readonly [user: string, pageMs: number])[],
  limit = 1_000,
  ms = 1_000,
) {
  const clock = new ManualClock();
  const broker = { head: 0 };
  const reads = new HistoryReads(broker, clock, 1);
  const read = (user: string, pageMs: number): Promise<void> =>
    reads.run(
      user,
      new ServerResponse(new IncomingMessage(new Socket())),
      limit,
      () => new Promise((resolve) => clock.after(pageMs, resolve)),
    );
  const pass = async (ms: number): Promise<void> => {
    for (let passed = 0; passed < ms; passed += 1) {
      broker.head += perSecond / 1_000;
      clock.advance(1);
      await nextTurn();
      await nextTurn();
    }
  };
  await Promise.all([read("", 1), pass(100)]);
  const pages: Record<string, number> = {};
  const keepReading = async (user: string, pageMs: number): Promise<never> => {
    for (;;) {
      await read(user, pageMs);
      pages[user] = (pages[user] ?? 0) + 1;
    }
  };
  for (const reader of readers) void keepReading(...reader);
  await pass(ms);
  return pages;
}

const TEN = Array(10).fill(["a", 10]);

it("on a quiet node, history reads run concurrently", async () => {
  expect(await pagesOf(20, TEN)).toEqual({ a: 1_000 });
});

it("a busy node runs history reads one page at a time, back to back", async () => {
  expect(await pagesOf(2_000, TEN)).toEqual({ a: 100 });
});

it("a user with one history reader gets as many pages as a user with ten", async () => {
  expect(await pagesOf(2_000, [...TEN, ["b", 10]])).toEqual({ a: 51, b: 49 });
});

it("with 200 users reading history, each request for a small page waits at most a second", async () => {
  const crowd = Array.from({ length: 200 }, (_, user) => [String(user), 10] as const);
  expect(Object.keys(await pagesOf(2_000, crowd, 20, 1_020))).toHaveLength(200);
  expect(Object.keys(await pagesOf(2_000, crowd, 1_000, 1_020))).toHaveLength(102);
});

it("a hung history read does not block other history reads", async () => {
  expect(await pagesOf(2_000, [["hangs", 60_000], ...TEN])).toEqual({ a: 90 });
});
