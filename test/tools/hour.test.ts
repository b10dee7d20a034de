/** Tests that the one-hour benchmark detects planted faults, and attributes latency peaks to the right causes. */

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { explain, faultsOf } from "../../load/bench/hour/judge.ts";
import { Flow } from "../../load/bench/hour/load/flow.ts";
import { Watch } from "../../load/bench/hour/load/watch.ts";
import { stallIn } from "../../load/bench/hour/node.ts";
import { hourSectionOf, readRun } from "../../load/bench/hour/page.ts";
import { byKind, KIND_NAMES, type Plan, type Run, type Sample } from "../../load/bench/hour/run.ts";
import { Child } from "../../load/lib/children.ts";
import { sourceFile } from "../../load/lib/paths.ts";
import { seededRandom, temporaryDirectory } from "../../load/lib/support.ts";

const PLAN: Plan = {
  ...{ seconds: 3_600, warmUpSeconds: 60, sampleSeconds: 10, cycleSeconds: 20 },
  ...{ sizes: byKind(() => ({ count: 10, rate: 10 })), retentionMib: 256, fileMib: 64, noiseBytes: 0 },
};
const latency = (p50: number | null, p99: number | null) => ({
  deliveries: 100,
  p50,
  p99,
  p999: p99,
  max: p99,
});

/** Builds the samples of a healthy one-hour run, with realistic noise and sawtooth patterns. */
function hour(change: (sample: Sample) => Partial<Sample> = () => ({}), seconds = PLAN.seconds): Run {
  const random = seededRandom(1);
  const sampleAt = (second: number): Sample => ({
    ...{ second, residentMib: 400 + 20 * random(), heapMib: 100 + (second % 280) / 3 },
    ...{ descriptors: 8_000 + Math.round(10 * random()), sessions: 6_400, diskMib: 500, lost: 0, stalls: 0 },
    ...{ storeMib: 200 + (second % 120) / 2, packedMib: 190, removed: 1_000 * Math.floor(second / 300) },
    ...{ core: 0.6, loadCore: 0.3, loadResidentMib: 100 },
    latency: byKind(() => latency(1 + random() / 4, random() < 0.05 ? 90 : 8 + 2 * random())),
  });
  const samples = Array.from({ length: seconds / 10 }, (_, at) => sampleAt(10 * (at + 1)));
  return {
    ...{ commit: "abc", machine: "a machine", nodeOptions: "", plan: { ...PLAN, seconds }, beganAtMs: 0 },
    ...{ first: sampleAt(0), peaks: [], pauses: [], steals: [], stalls: [], collections: [] },
    samples: samples.map((sample) => ({ ...sample, ...change(sample) })),
    outcomes: byKind(() => ({ latency: latency(1, 9), proof: "ok" })),
  };
}

describe("the delivery check", () => {
  it.each([
    [[1, 3, 5], "ok"],
    [[1, 5], "1 SKIPPED"],
    [[3, 5], "1 SKIPPED"],
    [[1, 3], "1 MISSING"],
    [[1, 3, 3, 5], "1 DOUBLED OR LATE"],
    [[1, 5, 3], "1 SKIPPED, 1 DOUBLED OR LATE"],
    [[1, 2, 3, 5], "1 ASTRAY"],
    [[1, 3, 5, 7], "1 ASTRAY"],
    [[1, 3, Number.NaN, 5], "1 ASTRAY"],
  ])(
    "for a reader that expects messages 1, 3 and 5 and receives %j, gives the verdict %s",
    (messages, proof) => {
      const flow = new Flow(2, 6, 1, () => undefined);
      const take = flow.reader(1);
      flow.startMs = 0;
      flow.sendDue(1_000, () => flow.acknowledge());
      for (const message of messages) take(message);
      expect(flow.proof).toBe(proof);
      expect(flow.isOver).toBe(!proof.includes("MISSING"));
    },
  );

  it("does not let one reader's duplicate hide another reader's loss", () => {
    const flow = new Flow(1, 1, 1, () => undefined);
    const [take] = [flow.reader(0), flow.reader(0)];
    flow.startMs = 0;
    flow.sendDue(0, () => undefined);
    take(0);
    take(0);
    expect(flow.proof).toBe("1 UNACKNOWLEDGED, 1 MISSING, 1 DOUBLED OR LATE");
  });

  it("measures latency from when a message was due to be sent, or from when its reader reconnected", () => {
    const [sent, latencies] = [[] as number[], [] as number[]];
    const flow = new Flow(1, 1, 10, (ms) => latencies.push(ms));
    const take = flow.reader(0);
    flow.startMs = performance.now() - 1e9;
    flow.sendDue(flow.startMs + 1_500, (message) => sent.push(message));
    take(0);
    take(1, flow.startMs + 5e8);
    expect(sent).toEqual([0, 1]);
    expect(latencies.map((ms) => Math.round(ms / 1e8))).toEqual([10, 5]);
  });
});

