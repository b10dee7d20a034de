/** Runs the commands of docs/backends/webhooks.md in order, in one shell. */
import { expect, it } from "vitest";
import { readText } from "../../tidy/source.ts";
import { commandsIn } from "./doc-commands.ts";
import { Shell } from "./shell.ts";

it("the commands of docs/backends/webhooks.md work as documented", { timeout: 120_000 }, async () => {
  const shell = await Shell.open();
  const printed = await shell.type(commandsIn(readText("docs/backends/webhooks.md")).map(({ text }) => text));
  expect(printed.match(/whsec_\S{20,}/g)).toHaveLength(2);
});
