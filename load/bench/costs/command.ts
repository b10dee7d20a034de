/** Runs Node with some arguments, and measures the CPU time of that process. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import type { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { sum } from "../../lib/statistics.ts";

/** Bash's `times` gives a child's CPU time in milliseconds, whereas /proc counts only hundredths of a second. */
const TIMED = '"$@"; code=$?; times >&3; exit $code';

export interface CommandOptions {
  readonly cwd: string;
  readonly env: Readonly<Record<string, string>>;
  readonly input: string | Buffer;
  readonly signal: AbortSignal;
}

/** Resolves with the standard output and the CPU time. Rejects unless the exit code is 0. */
export async function runNode(
  args: readonly string[],
  { cwd, env, input, signal }: CommandOptions,
): Promise<{ readonly output: string; readonly cpuMs: number }> {
  signal.throwIfAborted();
  // The caller's own settings must not send a command to another node.
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith("JANGADA_"));
  // Bash reads ~/.bashrc if its input is a socket, as here, and would count the programs that it starts.
  const shell = spawn("bash", ["--norc", "-c", TIMED, "bash", process.execPath, ...args], {
    ...{ cwd, env: { ...Object.fromEntries(inherited), ...env }, detached: true },
    stdio: ["pipe", "pipe", "pipe", "pipe"],
  });
  const kill = (): void => {
    if (shell.pid !== undefined && shell.exitCode === null) process.kill(-shell.pid, "SIGKILL");
  };
  signal.addEventListener("abort", kill);
  process.once("exit", kill);
  shell.stdin.on("error", () => undefined).end(input);
  const [output, complaint, times, [code]] = await Promise.all([
    text(shell.stdout),
    text(shell.stderr),
    text(shell.stdio[3] as Readable),
    once(shell, "exit"),
  ]).finally(() => {
    signal.removeEventListener("abort", kill);
    process.off("exit", kill);
  });
  if (code !== 0) throw new Error(`exit code ${code}: ${complaint.trim()}`);
  // The last two times are the user and system time of the shell's children.
  const ofChildren = [...times.matchAll(/(\d+)m(\d+)[.,](\d{3})s/g)].slice(-2);
  return {
    output,
    cpuMs: sum(ofChildren.map(([, min, s, ms]) => 60_000 * Number(min) + Number(`${s}${ms}`))),
  };
}
