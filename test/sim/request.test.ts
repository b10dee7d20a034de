/** The simulator's command line. */
import { expect, it } from "vitest";
import { requestOf } from "./request.js";

const requested = (typed: string): ReturnType<typeof requestOf> => requestOf(typed.split(" "));

it.each([
  ["--seeds 9 --first 70", { seeds: 9, first: 70, nodes: null, length: "long", mode: "both" }],
  ["--edges --seeds 5", { seeds: 5, hasEdges: true }],
  ["--nodes 3 --mode safety --short", { seeds: 100, first: 1, nodes: 3, length: "short", mode: "safety" }],
])("%s is understood", (typed, request) => {
  expect(requested(typed)).toMatchObject(request);
});

it.each([
  ["--nodes 4", "--nodes takes 1, 3 or 5"],
  ["--mode most", "--mode takes"],
])("%s is refused", (typed, text) => {
  expect(() => requested(typed)).toThrow(text);
});
