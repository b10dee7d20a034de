/** Runs the commands of docs/backends/schedules.md in order, in one shell. */
import { expect, it } from "vitest";
import { findProgram } from "../../../load/lib/paths.ts";
import { readText } from "../../tidy/source.ts";
import { needs } from "../cli/pseudo-terminal.ts";
import { ask } from "../http/access/closed-host.ts";
import { commandsIn } from "./doc-commands.ts";
import { Shell } from "./shell.ts";

it("the commands of docs/backends/schedules.md leave two delayed messages and only the nightly schedule", {
  timeout: 120_000,
}, async (context) => {
  needs(context, "curl");
  if (findProgram("mosquitto_pub") === null) context.skip("mosquitto_pub is not installed here");
  const shell = await Shell.open();
  await shell.type(["npx jangada serve"]);
  const printed = await shell.type(
    commandsIn(readText("docs/backends/schedules.md")).map(({ text }) => text),
  );
  expect(printed).toMatch(/\nlamp\/off\thall\t.*\ncancelled hall of lamp\/off\n.*"key":"hall".*"count":1/s);
  const waiting = await shell.type(["npx jangada delayed ls lamp/off"]);
  expect(waiting).toMatch(/^lamp\/off\t.*\nlamp\/off\thall\t.*\n$/);
  const { json } = await ask(shell.localised("http://127.0.0.1:8080"), "GET /delayed?topic=jobs/%23");
  expect(json.delayed).toMatchObject([{ key: "nightly", cron: "0 3 * * *", zone: "Europe/Berlin" }]);
});
