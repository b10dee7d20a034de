/** The line that shows how far a command has come. */
import { expect, it } from "vitest";
import { progressText } from "../../../src/cli/base/progress.js";

it.each([
  ["without an end in sight", { published: 1_500, fraction: null }, 1_000, "1,500 published, 1,500/s"],
  ["at the beginning", { published: 0, fraction: 0 }, 5_000, "[                    ] 0 published, 0/s"],
  ["too early to foretell", { published: 5, fraction: 0.5 }, 500, "[##########          ] 5 published, 10/s"],
  [
    "on the way",
    { published: 60, fraction: 0.25 },
    30_000,
    "[#####               ] 60 published, 2/s, 1.5 min to go",
  ],
  ["at the end", { published: 60, fraction: 1 }, 60_000, "[####################] 60 published, 1/s"],
])("%s", (_when, progress, elapsedMs, text) => {
  expect(progressText(progress, elapsedMs)).toBe(text);
});
