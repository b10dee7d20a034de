/** Tests that each buffer keeps its own limit under a single load, and yields when others fill the budget or the memory. */
import { IncomingMessage, ServerResponse } from "node:http";
import { Socket } from "node:net";
import { describe, expect, it } from "vitest";
import {
  connectionBufferBytesMax,
  memoryBounds,
  SharedBudget,
  sharedBufferBytesMax,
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
  const writes = { saturated: false, onceDrained: () => undefined };
  const reader = new BodyReader(new ManualClock(), writes, 32 * MIB, shared);
  return () => {
    const request = new IncomingMessage(new Socket());
    request.headers["transfer-encoding"] = "chunked";
    let isAccepted = true;
    reader.read(
      request,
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

/** Creates a budget of 40 MiB in which `loads` other buffers share `othersMib`, and have just asked to grow. */
function budgetWith(loads: number, othersMib: number, spareMib: () => number, clock = new ManualClock()) {
  const ports = { monotonicMs: () => clock.monotonicMs(), spareBytes: () => spareMib() * MIB };
  const shared = new SharedBudget(40 * MIB, ports);
  const other = { bytesMax: 32 * MIB, bytesMin: 0, usedBytes: () => (othersMib / loads) * MIB };
  for (let load = 0; load < loads; load += 1) shared.join({ ...other }).mayHandle(2 * MIB);
  return shared;
}

describe.each([
  { name: "connections", create: connections, leastMib: 8 },
  { name: "uploads", create: uploads, leastMib: 16 },
  { name: "responses", create: responses, leastMib: 4 },
])("in a shared budget of 40 MiB, the buffer for $name", ({ create, leastMib }) => {
  /** Fills the buffer. Each accepted MiB takes one of the spare memory. */
  function acceptedMib({ loads = 2, othersMib = 0, spareMib = 1_000, idleMs = 0 }): number {
    const clock = new ManualClock();
    let mib = 0;
    const add = create(budgetWith(loads, othersMib, () => spareMib - mib, clock));
    clock.advance(idleMs);
    while (mib < 64 && add()) mib += 1;
    return mib;
  }

  it("reaches its own limit while the others leave enough", () =>
    expect(acceptedMib({ othersMib: 8 })).toBe(32));
  it("takes only what the others leave", () => expect(acceptedMib({ othersMib: 20 })).toBe(20));
  it("keeps its minimum if the others leave nothing", () =>
    expect(acceptedMib({ othersMib: 50 })).toBe(leastMib));

  it("stops when several loads have used up the spare memory", () => {
    expect(acceptedMib({ spareMib: 20 })).toBeGreaterThanOrEqual(18);
    expect(acceptedMib({ spareMib: 20 })).toBeLessThanOrEqual(21);
  });

  it("keeps a little under several loads, even without spare memory", () =>
    expect(acceptedMib({ spareMib: -30 })).toBe(Math.max(2, leastMib / 4)));
  it("reaches its own limit under a single load, even without spare memory", () =>
    expect(acceptedMib({ loads: 1, spareMib: -30 })).toBe(32));
  it("reaches its own limit again a minute after the other loads", () =>
    expect(acceptedMib({ spareMib: -30, idleMs: 60_000 })).toBe(32));
});

describe.each([
  { loads: 2, spareMib: 35, isHandled: false },
  { loads: 2, spareMib: 36, isHandled: true },
  { loads: 1, spareMib: 0, isHandled: true },
])("with $loads other buffers under load and $spareMib MiB spare", ({ loads, spareMib, isHandled }) => {
  const response = (): ServerResponse => new ServerResponse(new IncomingMessage(new Socket()));

  it(`a response of 12 MiB is built: ${isHandled}`, async () => {
    const budget = new ResponseBudget(
      new ManualClock(),
      32 * MIB,
      budgetWith(loads, 0, () => spareMib),
    );
    const outcome = await budget.make(response(), 12 * MIB, async () => "built").catch(({ code }) => code);
    expect([outcome, budget.bytes]).toEqual([isHandled ? "built" : "overloaded", 0]);
  });

  it(`a body of 12 MiB is parsed: ${isHandled}`, () => {
    const writes = { saturated: false, onceDrained: () => undefined };
    const reader = new BodyReader(
      new ManualClock(),
      writes,
      32 * MIB,
      budgetWith(loads, 0, () => spareMib),
    );
    expect(reader.reserve("", response(), 12 * MIB)).toBe(isHandled);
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
