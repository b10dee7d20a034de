/** `npm run campaign NAME` and `npm run bench NAME`: runs the named program in this process, or lists the programs. */
import { pathToFileURL } from "node:url";
import { sourceFile } from "./paths.ts";

export interface Program {
  /** The path of the program, relative to the repository's root. */
  readonly file: string;
  readonly summary: string;
  /** The arguments that are passed before the user's options. */
  readonly args?: readonly string[];
}

export async function launch(script: string, programs: Readonly<Record<string, Program>>): Promise<void> {
  const [name, ...options] = process.argv.slice(2);
  const program = name !== undefined && Object.hasOwn(programs, name) ? programs[name] : undefined;
  if (program !== undefined) {
    const file = sourceFile(program.file);
    process.argv.splice(1, Number.POSITIVE_INFINITY, file, ...(program.args ?? []), ...options);
    await import(pathToFileURL(file).href);
    return;
  }
  const width = Math.max(...Object.keys(programs).map(({ length }) => length));
  const lines = Object.entries(programs).map(([key, { summary }]) => `  ${key.padEnd(width)}  ${summary}`);
  const list = [`npm run ${script} NAME -- [OPTIONS], where NAME is one of:`, ...lines].join("\n");
  if (name === undefined || name === "--help") console.log(list);
  else {
    console.error(`there is no ${JSON.stringify(name)}. Use ${list}`);
    process.exitCode = 2;
  }
}
