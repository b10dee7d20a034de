/** Runs a program that embeds a broker, and reports how it ended, what it printed and which files it left. */
import { spawn } from "node:child_process";
import { readdirSync } from "node:fs";
import { onTestFinished } from "vitest";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { outcomeOf } from "../cli/support.ts";

export const PRELUDE = `
  import fs from "node:fs";
  import { startBroker } from "jangada/server";
  const say = (value) => console.log(JSON.stringify(value));
`;

export async function run(args: string[], env = {}) {
  const TMPDIR = testDirectory("host");
  const child = spawn(process.execPath, args, {
    cwd: repositoryRoot(),
    env: { ...process.env, ...env, TMPDIR },
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  const { code, signal, stdout, stderr } = await outcomeOf(child);
  const said = String(stdout).split("\n").filter(Boolean);
  return {
    ended: code ?? signal,
    said: said.map((line) => JSON.parse(line)),
    stderr,
    left: readdirSync(TMPDIR),
  };
}

export const host = (code: string) => run(["--expose-gc", "--input-type=module", "--eval", PRELUDE + code]);
export const CLEAN = { ended: 0, stderr: "", left: [] };
