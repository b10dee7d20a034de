/** The commands of docs/failed-jobs.md in one shell, in their order. */
import { expect, it } from "vitest";
import { readText } from "../../tidy/source.js";
import { commandsIn } from "./doc-commands.js";
import { Shell } from "./shell.js";

it("the commands of docs/failed-jobs.md work as documented", { timeout: 120_000 }, async () => {
  const shell = await Shell.open();
  const printed = await shell.type(commandsIn(readText("docs/failed-jobs.md")).map(({ text }) => text));
  expect(printed).toMatch(/\tmail\/rui\tattempts 1\tnext \S+\t.*3/);
  expect(printed).toContain("payload: hello");
  expect(printed).toMatch(/\tmail\/rui\tattempts 2\tdied /);
  expect(printed).toContain("discarded 0 dead letters");
  expect(printed).toContain('{"jobs":[],"next":null}');
});
