/** Runs a CLI command inside the test's process, which avoids the cost of spawning one. */
import { vi } from "vitest";
import { splitLine } from "../../../src/cli/completion/shell-words.ts";
import { runProgram } from "../../../src/cli/program.ts";
import { commandNamed } from "./commands.ts";
import { type Outcome, type RunOptions, run as runProcess } from "./support.ts";

export interface Said {
  readonly out: string;
  readonly notes: string;
}

/** Rejects with the command's failure. */
export async function jangada(line: string, env: Record<string, string>): Promise<Said> {
  const [word = "", ...args] = splitLine(`${line} `).words;
  const { stdout, stderr } = await captured(() => commandNamed(word).run(args), env);
  return { out: stdout.toString(), notes: stderr };
}

/** Like `run` of support.ts, for commands that use no signals. Only a command with standard input gets a process. */
export function run(args: readonly string[], options: RunOptions = {}): Promise<Outcome> {
  if (options.input !== undefined) return runProcess(args, options);
  return captured(() => runProgram(args), options.env ?? {});
}

/** Runs the command with only these `JANGADA_` variables and captures its output. Calls must not overlap. */
async function captured(
  command: () => number | Promise<number>,
  env: Record<string, string>,
): Promise<Outcome> {
  for (const name of Object.keys({ ...process.env, ...env }))
    if (name.startsWith("JANGADA_")) vi.stubEnv(name, env[name]);
  const spies = [process.stdout, process.stderr].map((stream) =>
    vi.spyOn(stream, "write").mockReturnValue(true),
  );
  try {
    const code = await command();
    const [out = "", notes = ""] = spies.map(({ mock }) =>
      mock.calls.map(([text]) => Buffer.from(text)).join(""),
    );
    return { code, signal: null, stdout: Buffer.from(out), stderr: notes };
  } finally {
    for (const spy of spies) spy.mockRestore();
    vi.unstubAllEnvs();
  }
}
