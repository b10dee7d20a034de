/** Tests that each buffer keeps its own limit under a single load, and yields when others fill the budget or the memory. */
import { IncomingMessage, ServerResponse } from "node:http";
import { Socket } from "node:net";
import { describe, expect, it } from "vitest";
import {
  connectionBufferBytesMax,
  memoryBounds,
  SharedBudget,
  sharedBufferBytesMax,
  shortOfMemory,
} from "../../../src/base/limits/limits.js";
import { BufferAccount, BufferBudget } from "../../../src/protocols/buffer-budget.js";
import { BodyReader } from "../../../src/protocols/http/request/body.js";
import { ResponseBudget } from "../../../src/protocols/http/response-budget.js";
import { ManualClock } from "../../support/manual-clock.js";

const MIB = 1024 * 1024;

/** Creates a buffer whose own limit is 32 MiB, and returns a function that tries to add one MiB to it. */
type Create = (shared: SharedBudget) => () => boolean;

const connections: Create = (shared) => {
  const budget = new BufferBudget(new ManualClock(), 32 * MIB, shared, 8 * MIB);
  return () => {
    const account = new BufferAccount({ evict: () => undefined });
    budget.add(account, MIB);
    budget.enforce();
    return !account.isClosed;
  };
};

const uploads: Create = (shared) => {
  const reader = new BodyReader(new ManualClock(), 32 * MIB, shared);
  return () => {
    const request = new IncomingMessage(new Socket());
    request.headers["transfer-encoding"] = "chunked";
    let isAccepted = true;
    reader.read(
      request,
      "",
      2 * MIB,
      () => undefined,
      () => (isAccepted = false),
    );
    request.emit("data", Buffer.allocUnsafe(MIB));
    return isAccepted;
  };
};

const responses: Create = (shared) => {
  const budget = new ResponseBudget(new ManualClock(), 32 * MIB, shared);
  return () => {
    try {
      budget.count(new ServerResponse(new IncomingMessage(new Socket())), MIB);
      return true;
    } catch {
      return false;
    }
  };
};

function portsOf(clock: ManualClock, freeMib: () => number, killedAtMib = 256) {
  return {
    killedAtBytes: killedAtMib * MIB,
    monotonicMs: () => clock.monotonicMs(),
    checkMemory: () => undefined,
    residentBytes: () => (killedAtMib - freeMib()) * MIB,
  };
}

/** Creates a budget of 40 MiB, with `count` other buffers that each hold `eachMib()`. The first has the commands. */
function budgetWith(count: number, eachMib: () => number, freeMib: () => number, clock = new ManualClock()) {
  const shared = new SharedBudget(40 * MIB, portsOf(clock, freeMib, 2_048));
  const shares = Array.from({ length: count }, (_, nth) =>
    shared.join({
      bytesMax: 32 * MIB,
      bytesMin: 0,
      isDownstream: nth === 0,
      usedBytes: () => eachMib() * MIB,
    }),
  );
  return { shared, ask: () => shares[0]?.limitBytes() };
}

/** Creates a budget that was under several loads `agoMs` ago. Its other buffers have drained since. */
function afterSeveralLoads(agoMs: number, spareMib: () => number): SharedBudget {
  const clock = new ManualClock();
  let isOver = false;
  const reserveMib = 3 + 1 + 1;
  const { shared, ask } = budgetWith(
    3,
    () => (isOver ? 0 : 2),
    () => spareMib() + reserveMib,
    clock,
  );
  ask();
  isOver = true;
  clock.advance(agoMs);
  return shared;
}

