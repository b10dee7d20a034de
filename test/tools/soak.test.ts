/** Tests the soak test's checkers. They must pass a correct run, and find gaps, duplicates, reordering and memory growth. */

import { beforeEach, describe, expect, it } from "vitest";
import type { Sample } from "../../load/campaigns/soak/figures.ts";
import { trendOf } from "../../load/campaigns/soak/growth.ts";
import { Register } from "../../load/campaigns/soak/register.ts";
import { payloadOf, RowReader, Rows } from "../../load/campaigns/soak/rows.ts";
import { Timetable } from "../../load/campaigns/soak/timetable.ts";
import { slopeWithin } from "../../load/lib/slope.ts";

describe("the checker of a retained value, where write 2 succeeded, write 3 was refused, and writes 1 and 4 got no response", () => {
  it.each([
    [[1, 1, 2, 4], 4, []],
    [[2], 2, []],
    [[1, 2, 1], 2, ["reordered"]],
    [[1], 2, ["missing"]],
    [[2, 3], 3, ["refused_but_stored"]],
    [[2, 5], 2, ["phantom"]],
    [[1, 2], 1, ["wrong_answer"]],
    [[2, 4], 2, ["wrong_answer"]],
  ])("given the log %j and the retained value %i, reports %j", (log, retained, faults) => {
    const found: string[] = [];
    const register = new Register("door", (kind) => found.push(kind));
    register.next();
    register.settle(register.next(), "ok");
    register.settle(register.next(), "refused");
    register.next();
    for (const number of log) register.take(number);
    register.beginRead()(retained);
    register.judge();
    expect(found).toEqual(faults);
  });
});

describe("the checker of delayed messages", () => {
  it.each([
    [["due"], []],
    [["due", "open"], []],
    [[], ["missing"]],
    [["due", "due"], ["doubled"]],
    [["due", "cancelled"], ["phantom"]],
    [["due", "stranger"], ["phantom"]],
    [["due", "in an hour"], ["early"]],
  ])("given the arrivals %j, reports %j", (arrivals, faults) => {
    const found: string[] = [];
    const timetable = new Timetable((kind) => found.push(kind));
    for (const fate of ["due", "open", "cancelled"] as const) timetable.add(fate, 0).fate = fate;
    timetable.add("in an hour", 3_600_000);
    for (const payload of arrivals) timetable.take(payload);
    timetable.judge();
    expect(found).toEqual(faults);
  });
});

describe("the checker of publishers' sequences", () => {
  let found: string[];
  let rows: Rows;
  let position: number;
  const take = (reader: RowReader, row: string, ...numbers: readonly number[]): void => {
    for (const number of numbers) {
      position += 1;
      reader.take(`id-${position}`, payloadOf(row, number, 50));
    }
  };
  const reader = (mayMiss = false): RowReader => new RowReader("one", rows, mayMiss);

  beforeEach(() => {
    found = [];
    position = 0;
    rows = new Rows((_, detail) => found.push(detail));
  });

  it("accepts complete sequences that are interleaved", () => {
    const one = reader();
    take(one, "a", 0, 1);
    take(one, "b-1", 7, 8);
    take(one, "a", 2);
    rows.acknowledged("a", 2);
    rows.acknowledged("b-1", 8);
    expect([found, rows.lacking(one.seen), rows.acknowledgedCount]).toEqual([[], [], 12]);
  });

  it.each<[string, readonly number[], string]>([
    ["a gap", [0, 1, 3], "one: a: 3 comes after 1, and no gap was told"],
    ["a duplicate", [0, 1, 1], "one: a: 1 comes after 1"],
    ["a reordering", [0, 2, 1], "one: a: 1 comes after 2"],
  ])("reports %s", (_name, numbers, what) => {
    take(reader(), "a", ...numbers);
    expect(found).toContain(what);
  });

  it("lists the acknowledged messages that are still missing at the end", () => {
    const one = reader();
    take(one, "a", 0, 1);
    rows.acknowledged("a", 3);
    rows.acknowledged("b", 0);
    expect(rows.lacking(one.seen)).toEqual(["a: 1 of 3", "b: -1 of 0"]);
  });

  it("reports two messages with one id, and a message that nobody published", () => {
    reader().take("7", payloadOf("a", 0, 20));
    reader().take("7", payloadOf("a", 1, 20));
    reader().take("8", "something else");
    expect(found).toEqual([
      "one: id 7 is a:1, and was a:0 elsewhere",
      'one: nobody published "something else"',
    ]);
  });

  it("allows a slow reader to skip messages once per gap notice, and allows other readers no gap notice", () => {
    const slow = reader(true);
    take(slow, "a", 0);
    slow.tellGap("told");
    take(slow, "a", 5);
    expect(found).toEqual([]);
    take(slow, "a", 9);
    expect(found).toHaveLength(1);
    reader().tellGap("told");
    expect(found).toHaveLength(2);
  });
});

