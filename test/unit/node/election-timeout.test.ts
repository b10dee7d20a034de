/** Tests the timings that are derived from `--election-timeout`. */
import { expect, test } from "vitest";
import { timingsFor } from "../../../cluster/transport/timings.ts";
import { defaultConfig } from "../../../src/config/config.ts";
import { raftLimits } from "../../../src/node/ports.ts";

test.each([
  [250, 5, 1_000],
  [1_000, 20, 1_000],
  [1_010, 21, 1_010],
  [10_000, 200, 10_000],
])(
  "an election timeout of %i ms equals %i heartbeats, and allows a peer link to be silent for %i ms",
  (timeoutMs, electionTicks, silenceMs) => {
    const config = { ...defaultConfig(), electionTimeoutMs: timeoutMs };
    expect(raftLimits(config, 0)).toMatchObject({ tickMs: 50, heartbeatTicks: 1, electionTicks });
    expect(timingsFor(timeoutMs).silenceMs).toBeCloseTo(silenceMs);
    expect(timingsFor(timeoutMs).acceptedSilenceMs).toBeCloseTo(3 * silenceMs);
  },
);
