/** Tests that the benchmarks detect lost, duplicated and reordered messages. */
import { describe, expect, it } from "vitest";
import { MEASURED_BASE, SequenceTally } from "../../load/bench/clients/sequence.ts";
import { judgePublishes, judgeSamples } from "../../load/bench/parts/http.ts";
import { judgeFanout } from "../../load/bench/parts/mqtt.ts";

describe("SequenceTally", () => {
  it("counts duplicates, detects a different order, and ignores numbers of earlier runs", () => {
    const tallyOf = (...sequences: number[]): SequenceTally => {
      const tally = new SequenceTally();
      tally.begin(100);
      for (const sequence of sequences) tally.add(sequence);
      return tally;
    };
    expect(tallyOf(99, 100, 101, 101).report()).toMatchObject({ received: 3, doubled: 1, largest: 101 });
    expect(tallyOf(100, 101).report().fingerprint).not.toBe(tallyOf(101, 100).report().fingerprint);
    expect(tallyOf(100, 101).report()).toEqual(tallyOf(100, 101).report());
    expect(tallyOf(100 + 200_000).report()).toMatchObject({ received: 1, largest: 200_100 });
  });
});

describe("the check of sampled subscribers", () => {
  const sample = { received: 10, doubled: 0, fingerprint: 1, largest: MEASURED_BASE + 9 };
  const behind = { received: 8, doubled: 0, fingerprint: 2, largest: MEASURED_BASE + 7 };
  const report = {
    drainedBytes: 500,
    drainedStreams: 5,
    sampledBytes: 200,
    samples: [sample, sample],
    closed: 0,
  };

  it("returns ok when every message arrived", () => {
    expect(judgeSamples(report, 10)).toBe("ok");
  });

  it.each([
    ["a lost message", { ...report, samples: [sample, { ...sample, received: 9 }] }, "LOST 1"],
    [
      "a gap among messages beyond the acknowledged count",
      { ...report, samples: [sample, { ...sample, largest: MEASURED_BASE + 99 }] },
      "LOST 90",
    ],
    ["a duplicated message", { ...report, samples: [sample, { ...sample, doubled: 1 }] }, "DOUBLED"],
    [
      "two subscribers with different orders",
      { ...report, samples: [sample, { ...sample, fingerprint: 2 }] },
      "ORDER DIFFERS",
    ],
    ["a closed stream", { ...report, closed: 1 }, "overloaded: 1 disconnected"],
    ["a stream that fell behind", { ...report, samples: [sample, behind] }, "overloaded: 2 undelivered"],
    ["a duplicate under overload", { ...report, closed: 1, samples: [{ ...behind, doubled: 1 }] }, "DOUBLED"],
    ["streams with fewer bytes", { ...report, drainedBytes: 450 }, "UNEVEN"],
  ])("finds %s", (_, planted, expected) => {
    expect(judgeSamples(planted, 10)).toBe(expected);
  });

  it("distinguishes a QoS 0 broker that drops messages from one that fell behind", () => {
    const fanout = { deliveriesPerSecond: 1, published: 10, delivered: 18, samples: [sample], closed: 0 };
    expect(judgeFanout({ ...fanout, samples: [sample, behind] }, 2)).toBe("overloaded: 2 undelivered");
    expect(judgeFanout({ ...fanout, samples: [{ ...sample, received: 8 }] }, 2)).toBe("2 dropped");
    expect(judgeFanout({ ...fanout, delivered: 20 }, 2)).toBe("ok");
  });
});

it.each([
  [0, 0, "ok", "ok"],
  [0, 2, "ok", "overloaded: 2 disconnected"],
  [0, 2, "LOST 1", "LOST 1"],
  [3, 2, "ok", "3 REFUSED, streams ok"],
])(
  "with %i refused publishes, %i broken connections and the stream verdict %s, the worst fault is reported",
  (refused, disconnected, streams, proof) => {
    expect(judgePublishes({ answered: 10, refused, disconnected }, streams)).toBe(proof);
  },
);
