/** Every campaign and benchmark in the short form of docs/campaigns.md, as it is written: it ends with 0, and has something to show. */
import { expect, it } from "vitest";
import { run } from "../../../load/campaigns/compose/engine.js";
import { commandsOf } from "../../integration/docs/doc-commands.js";
import { readText } from "../../tidy/source.js";

const COMMAND_MS_MAX = 1_200_000;

const commands = ["Campaigns", "Suites that need other programs", "Benchmarks"].flatMap((section) =>
  commandsOf(readText("docs/campaigns.md"), section),
);

it.each(commands.filter((command) => command !== "npm run suite deploy"))("%s", async (command) => {
  const said = await run("sh", ["-c", command], {}, COMMAND_MS_MAX);
  // npm repeats the command in lines that begin so.
  expect(said.split("\n").filter((line) => !line.startsWith("> "))).not.toEqual([]);
});
