/** Tests a CSV import's progress line, and what has been stored when a signal interrupts the import. */
import { readdirSync } from "node:fs";
import { expect, it, onTestFinished } from "vitest";
import { testDirectory } from "../../support/cleanup.ts";
import { node as httpServer, json, outcomeOf, start } from "../cli/support.ts";
import { started } from "../edges/stage.ts";
import { minutes } from "../imported-readings/support.ts";
import { importFile } from "./support.ts";

const CONTENT = `time,Wh\n${minutes(0, 12_000)
  .map(({ time }) => `${time},1\n`)
  .join("")}`;
const AS_TERMINAL = "--import=data:text/javascript,process.stderr.isTTY=true";

it.each(["SIGINT", "SIGTERM", "SIGKILL"] as const)(
  "a CSV import shows its progress, and a rerun after %s adds only the rest",
  async (signal) => {
    const node = await started();
    const secondStored = Promise.withResolvers<void>();
    // This proxy withholds the second response, so the node has stored more than the command knows.
    const proxy = await httpServer(async ({ url, method, body }, response, number) => {
      const result = await (await fetch(node.url + url, { method, body: `${body}` })).json();
      if (number === 1) json(response, 200, result);
      else secondStored.resolve();
    });
    const temporary = testDirectory("import");
    const child = start(["import", "csv", "-", "--topic", "t", "--url", proxy.url], {
      TMPDIR: temporary,
      NODE_OPTIONS: AS_TERMINAL,
    });
    onTestFinished(() => void child.kill("SIGKILL"));
    const ended = outcomeOf(child);
    let shown = "";
    child.stderr.on("data", (chunk) => {
      shown += chunk;
    });
    child.stdin.end(CONTENT);
    await secondStored.promise;
    await expect.poll(() => shown).toMatch(/\[#{8} {12}\] 5,000 values sent/);

    child.kill(signal);
    expect(await ended).toMatchObject({ signal });
    expect(shown.includes("the same command adds the rest")).toBe(signal !== "SIGKILL");
    expect(readdirSync(temporary).filter((name) => name.startsWith("jangada-import"))).toEqual([]);
    const { stdout } = await importFile(CONTENT, `--url ${node.url} --json`);
    expect(JSON.parse(`${stdout}`)).toMatchObject({ added: 2_000, duplicates: 10_000 });
  },
);
