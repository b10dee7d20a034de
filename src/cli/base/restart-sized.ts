/** An installed command cannot pass options to Node, so `jangada serve` replaces its process with one that has them. */
import { usableCores } from "../../runtime/cores.js";
import { givenMemory } from "../../runtime/given-memory.js";
import { sizedStart } from "../../runtime/sized-start.js";

/** Since Node 22.15. It keeps the process id, and closes all descriptors but the standard ones. */
type Execve = (file: string, argv: readonly string[], env: NodeJS.ProcessEnv) => never;

const DESCRIPTOR = /\/(?:dev|proc\/self)\/fd\//;

/** Returns if the process has its options, or has to stay as it is. To be called before any input is read. */
export function restartSized(): void {
  const { execve } = process as { execve?: Execve };
  const { execPath, execArgv, argv, env } = process;
  const start = sizedStart(
    { execArgv, env },
    givenMemory(),
    usableCores(),
    Number.parseInt(process.versions.node, 10),
  );
  if (execve === undefined || process.platform === "win32" || start.execArgv.length === execArgv.length)
    return;
  // A parent's channel, a debugger's connection and a file that was passed as a descriptor would be lost.
  const isTied =
    process.send !== undefined ||
    /--inspect|--(?:experimental-)?permission/.test([...execArgv, env["NODE_OPTIONS"]].join(" ")) ||
    DESCRIPTOR.test([...argv, ...Object.values(env)].join(" "));
  if (!isTied) execve(execPath, [execPath, ...start.execArgv, ...argv.slice(1)], start.env);
}
