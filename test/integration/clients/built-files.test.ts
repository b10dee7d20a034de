/**
 * Tests that the built client is one flat folder with the modules and exports of 1.2.0, whatever folders its source
 * has. Apps serve and import those files by name.
 */
import { readdirSync } from "node:fs";
import { pathToFileURL } from "node:url";
import { expect, it } from "vitest";
import { builtFile } from "../../../load/lib/paths.js";
import { autoClose } from "../../support/cleanup.js";
import { startTestNode } from "../../support/test-node.js";
import { readText } from "../../tidy/source.js";

/** Internals of 1.2.0 that no entry point exported, and whose code has since been replaced. */
const REMOVED_MODULES = ["batch-sender", "caller", "opaque-tokens", "write-order"];
const REMOVED_EXPORTS = [
  "checkDelaySupport",
  "checkEventSupport",
  "JOB",
  "TIMER_MS_MAX",
  "unloadListeners",
  "presenceLists",
  "isLongBacklog",
  "SERIAL_REQUESTS_MAX",
  "hasChangingCredentials",
  "warnOfEndlessWait",
  "channel",
  "streamName",
  "tabs",
];

const RELEASED = readText("test/integration/clients/built-files-1.2.0.txt")
  .trim()
  .split("\n")
  .map((line) => {
    const [name = "", ...exported] = line.split(/:? |:$/).filter((word) => word !== "");
    return { name, exported: exported.filter((it) => !REMOVED_EXPORTS.includes(it)) };
  })
  .filter(({ name }) => !REMOVED_MODULES.includes(name));

it.each([
  ["client", [".js", ".d.ts"]],
  ["pages/assets/js/src", [".js"]],
])("dist/%s is flat, and has the files and exports of 1.2.0", async (folder, extensions) => {
  const entries = readdirSync(builtFile(folder), { withFileTypes: true });
  expect(entries.filter((entry) => !entry.isFile())).toEqual([]);
  const files = entries.map(({ name }) => name);
  expect(files).toEqual(
    expect.arrayContaining(RELEASED.flatMap(({ name }) => extensions.map((it) => name + it))),
  );
  for (const file of files) {
    const imported = readText(`dist/${folder}/${file}`).match(/(?<=")\.\.?\/[^"]+\.js(?=")/g) ?? [];
    expect(
      imported.filter((path) => !files.includes(path.slice("./".length))),
      file,
    ).toEqual([]);
  }
  for (const { name, exported } of RELEASED) {
    const module: object = await import(pathToFileURL(builtFile(folder, `${name}.js`)).href);
    expect(Object.keys(module), name).toEqual(expect.arrayContaining(exported));
  }
});

it("a node serves each of those modules under /assets/js/src", async () => {
  const { url } = await autoClose(startTestNode());
  for (const { name } of RELEASED) {
    const response = await fetch(`${url}/assets/js/src/${name}.js`);
    expect(await response.text(), name).toBe(readText(`dist/pages/assets/js/src/${name}.js`));
  }
});
