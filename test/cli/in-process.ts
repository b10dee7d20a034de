/** A command of the program within the test's own process, which saves a start for each. */
import { vi } from "vitest";
import { commandNamed } from "../../src/cli/help.js";
import { splitLine } from "../../src/cli/shell-words.js";

export interface Said {
  readonly out: string;
  readonly notes: string;
}

/** Runs with only these `JANGADA_` variables, and rejects with the command's failure. One at a time. */
export async function jangada(line: string, env: Record<string, string>): Promise<Said> {
  const [word = "", ...args] = splitLine(`${line} `).words;
  for (const name of Object.keys({ ...process.env, ...env }))
    if (name.startsWith("JANGADA_")) vi.stubEnv(name, env[name]);
  const spies = [process.stdout, process.stderr].map((stream) =>
    vi.spyOn(stream, "write").mockReturnValue(true),
  );
  try {
    await commandNamed(word).run(args);
    const [out = "", notes = ""] = spies.map(({ mock }) =>
      mock.calls.map(([text]) => Buffer.from(text)).join(""),
    );
    return { out, notes };
  } finally {
    for (const spy of spies) spy.mockRestore();
    vi.unstubAllEnvs();
  }
}
