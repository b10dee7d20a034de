/** Runs the commands of docs/web/clients.md as a reader would. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "vitest";

/** These variables save compile time and network requests. */
const QUICKER = { CGO_ENABLED: "0", CARGO_PROFILE_DEV_DEBUG: "0", npm_config_audit: "false" };

export async function scratch({ onTestFinished }: TestContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), "jangada-snippet-"));
  onTestFinished(() => rm(directory, { recursive: true }));
  return directory;
}

/** Runs a line in a process group of its own, which ends with the test. */
export function shell(
  line: string,
  cwd: string,
  context: TestContext,
): { said(): string; ended: Promise<unknown> } {
  // Drop the npm prefix that `npm run` passes down, because a reader's shell would not have it.
  const inherited = Object.entries(process.env).filter(([name]) => !/^npm_config_.*prefix$/.test(name));
  const child = spawn(line, {
    cwd,
    shell: true,
    detached: true,
    env: { ...Object.fromEntries(inherited), ...QUICKER },
  });
  const chunks: Buffer[] = [];
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk: Buffer) => chunks.push(chunk));
  const ended = once(child, "close").then(([code]) => code);
  context.onTestFinished(async () => {
    if (child.exitCode === null && child.signalCode === null) process.kill(-child.pid!, "SIGKILL");
    await ended;
  });
  return { said: () => Buffer.concat(chunks).toString(), ended };
}
