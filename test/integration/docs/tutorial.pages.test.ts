/** Checks that the tutorial's commands print what the page shows. commands.pages.test.ts runs those for the cluster. */
import { expect, it } from "vitest";
import { findProgram } from "../../../load/lib/paths.ts";
import { readText } from "../../tidy/source.ts";
import { commandsOf, textUnder } from "./doc-commands.ts";
import { Shell } from "./shell.ts";

const PAGE = readText("docs/start/tutorial.md");

/** Removes what differs between runs: timestamps, and the tag at the end of an event id. */
const comparable = (text: string): string =>
  text
    .replace(/\d{13}/g, "TIME")
    .replace(/(?<=\d-\d-)\w+/g, "TAG")
    .trim();

const shownIn = (section: string): string[] =>
  [...textUnder(PAGE, section).matchAll(/```text\n(.*?)```/gs)].map(([, text = ""]) => comparable(text));

it("the tutorial shows the real output of its steps with one node", { timeout: 60_000 }, async (context) => {
  for (const program of ["curl", "mosquitto_pub"])
    if (findProgram(program) === null) context.skip(`${program} is not installed here`);
  const shell = await Shell.open();
  await shell.type(["npx jangada serve"]);
  const printedBy = async (...commands: string[]): Promise<string> =>
    comparable(await shell.type(commands.map((command) => command.replace(/^curl/, "curl -s"))));

  const [publish = "", stream = ""] = commandsOf(PAGE, "Publish and subscribe");
  // The stream stays open, so it runs in the background, and the test reads its output from a file.
  const [published, streamed] = shownIn("Publish and subscribe");
  expect(await printedBy(publish)).toBe(published);
  await printedBy(`${stream} > events & true`);
  await expect
    .poll(async () => (await printedBy("cat events || true")).slice(0, streamed?.length))
    .toBe(streamed);

  const thermometer = "Connect a thermometer";
  expect([await printedBy(...commandsOf(PAGE, thermometer))]).toEqual(shownIn(thermometer));

  const offline = "Receive messages sent while offline";
  const [subscribe = "", ...doors] = commandsOf(PAGE, offline);
  expect([await printedBy(`${subscribe} -E`, ...doors, `${subscribe} -C 2`)]).toEqual(shownIn(offline));
});
