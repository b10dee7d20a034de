/** Tests the rules of the write scheduler that the overload model does not reach. */
import { expect, it } from "vitest";
import { QueueLimit } from "../../../src/replica/scheduling/queue-limit.ts";
import { Sender, WriteScheduler } from "../../../src/replica/scheduling/write-scheduler.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const MIB = 1024 * 1024;

function setUp() {
  const clock = new ManualClock();
  const node = { work: 0, isCrowded: false, isRefusing: false };
  const writes = new WriteScheduler({
    clock,
    ledger: node,
    queueWorkMax: 6 * MIB,
    isRefusing: () => node.isRefusing,
  });
  const served: string[] = [];
  class Writer extends Sender {
    readonly user: string;
    readonly #work: number;

    constructor(user: string, work: number) {
      super();
      this.user = user;
      this.#work = work;
      this.onTurn();
    }

    onTurn(): void {
      if (!writes.take(this, this.#work)) return;
      served.push(this.user);
      node.work += this.#work;
    }
  }
  const advance = (): void => {
    writes.advance();
    while (clock.hasSoon) clock.turn();
  };
  return { node, writes, served, Writer, advance };
}

it("an idle node lets a write of any size go at once", () => {
  const { served, Writer } = setUp();
  new Writer("large", 8 * MIB);
  expect(served).toEqual(["large"]);
});

it("a smaller write overtakes larger ones, and a cancelled one gets no turn", () => {
  const { node, writes, served, Writer, advance } = setUp();
  const [, gone] = ["first", "gone", "large"].map((user) => new Writer(user, 4 * MIB));
  advance();
  new Writer("medium", MIB);
  new Writer("light", 600);
  writes.cancel(gone!);
  for (let round = 0; round < 3; round += 1) {
    node.work = 0;
    advance();
  }
  expect([served, writes.waiting]).toEqual([["first", "light", "medium", "large"], 0]);
});

it("nobody waits to learn that the node refuses every write", () => {
  const { node, writes, Writer, advance } = setUp();
  for (let nth = 0; nth < 5; nth += 1) new Writer("busy", 4 * MIB);
  advance();
  expect(writes.waiting).toBeGreaterThan(0);
  node.isRefusing = true;
  advance();
  expect(writes.waiting).toBe(0);
});

it("the queue's limit follows the capacity, and ignores a short queue that waited for an election", () => {
  const limit = new QueueLimit(6 * MIB);
  limit.measured(600, 1);
  const before = limit.work;
  limit.measured(600, 2_000);
  expect(limit.work).toBe(before);
  for (const workPerMs of [20_000, 100_000]) {
    for (let nth = 0; nth < 30; nth += 1) limit.measured(limit.work, limit.work / workPerMs);
    expect(limit.work / workPerMs).toBeCloseTo(limit.targetMs, 1);
  }
});
