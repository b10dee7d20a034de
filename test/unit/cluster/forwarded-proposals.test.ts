/** Tests how the leader queues the proposals that followers forward to it. */
import { beforeEach, expect, test } from "vitest";
import { ForwardedProposals } from "../../../cluster/forwarded-proposals.ts";

let appended: string[][];
let warned: string[];
let proposals: ForwardedProposals;
const core = {
  isLeader: true,
  canAppend: true,
  append(payloads: readonly Uint8Array[]): boolean {
    appended.push(payloads.map((payload) => Buffer.from(payload).toString()));
    return true;
  },
};

beforeEach(() => {
  core.isLeader = true;
  core.canAppend = true;
  appended = [];
  warned = [];
  proposals = new ForwardedProposals({
    core,
    canRead: (payload) => Buffer.from(payload).toString() !== "?",
    warnings: { warn: (peer) => warned.push(peer) },
  });
});

test("forwarded proposals are appended in order, in batches of at most 1,000", () => {
  for (let nth = 0; nth < 2_500; nth += 1) proposals.received("2", Buffer.from(`${nth}`));
  expect(appended).toEqual([]);
  proposals.flush();
  expect(appended.map(({ length }) => length)).toEqual([1_000, 1_000, 500]);
  expect(appended.flat()).toEqual(Array.from({ length: 2_500 }, (_, nth) => `${nth}`));
  proposals.flush();
  expect(appended).toHaveLength(3);
});

test("a node that is not the leader drops a forwarded proposal, which the sender must retry", () => {
  core.isLeader = false;
  proposals.received("2", Buffer.from("a"));
  core.isLeader = true;
  proposals.flush();
  expect(appended).toEqual([]);
});

test("a new leader delays forwarded proposals until it has applied the entries of earlier terms", () => {
  core.canAppend = false;
  proposals.received("2", Buffer.from("a"));
  proposals.flush();
  expect(appended).toEqual([]);
  core.canAppend = true;
  proposals.flush();
  expect(appended).toEqual([["a"]]);
});

test("a leader with a stalled disk queues at most 64 MiB of forwarded proposals", () => {
  const large = Buffer.alloc(1024 * 1024);
  for (let nth = 0; nth < 200; nth += 1) proposals.received("2", large);
  proposals.flush();
  expect(appended.flat().length).toBe(64);
  proposals.received("2", large);
  proposals.flush();
  expect(appended.flat().length).toBe(65);
});

test("an unreadable proposal is skipped, with a warning that names its sender", () => {
  for (const text of ["?", "a", "?", "b"]) proposals.received(text === "b" ? "3" : "2", Buffer.from(text));
  proposals.flush();
  expect(appended).toEqual([["a", "b"]]);
  expect(warned).toEqual(["2", "2"]);
});
