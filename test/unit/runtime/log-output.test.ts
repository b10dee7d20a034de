/** Tests that log lines wait for their reader in order, within a bounded buffer, and how long an exit waits for them. */
import { expect, it } from "vitest";
import { BUFFER_BYTES_MAX, LogOutput } from "../../../src/base/runtime/log-output.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const lineOf = (nth: number): string => `${String(nth).padStart(1_023)}\n`;
const LINES_MAX = BUFFER_BYTES_MAX / 1_024;

/** Returns an output whose reader takes `reader.space` more bytes, and gains `reader.gain` during each sleep. */
function create(code = "EAGAIN") {
  const clock = new ManualClock();
  const reader = { text: "", space: 0, gain: 0 };
  const output = new LogOutput({
    write(bytes) {
      if (reader.space === 0) throw Object.assign(new Error(), { code });
      const count = Math.min(reader.space, bytes.length);
      reader.space -= count;
      reader.text += Buffer.from(bytes.subarray(0, count));
      return count;
    },
    clock,
    later: (delayMs, task) => clock.after(delayMs, task),
    sleep(delayMs) {
      reader.space += reader.gain;
      clock.advance(delayMs);
    },
  });
  const write = (count: number): void => {
    for (let nth = 0; nth < count; nth += 1) output.write(lineOf(nth));
  };
  const lines = (): string[] =>
    reader.text
      .split("\n")
      .map((line) => line.trim())
      .slice(0, -1);
  return { clock, reader, output, write, lines };
}

it("a line is written at once if the reader has space", () => {
  const { reader, write, lines } = create();
  reader.space = Infinity;
  write(2);
  expect(lines()).toEqual(["0", "1"]);
});

it.each(["EAGAIN", "ENOSPC"])(
  "after %s, the reader gets whole lines in order, and a notice of the gap",
  (code) => {
    const { clock, reader, output, write, lines } = create(code);
    reader.space = 1_500;
    write(LINES_MAX + 12);
    clock.advance(30_000);
    expect(output.condition).toEqual({ unreadMs: 30_000, droppedLines: 10 });
    reader.space = Infinity;
    clock.advance(20);
    const rest = Array.from({ length: LINES_MAX }, (_, nth) => String(12 + nth));
    expect(lines()).toEqual(["0", "1", "10 lines were dropped", ...rest]);
    expect(output.condition.unreadMs).toBe(0);
  },
);

it("nothing waits for a reader that has closed its end", () => {
  const { clock, output, write } = create("EPIPE");
  write(2 * LINES_MAX);
  clock.advance(1_000);
  expect(output.condition).toEqual({ unreadMs: 0, droppedLines: 0 });
});

it("an exit waits a second for a reader that takes nothing, and only once", () => {
  const { clock, output, write } = create();
  const begunMs = clock.monotonicMs();
  write(5);
  output.flushBeforeExit();
  output.flushBeforeExit();
  expect(clock.monotonicMs() - begunMs).toBe(1_000);
});

it("at an exit, even a slow reader gets the last lines", () => {
  const { reader, output, write, lines } = create();
  write(LINES_MAX);
  reader.gain = 500;
  output.flushBeforeExit();
  expect(lines().at(-1)).toBe(String(LINES_MAX - 1));
  expect(lines().length).toBeLessThan(50);
});