describe.each([
  { name: "connections", create: connections, leastMib: 8 },
  { name: "uploads", create: uploads, leastMib: 16 },
  { name: "responses", create: responses, leastMib: 4 },
])("in a shared budget of 40 MiB, the buffer for $name", ({ create, leastMib }) => {
  /** Fills the buffer. `budget` gets a function that returns what is left of `spareMib`. */
  function acceptedMib(spareMib: number, budget: (leftMib: () => number) => SharedBudget): number {
    let mib = 0;
    const add = create(budget(() => spareMib - mib));
    while (mib < 64 && add()) mib += 1;
    return mib;
  }
  const beside = (count: number, eachMib: number, spareMib = 1_000): number =>
    acceptedMib(spareMib, (leftMib) => budgetWith(count, () => eachMib, leftMib).shared);
  const afterwards = (agoMs: number, spareMib: number): number =>
    acceptedMib(spareMib, (leftMib) => afterSeveralLoads(agoMs, leftMib));
  const lastResortMib = leastMib / 4;

  it("reaches its own limit while the others leave enough", () => expect(beside(2, 4)).toBe(32));
  it("takes only what the others leave", () => expect(beside(2, 10)).toBe(20));
  it("keeps its minimum if the others leave nothing", () => expect(beside(2, 25)).toBe(leastMib));
  it("reaches its own limit under a single load, even without spare memory", () =>
    expect(beside(1, 8, -30)).toBe(32));
  it("stops when several loads have used up the spare memory", () => {
    // The 34 MiB hold 20 MiB of growth and a reserve of 14. A buffer that checks its limit after it has grown
    // accepts one more.
    expect(beside(2, 2, 34)).toBeOneOf([20, 21]);
  });
  it("keeps a little without spare memory, soon after several loads", () =>
    expect(afterwards(29_000, -30)).toBe(lastResortMib));
  it("reaches its own limit again half a minute after them", () => expect(afterwards(30_000, -30)).toBe(32));
});

describe.each([
  { agoMs: 0, spareMib: 11, isHandled: false },
  { agoMs: 0, spareMib: 12, isHandled: true },
  { agoMs: 30_000, spareMib: 0, isHandled: true },
])("$agoMs ms after several loads, with $spareMib MiB spare", ({ agoMs, spareMib, isHandled }) => {
  const response = (): ServerResponse => new ServerResponse(new IncomingMessage(new Socket()));
  const shared = (): SharedBudget => afterSeveralLoads(agoMs, () => spareMib);

  const outcomeOf = (work: () => unknown): string => {
    try {
      return work() === false ? "not reserved" : "handled";
    } catch (error) {
      return String(error);
    }
  };
  const expected = isHandled ? "handled" : String(shortOfMemory());

  it(`a response of 12 MiB is built: ${isHandled}`, () => {
    const budget = new ResponseBudget(new ManualClock(), 32 * MIB, shared());
    expect(outcomeOf(() => budget.assertMemoryFor(12 * MIB))).toBe(expected);
  });

  it(`a body of 12 MiB is parsed: ${isHandled}`, () => {
    const reader = new BodyReader(new ManualClock(), 32 * MIB, shared());
    expect(outcomeOf(() => reader.reserve("", response(), 12 * MIB))).toBe(expected);
  });
});

describe("with 30 MiB of free memory", () => {
  /** Creates two buffers, and returns a function that sets the size of each, and asks for one MiB more. */
  function twoLoads(clock = new ManualClock()): (eachMib: number) => boolean {
    let usedBytes = 0;
    const shared = new SharedBudget(
      64 * MIB,
      portsOf(clock, () => 30),
    );
    const member = { bytesMax: 32 * MIB, bytesMin: 0, usedBytes: () => usedBytes };
    const [share] = [shared.join({ ...member }), shared.join({ ...member })];
    return (eachMib) => {
      usedBytes = eachMib * MIB;
      return share.mayHandle(MIB);
    };
  }

  it("light loads may grow, and heavy ones may not", () => {
    expect([2, 21, 30].map((eachMib) => twoLoads()(eachMib))).toEqual([true, true, false]);
  });

  it("a flood stays refused although its buffers shrink, but light loads that go on are accepted again", () => {
    const clock = new ManualClock();
    const mayGrow = twoLoads(clock);
    mayGrow(64);
    const mayGrowAfter = (minutes: number): boolean => {
      clock.advance(60_000 * minutes);
      return mayGrow(2);
    };
    expect([0, 5, 10].map(mayGrowAfter)).toEqual([false, false, true]);
  });
});

