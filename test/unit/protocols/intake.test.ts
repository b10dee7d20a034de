/** Tests the queue in which accepted connections wait until the server starts to read from them. */
import { expect, it } from "vitest";
import { Intake } from "../../../src/protocols/listen/ports.ts";
import { ManualClock } from "../../support/manual-clock.ts";

function intakeOf(isBusy?: () => boolean) {
  const clock = new ManualClock();
  const begun: number[] = [];
  const intake = new Intake<number>(clock, (nth) => begun.push(nth), isBusy);
  let accepted = 0;
  /** Accepts one connection per event loop turn, as Node does. */
  const accept = (count: number, turnMs = 0): void => {
    for (const end = accepted + count; accepted < end; accepted += 1) {
      intake.add(accepted);
      clock.spend(turnMs);
      clock.turn();
    }
  };
  return { clock, begun, intake, accept };
}

it("a single new connection starts being read in the next event loop turn", () => {
  const { clock, begun, accept } = intakeOf();
  accept(1);
  clock.turn();
  expect(begun).toEqual([0]);
});

it("a burst of connections is accepted first, and then read in order, one batch per event loop turn", () => {
  const { clock, begun, accept } = intakeOf();
  accept(70);
  const counts = [begun.length];
  for (let turns = 0; turns < 3; turns += 1) {
    clock.turn();
    counts.push(begun.length);
  }
  expect(counts).toEqual([0, 32, 64, 70]);
  expect(begun).toEqual([...Array(70).keys()]);
});

it("a continuous flow of new connections does not starve the earlier ones", () => {
  const { begun, accept } = intakeOf();
  accept(25, 10);
  expect(begun).toHaveLength(20);
});

it("no new connection starts being read while the server is busy", () => {
  let isBusy = true;
  const { clock, begun, accept } = intakeOf(() => isBusy);
  accept(3);
  clock.advance(1_000);
  expect(begun).toEqual([]);
  isBusy = false;
  clock.advance(1);
  expect(begun).toEqual([0, 1, 2]);
});

it("connections that are cleared from the accept queue are never read", () => {
  const { clock, begun, intake, accept } = intakeOf();
  accept(2);
  expect(intake.clear()).toEqual([0, 1]);
  clock.advance(1_000);
  expect(begun).toEqual([]);
});
