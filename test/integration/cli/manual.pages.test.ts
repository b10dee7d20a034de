/** Runs the commands of docs/operations/cli.md, in order, against a real node. */
import { exec } from "node:child_process";
import { promisify } from "node:util";
import { expect, it, onTestFinished } from "vitest";
import { quoted } from "../../../common/format.ts";
import { startTestNode } from "../../support/test-node.ts";
import { readText } from "../../tidy/source.ts";
import { commandsIn } from "../docs/doc-commands.ts";
import { emptyFolder } from "./pseudo-terminal.ts";
import { PROGRAM } from "./support.ts";

it("all commands in docs/operations/cli.md succeed", async () => {
  const { url, close } = await startTestNode();
  onTestFinished(close);
  const lines = commandsIn(readText("docs/operations/cli.md")).map(({ text }) =>
    text
      .replaceAll("npx jangada", `${quoted(process.execPath)} ${quoted(PROGRAM)}`)
      .replace("http://127.0.0.1:8080", url),
  );
  const env = { PATH: process.env["PATH"], JANGADA_URL: url };
  const { stdout } = await promisify(exec)(lines.join(" && "), { cwd: emptyFolder(), env });
  expect(stdout).toContain("room/1 hello\nroom/1 -5\nroom/1 1\nroom/1 2\nroom/1 3\njangada version");
  expect(stdout).toMatch(/\nresult done\n\{"user":"","since":\d+,"info":"busy"\}\ndone\non\n/);
});
