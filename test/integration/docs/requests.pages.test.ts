/** Runs the commands of docs/devices/requests.md in one shell. They need mosquitto's clients. */
import { expect, it } from "vitest";
import { readText } from "../../tidy/source.ts";
import { commandsIn } from "./doc-commands.ts";
import { Shell } from "./shell.ts";

it("the commands of docs/devices/requests.md work as documented", { timeout: 120_000 }, async () => {
  const shell = await Shell.open();
  const commands = commandsIn(readText("docs/devices/requests.md")).map(({ text }) => text);
  const printed = await shell.type(["npx jangada serve", ...commands]);
  expect(printed).toContain("rebooting");
  expect(printed).toContain('{"id":41,"result":true}');
});
