import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { publishMessage } from "../../support/http-calls.ts";
import { startTestNode } from "../../support/test-node.ts";
import { run } from "../cli/support.ts";

it("a backup overwrites an earlier file from the same cluster, but keeps one from another cluster", async () => {
  const folder = testDirectory("backups");
  const file = join(folder, "nightly.backup");
  const node = await autoClose(startTestNode());
  for (const payload of ["monday", "tuesday"]) {
    await publishMessage(node.url, "orders", payload);
    expect(await run(["backup", file, "--url", node.url])).toMatchObject({ code: 0, stderr: "" });
  }
  expect(readdirSync(folder)).toEqual(["nightly.backup"]);
  const good = readFileSync(file);

  const wiped = await autoClose(startTestNode());
  const { code, stderr } = await run(["backup", file, "--url", wiped.url]);
  await run(["backup", file, "--url", wiped.url]);
  const [, kept = "", ...others] = readdirSync(folder).sort();
  expect([code, others]).toEqual([0, []]);
  expect(stderr).toMatch(new RegExp(`another cluster.*${kept}`));
  expect(readFileSync(join(folder, kept))).toEqual(good);
});