describe("the check of a whole run", () => {
  const slower = ({ second, latency: all }: Sample) => ({
    latency: { ...all, resumers: latency(1, second / 100) },
  });

  it.each<[string, (sample: Sample) => Partial<Sample>, RegExp[]]>([
    ["a healthy run", () => ({}), []],
    ["growth in the first half alone", (one) => ({ residentMib: Math.min(one.second, 1_800) / 4 }), []],
    [
      "a leak of 1 MiB a minute",
      (one) => ({ residentMib: one.residentMib + one.second / 60 }),
      [/^resident/],
    ],
    [
      "a heap leak that is smaller than the garbage collector's sawtooth",
      (one) => ({ heapMib: one.heapMib! + one.second / 100 }),
      [/^heap/],
    ],
    [
      "a leak of one file descriptor every two minutes",
      (one) => ({ descriptors: one.descriptors + one.second / 120 }),
      [/^descr/],
    ],
    ["sessions that never expire", (one) => ({ sessions: 10 * one.second }), [/^sessions: gained 18,000/]],
    ["a p99 latency that grows", slower, [/^p99 of resumers/]],
    ["a figure that is missing", () => ({ heapMib: null }), [/^heap.*too few samples/]],
    [
      "a store that is half empty once",
      (one) => (one.second === 50 ? { storeMib: 120 } : {}),
      [/had 120 MiB/],
    ],
    ["a store far over its limit", (one) => (one.second === 50 ? { storeMib: 400 } : {}), [/had 400 MiB/]],
    [
      "retention that stops",
      (one) => ({ removed: Math.min(one.removed!, 8_000) }),
      [/nothing for 20 minutes/],
    ],
    ["a loss that the node counts", () => ({ lost: 3 }), [/3 messages as lost/]],
  ])("reports the expected faults for %s", (_, change, faults) => {
    expect(faultsOf(hour(change))).toEqual(faults.map((fault) => expect.stringMatching(fault)));
  });

  it("fails a run that lost a message or ended early, and the report names the loss", () => {
    const { outcomes, ...endless } = hour();
    const lossy = {
      ...endless,
      outcomes: { ...outcomes!, sessions: { ...outcomes!.sessions, proof: "1 MISSING" } },
    };
    expect(hourSectionOf(lossy)).toContain("**The run FAILED:** sessions: 1 MISSING.");
    expect(faultsOf({ ...endless, failure: "the node has ended" })).toEqual([
      "the run broke off: the node has ended",
    ]);
  });

  it("reports a two-minute run as too short to show growth", () => {
    const section = hourSectionOf(hour((one) => ({ residentMib: one.second }), 120));
    expect(section).toContain("too short to say what is level");
  });
});

describe("latency peaks", () => {
  it("combine late deliveries that overlap in time into one peak", () => {
    const watch = new Watch();
    watch.delivered("pairs", 100, 500);
    watch.delivered("pairs", 150, 1_000);
    watch.delivered("streams", 300, 1_010);
    watch.delivered("pairs", 120, 1_020);
    watch.delivered("pairs", 110, 5_000);
    watch.closePeak();
    expect(watch.take().peaks).toEqual([
      { endAtMs: 1_010, ms: 300, kinds: ["pairs", "streams"], deliveries: 3 },
      { endAtMs: 5_000, ms: 110, kinds: ["pairs"], deliveries: 1 },
    ]);
    expect(watch.take()).toMatchObject({ peaks: [], latency: { pairs: { deliveries: 0, p99: null } } });
    expect(watch.whole("pairs")).toMatchObject({ deliveries: 4, max: 150 });
  });

  const line = `{"time":"1970-01-01T00:00:09.990Z","cause":"work","ms":250,"during":["snapshot"],"msg":"stall: work"}`;
  const stall = stallIn(line)!;
  const [pause, steal] = [
    { endAtMs: 9_900, ms: 100, runningMs: 2 },
    { endAtMs: 9_900, ms: 100, stolenMs: 100 },
  ];

  it.each<[Partial<Run>, string]>([
    [{}, "unexplained"],
    [{ collections: [{ endAtMs: 10_000, ms: 250 }] }, "a full garbage collection (250 ms with its marking)"],
    [
      { pauses: [{ endAtMs: 10_000, ms: 250, runningMs: 250, isCollection: true }] },
      "a full garbage collection of the load (250 ms)",
    ],
    [{ stalls: [stall] }, "the node stalled (250 ms, work, during snapshot)"],
    [{ stalls: [{ ...stall, endAtMs: 9_000 }] }, "unexplained"],
    [{ pauses: [{ ...pause, ms: 180 }] }, "the load paused (180 ms, running for 2)"],
    [{ steals: [steal, { ...steal, endAtMs: 10_000 }] }, "steal time (200 ms)"],
    [
      { pauses: [pause], steals: [steal] },
      "unexplained; the load paused (100 ms, running for 2); steal time (100 ms)",
    ],
  ])("with the events %j, are described as: %s", (events, words) => {
    const peak = { endAtMs: 10_000, ms: 300, kinds: [], deliveries: 1 };
    expect(explain(peak, { ...hour(), ...events })).toEqual({
      words,
      isExplained: !words.startsWith("unexplained"),
    });
  });
});

it("a run of the one-hour benchmark, shortened to seconds, fills the store and passes every delivery check", {
  timeout: 600_000,
}, async () => {
  const out = temporaryDirectory("hour-out");
  const options = "--minutes 0.1 --scale 0.02 --retention-mib 35 --file-mib 17 --noise-bytes 4000".split(" ");
  const args = [sourceFile("load/bench/main.ts"), "hour", ...options, "--out", out];
  const child = await Child.start(process.execPath, args, { endsItsChildren: true });
  expect(await child.exited, child.tail).toBe(0);
  const { outcomes, samples, first } = readRun(out);
  expect(KIND_NAMES.map((kind) => outcomes![kind].proof)).toEqual(KIND_NAMES.map(() => "ok"));
  expect(first.removed).toBeGreaterThan(0);
  expect(samples).toHaveLength(6);
  expect(samples[5]!.descriptors).toBeGreaterThan(160);
  expect(readFileSync(join(out, "node.log"), "utf8")).toContain('"msg":"ready"');
  expect(existsSync(join(out, "steady-hour.svg"))).toBe(true);
});
