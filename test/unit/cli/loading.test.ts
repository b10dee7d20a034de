/** Tests the lists of commands, and that a client command loads little code. */
import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { builtFile } from "../../../load/lib/paths.ts";
import { CLIENT_COMMANDS } from "../../../src/cli/client-commands.ts";
import { COMMAND_NAMES, loadCommands } from "../../../src/cli/commands.ts";
import { DEFAULT_DIRECTORY } from "../../../src/cli/remote/local-nodes.ts";
import { SETTINGS } from "../../../src/config/settings.ts";
import { testDirectory } from "../../support/cleanup.ts";

/** Returns the URLs of the scripts that the built program loads, which V8's coverage report lists. */
function scriptsOf(...args: string[]): string[] {
  const folder = testDirectory("coverage");
  const options = { env: { NODE_V8_COVERAGE: folder } };
  expect(spawnSync(process.execPath, [builtFile("jangada.js"), ...args], options).status).toBe(0);
  const { result } = JSON.parse(readFileSync(join(folder, readdirSync(folder)[0]!), "utf8"));
  return result.map(({ url }: { url: string }) => url);
}

it.each(["pub", "sub", "user"])("%s loads few files and bytes, and neither TLS nor Node's fetch", (name) => {
  const scripts = scriptsOf(name, "--help");
  const sizes = scripts.filter((url) => url.startsWith("file:")).map((url) => statSync(new URL(url)).size);
  expect(sizes.length).toBeLessThan(25);
  expect(sizes.reduce((sum, size) => sum + size)).toBeLessThan(800_000);
  expect(scripts).toContain("node:http");
  expect(scripts.filter((url) => /undici|^node:tls$/.test(url))).toEqual([]);
});

it("the help lists every command under its own name", async () => {
  expect((await loadCommands()).map(({ name }) => name)).toEqual(COMMAND_NAMES);
  expect(COMMAND_NAMES).toEqual(expect.arrayContaining(CLIENT_COMMANDS.map(({ name }) => name)));
});

it("the commands look for the data directory where a node puts it", () => {
  expect(DEFAULT_DIRECTORY).toBe(SETTINGS.dataDir.defaultValue);
});