describe("the trend of disk usage", () => {
  const SECONDS = 3_600;
  /** Builds samples of a node that never restarts, and of one that restarts every five minutes and regrows. */
  function samples(own: (atSeconds: number) => number): Sample[] {
    const all: Sample[] = [];
    for (let atSeconds = 0; atSeconds < SECONDS; atSeconds += 10) {
      const noise = (atSeconds * 7919) % 11;
      const young = atSeconds % 300;
      const level = 150 + own(atSeconds) + noise;
      all.push({ node: 1, atSeconds, ageSeconds: atSeconds, values: { "disk, MiB": level } });
      const grown = level - 80 + Math.min(80, young);
      all.push({ node: 2, atSeconds, ageSeconds: young, values: { "disk, MiB": grown } });
    }
    return all;
  }

  it("is flat when usage grows only just after a restart", () => {
    const trend = trendOf(
      samples(() => 0),
      "disk, MiB",
      SECONDS,
    );
    expect(trend.isFlat).toBe(true);
    expect(Math.abs(trend.gain)).toBeLessThan(2);
  });

  it("is not flat when usage grows steadily, across restarts too", () => {
    const trend = trendOf(
      samples((atSeconds) => atSeconds / 30),
      "disk, MiB",
      SECONDS,
    );
    expect(trend.isFlat).toBe(false);
    expect(trend.gain).toBeCloseTo(60, -1);
  });

  it("is flat when usage grows in the first half and falls in the second", () => {
    const falling = samples(
      (atSeconds) => Math.min(atSeconds, 1_800) / 10 - Math.max(0, atSeconds - 1_800) / 100,
    );
    expect(trendOf(falling, "disk, MiB", SECONDS).isFlat).toBe(true);
  });

  it("is not reported as flat when there are too few samples", () => {
    expect(
      trendOf(
        samples(() => 0),
        "sockets",
        SECONDS,
      ),
    ).toMatchObject({ isFlat: false, gain: 0 });
    expect(slopeWithin([{ group: "a", x: 1, y: 1 }])).toBe(0);
  });

  it("is not skewed by a few outliers", () => {
    const points = Array.from({ length: 60 }, (_, x) => ({ group: "a", x, y: x >= 55 ? 500 : x }));
    expect(slopeWithin(points)).toBeCloseTo(1, 0);
  });
});

describe("the trend of the live heap on the node that never restarts", () => {
  type Curve = readonly (readonly [atSeconds: number, heapMiB: number])[];
  /** Samples from the second half of a real ten-minute run. The live heap varies by 3 MiB, and does not grow. */
  const SOUND: Curve = [
    [306, 65.5],
    [317, 64.5],
    [327, 65.0],
    [338, 64.2],
    [349, 63.6],
    [359, 63.9],
    [370, 64.6],
    [381, 64.4],
    [392, 65.1],
    [402, 64.9],
    [413, 65.7],
    [424, 65.7],
    [434, 66.0],
    [445, 66.1],
    [456, 66.3],
    [466, 66.2],
    [477, 66.1],
    [488, 66.1],
    [499, 66.3],
    [510, 66.2],
    [520, 66.1],
    [531, 65.7],
    [542, 64.6],
    [553, 63.2],
    [563, 62.9],
    [574, 63.5],
    [585, 63.8],
    [596, 64.0],
  ];
  /** Samples from the second half of a five-minute run in which each publish leaked 74 bytes. */
  const LEAKING: Curve = [
    [157, 75.0],
    [168, 74.9],
    [179, 75.1],
    [190, 75.5],
    [201, 76.7],
    [212, 77.1],
    [223, 77.5],
    [235, 78.0],
    [246, 78.4],
    [257, 78.8],
    [269, 79.5],
    [290, 78.2],
  ];
  const heapTrend = (curve: Curve, seconds: number): ReturnType<typeof trendOf> => {
    const samples = curve.map(
      ([atSeconds, heapMiB]): Sample => ({
        ...{ node: 1, atSeconds, ageSeconds: atSeconds },
        values: { "live heap, MiB": heapMiB },
      }),
    );
    return trendOf(samples, "live heap, MiB", seconds);
  };

  it("is flat in a run without a leak", () => {
    expect(heapTrend(SOUND, 600).isFlat).toBe(true);
  });

  it("is not flat in a run with a planted leak", () => {
    const trend = heapTrend(LEAKING, 300);
    expect(trend.isFlat).toBe(false);
    // 58,573 publishes of 74 bytes each are 4.1 MiB. Any further gain is noise.
    expect(trend.gain).toBeGreaterThan(4);
  });

  it.each([
    [0, true],
    [10, false],
    [64, false],
  ])(
    "after an hour of 200 publishes a second that leak %d bytes each, is judged flat: %s",
    (bytes, isFlat) => {
      const SECONDS = 3_600;
      const curve = Array.from({ length: SECONDS / 10 }, (_, at) => {
        const [, noise = 0] = SOUND[at % SOUND.length] ?? [];
        return [at * 10, noise + (at * 10 * 200 * bytes) / 1024 / 1024] as const;
      });
      expect(heapTrend(curve, SECONDS).isFlat).toBe(isFlat);
    },
  );
});
