/** Runs the notification commands of docs/devices/alarms.md in one shell, with a mock in place of each service. */
import { expect, it } from "vitest";
import { PRESET_NAMES } from "../../../src/base/texts/notification-presets.ts";
import { notificationService } from "../../support/notification-services.ts";
import { readText } from "../../tidy/source.ts";
import { commandsIn, textUnder } from "./doc-commands.ts";
import { Shell } from "./shell.ts";

it("the notification commands of docs/devices/alarms.md work, and each service gets an alarm", {
  timeout: 120_000,
}, async () => {
  const shell = await Shell.open();
  const services = await Promise.all(PRESET_NAMES.map(notificationService));
  const commands = commandsIn(textUnder(readText("docs/devices/alarms.md"), "Notifications")).map(
    ({ text }) => {
      const service = services[PRESET_NAMES.findIndex((name) => text.includes(`--preset ${name}`))];
      return text
        .replace(/--to \S+/, () => `--to ${service!.address}`)
        .replace("YOUR-CHAT", () => service!.chat);
    },
  );
  const added = commands.findLastIndex((text) => text.includes("--to")) + 1;
  await shell.type(["npx jangada serve", ...commands.slice(0, added)]);
  await shell.type(["npx jangada alarm set leak cellar --when '= 1'", "npx jangada pub cellar 1"]);
  await expect
    .poll(() => services.map(({ texts }) => texts.at(-1)))
    .toEqual(Array(4).fill("leak: cellar is 1."));
  expect(await shell.type(commands.slice(added))).toMatch(/preset\W+ntfy/);
});
