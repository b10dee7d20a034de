/** Compares the import of many ACL files with deny lines against a real mosquitto. `TEST_SEED` selects the files. */
import { expect, it } from "vitest";
import { compareAclFiles } from "./acl-comparison.ts";
import { mosquittoOr } from "./support.ts";

const FILES = 200;

it("200 imported ACL files with deny lines allow what mosquitto allows, except as reported", {
  timeout: 900_000,
}, async ({ skip }) => {
  const tally = await compareAclFiles(mosquittoOr(skip), Number(process.env["TEST_SEED"] || 1), FILES);
  process.stdout.write(`${JSON.stringify(tally)}\n`);
  expect(tally.files).toBe(FILES);
  // An import that left everything out and reported it would pass the comparison, but not this.
  expect(tally.forImportedUsers).toBeLessThan(FILES / 4);
});
