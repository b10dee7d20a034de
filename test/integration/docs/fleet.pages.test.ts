/** Runs the commands of docs/devices/fleet.md in order, with mosquitto's clients as the devices. */
import { expect, it } from "vitest";
import { findProgram } from "../../../load/lib/paths.ts";
import { readText } from "../../tidy/source.ts";
import { commandsIn, commandsOf } from "./doc-commands.ts";
import { Shell } from "./shell.ts";

const PAGE = readText("docs/devices/fleet.md");

/** Each section with commands, and what they print. */
const SECTIONS: readonly (readonly [string, RegExp])[] = [
  ["Adding a device with a password", /\ndevices\/dev-17\/heat 21\.5\n$/],
  ["Sending commands to an offline device", /\nreboot\n.*client dev-17: (?:acknowledged|pending)/s],
  ["Per-device permissions", /announcements.*backend.*dev-99/s],
  ["Troubleshooting a device", /^dev-17: offline\n.*\nrefused: .*devices\/dev-18\/heat/s],
  ["Ingesting telemetry in order", /first 2 levels\tno subscribers.*^devices\/dev-17\/heat 21\.5$/ms],
  ["Storing readings in PostgreSQL", /postgresql/],
  ["Detecting disconnects with a last will", /^\{"interval": 60\}\n.*offline\n$/s],
  ["Tracking which devices are online", /"connected":true.*\n.*"connected":false.*"reason":"disconnected"/],
];

it("the commands of docs/devices/fleet.md work as documented", { timeout: 120_000 }, async (context) => {
  if (findProgram("mosquitto_pub") === null) context.skip("mosquitto_pub is not installed here");
  expect([...new Set(commandsIn(PAGE).map(({ section }) => section))]).toEqual(
    SECTIONS.map(([name]) => name),
  );
  const shell = await Shell.open();
  for (const [section, printed] of SECTIONS)
    expect(await shell.type(commandsOf(PAGE, section)), section).toMatch(printed);
});

it("the README's commands for connecting a real device work as documented", {
  timeout: 60_000,
}, async (context) => {
  if (findProgram("mosquitto_pub") === null) context.skip("mosquitto_pub is not installed here");
  const shell = await Shell.open();
  await shell.type(commandsOf(readText("README.md"), "Connect a real device"));
  const read = "npx jangada sub house/kitchen --retained --count 1 --data-dir data/house";
  expect(await shell.type([read])).toBe("21.5\n");
  // The other guides use the default data directory, so a node started there must still work without authentication.
  const publish = "curl -sf -d hello http://127.0.0.1:8080/topics/room/messages";
  expect(await shell.type(["npx jangada serve", publish])).toContain('"offset":0');
});
