/** Tests the order of a client's queued writes, and the limits on how many may wait. */
import { expect, it } from "vitest";
import { Author } from "../../../clients/js/src/credentials/author.ts";
import { Callers } from "../../../clients/js/src/credentials/callers.ts";
import { queueFull, WAITING_MAX, WriteQueue } from "../../../clients/js/src/writes/write-queue.ts";

it.each([
  ["writes", WAITING_MAX, 0],
  ["bytes", 2, 128 * 1_024 * 1_024],
])("the number of queued %s is limited per user and topic", (_, count, bytes) => {
  const queue = new WriteQueue();
  const add = (token: string, topic: string) => {
    const author = new Author(new Callers({ token }, true));
    const { signal } = new AbortController();
    const write = queue.add({ author, topics: [topic], signal, timeoutMs: 0 });
    queue.reserve(write, bytes);
    return write;
  };
  const [first] = Array.from({ length: count }, () => add("ana", "full"));
  expect(() => add("ana", "full")).toThrow(queueFull());
  expect(() => [add("ana", "free"), add("bia", "full")]).not.toThrow();
  first?.end();
  expect(() => add("ana", "full")).not.toThrow();
});

it("an ignored write waits for earlier writes to each of its topics, and delays no later one", () => {
  const queue = new WriteQueue();
  const callers = new Callers({}, false);
  const { signal } = new AbortController();
  const add = (topics: string[], isIgnored = false) =>
    queue.add({ author: new Author(callers), topics, signal, timeoutMs: 0, isIgnored });
  const [a, b, aborted] = [add(["a"]), add(["b"]), add(["a"])];
  const [ignored, later] = [add(["a", "b"], true), add(["a"])];
  aborted.end();
  expect([ignored.isBehind, later.isBehind]).toEqual([true, true]);
  a.end();
  expect([ignored.isBehind, later.isBehind]).toEqual([true, false]);
  b.end();
  expect(ignored.isBehind).toBe(false);
});
