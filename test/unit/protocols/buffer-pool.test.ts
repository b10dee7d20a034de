/** Tests that connections, request bodies and responses share one pool of memory. */
import { IncomingMessage, ServerResponse } from "node:http";
import { Socket } from "node:net";
import { describe, expect, it } from "vitest";
import { BufferPool, poolBytesOf } from "../../../src/base/limits/buffer-pool.js";
import { BufferAccount, BufferBudget } from "../../../src/protocols/buffer-budget.js";
import { BodyReader } from "../../../src/protocols/http/request/body.js";
import { ResponseBudget } from "../../../src/protocols/http/response-budget.js";
import { ManualClock } from "../../support/manual-clock.js";

const MIB = 1024 * 1024;

/** Each returns a function that adds one MiB, and returns whether it was accepted. */
const KINDS: Record<string, (pool: BufferPool) => () => boolean> = {
  connections(pool) {
    const budget = new BufferBudget(new ManualClock(), pool);
    return () => {
      const account = new BufferAccount({ evict: () => undefined });
      budget.add(account, MIB);
      budget.enforce();
      return !account.isClosed;
    };
  },
  "request bodies"(pool) {
    const reader = new BodyReader(new ManualClock(), pool);
    return () => reader.hold("", MIB) !== null;
  },
  responses(pool) {
    const budget = new ResponseBudget(new ManualClock(), pool);
    return () => {
      try {
        budget.count(new ServerResponse(new IncomingMessage(new Socket())), MIB);
        return true;
      } catch {
        return false;
      }
    };
  },
};

describe.each(Object.entries(KINDS))("the buffers of %s", (_, create) => {
  it.each([
    ["the whole pool while the others are empty", 0, 32],
    ["what the others leave", 20, 12],
    ["a quarter of the pool however full the others are", 40, 8],
  ])("take %s", (_, othersMib, expectedMib) => {
    let growths = 0;
    const pool = new BufferPool(32 * MIB, () => {
      growths += 1;
      return Number.POSITIVE_INFINITY;
    });
    pool.join(() => othersMib * MIB);
    const grow = create(pool);
    let mib = 0;
    while (grow()) mib += 1;
    expect([mib, growths > 0]).toEqual([expectedMib, true]);
  });
});

it.each([
  [128, 2, 24],
  [256, 4, 32],
  [256, 8, 64],
  [4_096, 8, 512],
])("with %i MiB and payloads of %i MiB, the pool has %i MiB", (memoryMib, payloadMib, poolMib) => {
  expect(poolBytesOf(memoryMib * MIB, payloadMib * MIB)).toBe(poolMib * MIB);
});

it("beside another load, a buffer grows only into spare memory, and keeps a sixteenth of the pool", () => {
  const node = { spareMib: 3, otherMib: 0, isInstalling: false };
  const pool = new BufferPool(32 * MIB, () => node.spareMib * MIB);
  pool.shrinkWhile(() => node.isInstalling);
  pool.join(() => node.otherMib * MIB);
  const limit = pool.join(() => MIB / 2);
  const state = () => [
    limit() / MIB,
    pool.refusalOf(2 * MIB, MIB / 2)?.code,
    pool.refusalOf(8 * MIB, MIB / 2)?.code,
  ];
  expect(state()).toEqual([32, undefined, undefined]);
  node.otherMib = 7;
  expect(state()).toEqual([3.5, undefined, "overloaded"]);
  node.spareMib = -9;
  expect(state()).toEqual([2, undefined, "overloaded"]);
  node.spareMib = 100;
  expect(state()).toEqual([25, undefined, undefined]);
  node.isInstalling = true;
  expect(state()).toEqual([2, undefined, "overloaded"]);
  expect(pool.join(() => 0, { canRefuse: false })() / MIB).toBe(24.5);
});
