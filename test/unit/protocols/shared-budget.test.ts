/** Tests that each buffer keeps its own limit when it is alone, and yields when others fill the shared budget. */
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

describe.each([
  { name: "connections", create: connections, leastMib: 8 },
  { name: "uploads", create: uploads, leastMib: 16 },
  { name: "responses", create: responses, leastMib: 4 },
])("in a shared budget of 40 MiB, the buffer for $name", ({ create, leastMib }) => {
  function acceptedMib(othersMib: number, pressure = 1): number {
    const shared = new SharedBudget(40 * MIB, () => pressure);
    shared.join({ bytesMax: othersMib * MIB, bytesMin: 0, usedBytes: () => othersMib * MIB });
    const add = create(shared);
    let mib = 0;
    while (mib < 64 && add()) mib += 1;
    return mib;
  }

  it("reaches its own limit while the others leave enough", () => expect(acceptedMib(8)).toBe(32));
  it("takes only what the others leave", () => expect(acceptedMib(20)).toBe(20));
  it("keeps its minimum if the others leave nothing", () => expect(acceptedMib(50)).toBe(leastMib));
  it("yields sooner under memory pressure", () => expect(acceptedMib(2, 2)).toBe(18));
  it("keeps less of its minimum under memory pressure", () => expect(acceptedMib(50, 4)).toBe(leastMib / 4));
  it("yields under memory pressure even if it is alone", () => expect(acceptedMib(0, 4)).toBe(10));
});

it.each([
  { usedMib: 40, pressure: 1.9, isExhausted: false },
  { usedMib: 21, pressure: 2, isExhausted: true },
  { usedMib: 11, pressure: 4, isExhausted: true },
  { usedMib: 10, pressure: 4, isExhausted: false },
])(
  "with $usedMib of 40 MiB used at a pressure of $pressure, the budget is exhausted: $isExhausted",
  (row) => {
    const shared = new SharedBudget(40 * MIB, () => row.pressure);
    for (const part of [0.25, 0.75])
      shared.join({ bytesMax: 32 * MIB, bytesMin: 0, usedBytes: () => part * row.usedMib * MIB });
    expect(shared.isExhausted).toBe(row.isExhausted);
  },
);

it.each([
  { freeMib: 30, othersMib: 6, isBuilt: false },
  { freeMib: 40, othersMib: 6, isBuilt: true },
  { freeMib: 30, othersMib: 4, isBuilt: true },
])(
  "with $freeMib MiB free and $othersMib MiB in other buffers, a response of 12 MiB is built: $isBuilt",
  async (row) => {
    const shared = new SharedBudget(40 * MIB, (moreBytes = 0) => (moreBytes < row.freeMib * MIB ? 1 : 4));
    shared.join({ bytesMax: 32 * MIB, bytesMin: 0, usedBytes: () => row.othersMib * MIB });
    const budget = new ResponseBudget(new ManualClock(), 32 * MIB, shared);
    const response = new ServerResponse(new IncomingMessage(new Socket()));
    const outcome = await budget.make(response, 12 * MIB, async () => "built").catch(({ code }) => code);
    expect([outcome, budget.bytes]).toEqual([row.isBuilt ? "built" : "overloaded", 0]);
  },
);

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
