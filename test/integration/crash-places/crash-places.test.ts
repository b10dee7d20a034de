/** Tests that a node recovers from being killed at a few chosen places in its code. `npm run campaign crash-places` tries them all. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeEach, describe, expect, test } from "vitest";
import { CRASH_POINTS } from "../../../cluster/ready-loop.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { sample } from "../../support/effort.ts";
import { needsLinux } from "../../support/linux.ts";
import { SingleNode } from "./single.ts";
import { Table } from "./table.ts";

/** How long to wait for a crash. It is generous, because the node reaches every point below but a busy machine delays that. */
const LOAD_MS_MAX = 60_000;
const PLACES = [
  "before rename ./node.json.tmp",
  "after commit of the state",
  "before fdatasync ./groups/N/messages/N.seg",
  "before rename ./groups/N/log/N.seg",
  "before rename ./groups/N/snapshots/tmp-N",
];

beforeEach((context) => needsLinux(context, "/proc/self/fd"));

describe("a node that is killed at a crash point", () => {
  const directory = temporaryDirectory("crash-places");
  const node = new SingleNode(directory, LOAD_MS_MAX);
  afterAll(() => removeDirectory(directory));

  test.each(sample(PLACES.slice(0, 2), PLACES))(
    "%s keeps every acknowledged message exactly once after the restart",
    async (point) => {
      const { hit, violations } = await node.crashAt({ point, ordinal: 1 });
      expect(violations).toEqual([]);
      expect(hit).toBe(true);
    },
    2 * LOAD_MS_MAX,
  );
});

test("a node that fails to start is reported as a violation, with its error", async () => {
  const directory = temporaryDirectory("crash-places");
  const noDirectory = join(directory, "file");
  writeFileSync(noDirectory, "");
  const { hit, violations } = await new SingleNode(noDirectory).crashAt({ point: "applied", ordinal: 1 });
  expect(hit).toBe(false);
  expect(violations).toEqual([{ kind: "stuck", detail: expect.stringContaining("directory_unusable") }]);
  removeDirectory(directory);
});

test("the results table lists the crash points that no round reached, separately for one node and for three", () => {
  const table = new Table();
  for (const point of CRASH_POINTS) table.add("one node", point, point !== "compacted", 0);
  expect(table.unreached("one node")).toEqual(["compacted"]);
  table.add("one node", "compacted", true, 0);
  expect(table.unreached("one node")).toEqual([]);
  expect(table.unreached("one of three")).toEqual([...CRASH_POINTS]);
});
