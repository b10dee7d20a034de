/** Checks that a message does not come to cost more function calls unnoticed. See load/bench/message-path.ts. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { repositoryRoot } from "../../load/lib/paths.ts";

/** The count at the time of the last change here. */
const CALLS = 1_244;
const TOLERANCE = 0.03;

test("one QoS 1 message makes about as many calls as recorded", async () => {
  const args = ["load/bench/message-path.ts", "--no-timers"];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: repositoryRoot() });
  const calls = Number(/([\d,]+) calls/.exec(stdout)?.[1]?.replaceAll(",", ""));
  expect(calls, "`npm run bench path -- --list` shows the calls").toBeLessThan((1 + TOLERANCE) * CALLS);
  expect(calls, "record the lower count").toBeGreaterThan((1 - TOLERANCE) * CALLS);
}, 300_000);
