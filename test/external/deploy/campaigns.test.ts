/** Runs the short campaigns and benchmarks of docs/contributing/campaigns.md. Each must exit with 0 and print a result. */
import { expect, it } from "vitest";
import { run } from "../../../load/campaigns/compose/engine.ts";
import { commandsOf } from "../../integration/docs/doc-commands.ts";
import { readText } from "../../tidy/source.ts";

const COMMAND_MS_MAX = 1_200_000;

const commands = ["Campaigns", "Suites that need other programs", "Benchmarks"].flatMap((section) =>
  commandsOf(readText("docs/contributing/campaigns.md"), section),
);

it.each(commands.filter((command) => command !== "npm run suite deploy"))("%s", async (command) => {
  const said = await run("sh", ["-c", command], {}, COMMAND_MS_MAX);
  // npm echoes the command in lines that start with "> ".
  expect(said.split("\n").filter((line) => !line.startsWith("> "))).not.toEqual([]);
});
