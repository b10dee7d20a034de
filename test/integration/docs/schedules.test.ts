/** The commands of docs/schedules.md. */
import { expect, it } from "vitest";
import { autoClose } from "../../support/cleanup.js";
import { readText } from "../../tidy/source.js";
import { ask } from "../http/access/closed-host.js";
import { commandsIn } from "./doc-commands.js";
import { Terminal } from "./terminal.js";

it("leave one nightly report, and no sweep", async () => {
  const terminal = await autoClose(Terminal.open());
  await terminal.type(["npx jangada serve"]);
  await terminal.type(commandsIn(readText("docs/schedules.md")).map(({ text }) => text));
  const { json } = await ask(`http://127.0.0.1:${terminal.ports.http}`, "GET /delayed?topic=jobs/%23");
  expect(json.delayed).toMatchObject([{ key: "nightly", cron: "0 3 * * *", zone: "Europe/Berlin" }]);
});
