import { expect, it } from "vitest";
import { BoundedCaches } from "../../../src/topics/bounded-caches.ts";

it("caches that together exceed their limit are all discarded, and then fill again", () => {
  const caches = new BoundedCaches<object, string>(100);
  const [first, second] = [{}, {}];
  caches.set(first, "a", 60);
  caches.set(second, "b", 40);
  expect([caches.get(first), caches.get(second)]).toEqual(["a", "b"]);
  caches.set(second, "bc", 1);
  caches.set(first, "d", 100);
  expect([caches.get(first), caches.get(second)]).toEqual(["d", undefined]);
});
