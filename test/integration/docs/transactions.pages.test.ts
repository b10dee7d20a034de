/** Runs the commands of docs/backends/transactions.md. */
import { expect, it } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { readText } from "../../tidy/source.ts";
import { ask } from "../http/access/closed-host.ts";
import { commandsIn } from "./doc-commands.ts";
import { Terminal } from "./terminal.ts";

it("the commands of docs/backends/transactions.md leave the documented retained values", async () => {
  const terminal = await autoClose(Terminal.open());
  await terminal.type(["npx jangada serve"]);
  const lines = commandsIn(readText("docs/backends/transactions.md")).map(({ text }) => text);
  const ofMqtt = lines.splice(lines.findIndex((line) => line.startsWith("mosquitto_")));
  // The non-MQTT commands share one shell, because they set a variable and one spans several lines.
  await terminal.type([["set -e", ...lines].join("\n"), ...ofMqtt]);
  const { json } = await ask(`http://127.0.0.1:${terminal.ports.http}`, "GET /retained?topic=%23");
  // Ignore the lock's topic, because the lock may have expired on a busy machine.
  expect(json.messages.filter(({ topic }: { topic: string }) => topic !== "locks/report")).toMatchObject([
    { topic: "door/owner", payload: "panel-1" },
    { topic: "hall/state", payload: '{"target":21,"fan":{"speed":2}}' },
    { topic: "seats/12a", payload: "order 17" },
  ]);
});
