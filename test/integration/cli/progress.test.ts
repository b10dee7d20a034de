/** Tests the progress line of a long-running command. */
import { expect, it } from "vitest";
import { progressText } from "../../../src/cli/base/progress.ts";

it.each([
  ["when the total is unknown", { published: 1_500, fraction: null }, 1_000, "1,500 published, 1,500/s"],
  ["at the beginning", { published: 0, fraction: 0 }, 5_000, "[                    ] 0 published, 0/s"],
  [
    "when it is too early for an estimate",
    { published: 5, fraction: 0.5 },
    500,
    "[##########          ] 5 published, 10/s",
  ],
  [
    "with an estimate of the remaining time",
    { published: 60, fraction: 0.25 },
    30_000,
    "[#####               ] 60 published, 2/s, 1.5 min to go",
  ],
  ["at the end", { published: 60, fraction: 1 }, 60_000, "[####################] 60 published, 1/s"],
])("the progress line shows the message count and the rate %s", (_when, progress, elapsedMs, text) => {
  expect(progressText(progress, elapsedMs)).toBe(text);
});
