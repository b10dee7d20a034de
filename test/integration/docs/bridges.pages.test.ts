/** Runs the commands of docs/devices/bridges.md in order against a real node, with a second node as the remote broker. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, it, onTestFinished } from "vitest";
import { quoted } from "../../../common/format.ts";
import { startTestNode } from "../../support/test-node.ts";
import { readText } from "../../tidy/source.ts";
import { startJangada } from "../bridge/brokers.ts";
import { sideAt } from "../bridge/support.ts";
import { emptyFolder, needs } from "../cli/pseudo-terminal.ts";
import { PROGRAM } from "../cli/support.ts";
import { commandsIn } from "./doc-commands.ts";

const COMMANDS = commandsIn(readText("docs/devices/bridges.md"));

it("the commands of docs/devices/bridges.md work as documented", { timeout: 120_000 }, async (context) => {
  needs(context, "curl");
  const other = await startJangada();
  const { url, mqttPort, close } = await startTestNode();
  onTestFinished(close);
  const [near, far] = [await sideAt(`mqtt://127.0.0.1:${mqttPort}`, "#"), await sideAt(other, "#")];
  const left = new Set(COMMANDS.map(({ section }) => section));
  const run = async (section: string): Promise<string> => {
    left.delete(section);
    const lines = COMMANDS.filter((command) => command.section === section).map(({ text }) =>
      text
        .replace("npx jangada", `${quoted(process.execPath)} ${quoted(PROGRAM)}`)
        .replace("http://127.0.0.1:8080", url)
        .replace("mqtt://127.0.0.1:1884", other),
    );
    const options = { cwd: emptyFolder(), env: { PATH: process.env["PATH"], JANGADA_URL: url } };
    return (await promisify(execFile)("sh", ["-ec", lines.join("\n")], options)).stdout;
  };

  expect(await run("Creating a bridge")).toMatch(
    /^added cloud\nconnected over MQTT 5.0\n.*link.connected: true\n.*"prefix":"site-7\/"/s,
  );
  await far.hears("site-7/sensors/hall 21.5");
  await far.say("site-7/commands/open now");
  await near.hears("sensors/hall 21.5", "commands/open now");

  expect(await run("Topic mapping")).toBe("changed cloud\nconnected over MQTT 5.0\n");
  await near.say("alarms/fire hall");
  await expect.poll(() => far.heard.at(-1), { timeout: 10_000 }).toBe("all-sites/alarms/fire hall");
  await far.say("time/utc noon");
  await expect.poll(() => near.heard.at(-1), { timeout: 10_000 }).toBe("clock noon");

  expect(await run("Monitoring and managing a bridge")).toBe("paused cloud\nresumed cloud\nremoved cloud\n");
  expect([...left]).toEqual([]);
});
