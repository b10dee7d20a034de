/**
 * Runs the Home Assistant recipe of docs/devices/alarms.md against the real core. It needs a `python` that has Home
 * Assistant, which `.ci/release home-assistant` installs.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { freePort } from "../../../load/lib/support.ts";
import { commandsIn } from "../../integration/docs/doc-commands.ts";
import { Shell } from "../../integration/docs/shell.ts";
import { parse, stringify } from "../../support/yaml.ts";
import { readText } from "../../tidy/source.ts";

const PAGE = readText("docs/devices/alarms.md");
const DRIVER = join(repositoryRoot(), "load/campaigns/home-assistant/rest_api.py");
const HOUR_MS = 3_600_000;
const TIMEOUT_MS = 120_000;

async function startHomeAssistant(directory: string) {
  const script = parse(/```yaml\n(.*?)```/s.exec(PAGE)![1]!);
  writeFileSync(join(directory, "configuration.yaml"), stringify({ script: { [script.alias]: script } }));
  const port = await freePort();
  const child = await Child.start("python", ["-I", DRIVER, directory, String(port)]);
  onTestFinished(async () => void (await child.stop("SIGKILL")));
  const notified: string[] = [];
  child.onLine((line) => notified.push(...(/^notified (.*)/.exec(line)?.slice(1) ?? [])));
  const token = await child.waitForLine((line) => /^token (.*)/.exec(line)?.[1], TIMEOUT_MS, "it listened");
  async function step(name: string): Promise<void> {
    const done = child.waitForLine((line) => line === `done ${name}` || undefined, TIMEOUT_MS, name);
    child.write(name);
    await done;
  }
  return { origin: `http://127.0.0.1:${port}`, token, notified, step };
}

it("Home Assistant acknowledges an alarm only once it has notified the phone", async () => {
  const shell = await Shell.open();
  const home = await startHomeAssistant(shell.folder);
  const recipe = commandsIn(PAGE)
    .find(({ text }) => text.includes("/api/services/"))!
    .text.replace(/http:\/\/[^/]+/, home.origin)
    .replace("YOUR-TOKEN", home.token);
  const url = /http:\S+/.exec(recipe)![0];
  async function statusOf(
    address: string,
    token = home.token,
    body = '{"text":"lost","since":0}',
  ): Promise<number> {
    const headers = { authorization: `Bearer ${token}` };
    const response = await fetch(address, { method: "POST", headers, body });
    await response.arrayBuffer();
    return response.status;
  }
  await shell.type(["npx jangada serve", "npx jangada alarm set leak 'house/+' --when '= wet'", recipe]);

  const steps = ["load api", "load script", "load notify", "add_phone", "connect_phone", "restore_push"];
  for (const [nth, step] of steps.entries()) {
    await shell.type([`npx jangada pub house/${nth} wet`]);
    expect(await statusOf(url), `before ${step}`).toBeGreaterThanOrEqual(400);
    await home.step(step);
  }
  expect([await statusOf(`${url}_typo`), await statusOf(url, "wrong")]).toEqual([400, 401]);
  await expect
    .poll(() => home.notified.map((text) => text.replace(/ It has been so .*/, "")).toSorted(), {
      timeout: TIMEOUT_MS,
    })
    .toEqual(steps.map((_, nth) => `leak: house/${nth} is wet.`));

  const nowMs = Date.now();
  for (const times of [{ since: nowMs - 3 * HOUR_MS }, { since: nowMs, readingTime: nowMs - 48 * HOUR_MS }])
    expect(await statusOf(url, home.token, JSON.stringify({ text: "Wet.", ...times }))).toBe(200);
  await expect
    .poll(() => home.notified.slice(steps.length), { timeout: TIMEOUT_MS })
    .toEqual(["Wet. It has been so for 3 hours.", "Wet. The reading is dated 2 days ago."]);
});
