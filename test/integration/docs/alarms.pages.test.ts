/** Runs the commands of docs/devices/alarms.md in one shell, with a mock in place of Home Assistant. */
import { expect, it } from "vitest";
import { type Call, receiver } from "../../support/endpoints.ts";
import { parse } from "../../support/yaml.ts";
import { readText } from "../../tidy/source.ts";
import { commandsIn, textUnder } from "./doc-commands.ts";
import { Shell } from "./shell.ts";

const PAGE = readText("docs/devices/alarms.md");
const script = parse(/```yaml\n(.*?)```/s.exec(PAGE)![1]!);
/** The script's template without its condition on the alarm's age, which the test with Home Assistant renders. */
const TEMPLATE = script.sequence[0].data.message.replace(/\s*\{% if .*\{% endif %\}/s, "");

/** For each service path, renders the notification that a request would produce. */
const SERVICES: Record<string, (call: Call, json: Record<string, string>) => string | undefined> = {
  [`/api/services/script/${script.alias}`]: ({ headers }, json) =>
    headers.authorization === "Bearer YOUR-TOKEN"
      ? TEMPLATE.replace(/\{\{ (\w+) \}\}/g, (_: string, name: string) => json[name])
      : undefined,
};

it("the commands of docs/devices/alarms.md work, and markup in a topic name is neutralized in the notification", {
  timeout: 120_000,
}, async () => {
  const [shell, mock] = [await Shell.open(), await receiver()];
  // notifications.pages.test.ts runs the commands for presets.
  const withoutPresets = PAGE.replace(textUnder(PAGE, "Notifications"), "");
  const commands = commandsIn(withoutPresets).map(({ text }) => text.replace(/https?:\/\/[^/]+/, mock.url));
  const recipesEnd = commands.findLastIndex((text) => text.includes(mock.url)) + 1;
  expect(await shell.type(commands.slice(0, recipesEnd))).toMatch(/leak +raised .* true +house\/cellar/);
  await shell.type([`npx jangada pub 'house/<!channel> {{.topic}}' '{"water_leak": true}'`]);
  await expect.poll(() => mock.calls).toHaveLength(2);
  const shown = mock.calls.map((call) =>
    SERVICES[call.path.split("?")[0]!]?.(call, JSON.parse(String(call.body))),
  );
  // The alarm of the cellar was raised before the webhook was added.
  expect(shown).toEqual([
    "leak: water_leak on house/cellar is true.",
    "leak: water_leak on house/＜!channel＞ ｛｛.topic｝｝ is true.",
  ]);
  expect(await shell.type(commands.slice(recipesEnd))).toContain("removed leak");
});
