/** Tests how long the cluster overview lists a dead edge as a problem. */
import { beforeEach, expect, it } from "vitest";
import { LostEdges } from "../../../src/services/lost-edges.ts";
import { ManualClock } from "../../support/manual-clock.ts";

let clock: ManualClock;
let up: string[];
let edges: LostEdges;

beforeEach(() => {
  clock = new ManualClock();
  up = ["1", "edge-a", "edge-b", "worker-1-1-x"];
  const nodes = () => ({ edgeCount: up.length - 1, up: () => up.map((node) => ({ node })) });
  edges = new LostEdges({ nodes, goneAfterMs: 5_000, clock });
  edges.start();
});

function connect(name: string): void {
  up.push(name);
  edges.applied();
}

function lose(name: string): void {
  up = up.filter((other) => other !== name);
  edges.applied();
  edges.declaredDown(name);
}

const listed = () => edges.problems().map(({ node }) => node);

it("the cluster overview lists a dead edge as a problem for an hour", () => {
  lose("edge-a");
  clock.advance(3_599_000);
  expect(listed()).toEqual(["edge-a"]);
  clock.advance(1_000);
  expect(listed()).toEqual([]);
});

it("each newly connected edge removes one dead edge from the overview's list of problems", () => {
  lose("edge-a");
  lose("edge-b");
  connect("edge-c");
  expect([listed(), listed()]).toEqual([["edge-b"], ["edge-b"]]);
  connect("edge-b");
  expect(listed()).toEqual([]);
});

it("an edge that was restarted before its death was noticed is not listed as a problem", () => {
  connect("edge-c");
  clock.advance(6_000);
  lose("edge-a");
  expect(listed()).toEqual([]);
});

it("a dead edge is still listed as a problem if the only new edge connected long before it died", () => {
  connect("edge-c");
  clock.advance(60_000);
  lose("edge-a");
  expect(listed()).toEqual(["edge-a"]);
});

it("a dead member or worker process is not listed as an edge problem", () => {
  lose("1");
  lose("worker-1-1-x");
  expect(listed()).toEqual([]);
});