it.each([
  { killedAtMib: 256, directMib: 16, commandsMib: 0, hasSnapshot: false, reserveMib: 16 },
  { killedAtMib: 256, directMib: 2, commandsMib: 20, hasSnapshot: false, reserveMib: 32 },
  { killedAtMib: 256, directMib: 2, commandsMib: 0, hasSnapshot: true, reserveMib: 54 },
  { killedAtMib: 4_096, directMib: 100, commandsMib: 32, hasSnapshot: false, reserveMib: 54 },
  { killedAtMib: 160, directMib: 100, commandsMib: 32, hasSnapshot: false, reserveMib: 36 },
])("two loads have this reserve: %o", ({ killedAtMib, directMib, commandsMib, hasSnapshot, reserveMib }) => {
  const shared = new SharedBudget(
    400 * MIB,
    portsOf(new ManualClock(), () => reserveMib + 5, killedAtMib),
  );
  const join = (mib: number, isDownstream = false) =>
    shared.join({ bytesMax: 100 * MIB, bytesMin: 0, isDownstream, usedBytes: () => mib * MIB });
  const [share] = [join(directMib), join(directMib), join(commandsMib, true)];
  shared.useLargestReserveWhile(() => hasSnapshot);
  expect([share.mayHandle(5 * MIB), share.mayHandle(5 * MIB + 1)]).toEqual([true, false]);
});

describe("a page that is being read, and might be large", () => {
  /** Returns whether one of `loads` buffers of 4 MiB each may take one MiB more. */
  function mayGrowBeside(loads: number, freeMib: number): boolean {
    const clock = new ManualClock();
    const shared = new SharedBudget(
      64 * MIB,
      portsOf(clock, () => freeMib),
    );
    const shares = Array.from({ length: loads }, () =>
      shared.join({ bytesMax: 32 * MIB, bytesMin: 0, usedBytes: () => 4 * MIB }),
    );
    const response = new ServerResponse(new IncomingMessage(new Socket()));
    void new ResponseBudget(clock, 32 * MIB, shared).make(
      response,
      12 * MIB,
      () => new Promise(() => undefined),
    );
    return shares[0]!.mayHandle(MIB);
  }

  it("is a second load, because it may be all that remains of a refused flood", () =>
    expect(mayGrowBeside(1, 0)).toBe(false));
  it("adds nothing to the reserve", () =>
    expect([mayGrowBeside(2, 5), mayGrowBeside(2, 4)]).toEqual([true, false]));
});

describe("without spare memory under several loads", () => {
  const response = (): ServerResponse => new ServerResponse(new IncomingMessage(new Socket()));
  const budgetOf = (clock = new ManualClock()): ResponseBudget =>
    new ResponseBudget(
      clock,
      32 * MIB,
      afterSeveralLoads(0, () => -30),
    );

  it("builds a page that might have been large, and turns out to be small", async () => {
    const budget = budgetOf();
    const page = await budget.make(response(), 12 * MIB, async () => "page");
    expect([page, budget.bytes]).toEqual(["page", 0]);
    expect(() => budget.assertMemoryFor(MIB)).not.toThrow();
    expect(() => budget.assertMemoryFor(MIB + 1)).toThrow(shortOfMemory());
  });

  it("reads only one page that might be large at a time", () => {
    const budget = budgetOf();
    let reads = 0;
    for (let page = 0; page < 3; page += 1)
      void budget.make(response(), 12 * MIB, () => new Promise(() => (reads += 1)));
    expect(reads).toBe(1);
  });
});

it.each([128, 256, 512, 1_024, 2_048, 65_536])(
  "with %i MiB, the shared budget holds any one buffer and the commands that cause no backpressure",
  (mib) => {
    const memory = { totalBytes: mib * MIB, heapBytes: mib * MIB };
    const { httpBodyBytes, httpResponseBytes, backpressureBytes } = memoryBounds(memory.totalBytes);
    for (const payloadBytesMax of [MIB, 8 * MIB])
      for (const ownBytes of [
        connectionBufferBytesMax(memory, payloadBytesMax),
        httpBodyBytes,
        httpResponseBytes,
      ])
        expect(sharedBufferBytesMax(memory, payloadBytesMax)).toBeGreaterThanOrEqual(
          ownBytes + backpressureBytes,
        );
  },
);
