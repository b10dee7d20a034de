/** An installed command cannot pass options to Node, so `jangada serve` replaces its process with one that has them. */
import { readdirSync, readlinkSync } from "node:fs";
import { usableCores } from "../../base/runtime/cores.js";
import { givenMemory } from "../../base/runtime/given-memory.js";
import { sizedStart } from "../../base/runtime/sized-start.js";

/** Since Node 22.15. It keeps the process id, and closes all descriptors but the standard ones. */
type Execve = (file: string, argv: readonly string[], env: NodeJS.ProcessEnv) => never;

/** What would be lost: a debugger's connection, permissions, the right to low ports, and a file that is named by its descriptor. */
const TIES = /--inspect|--(?:experimental-)?permission|AUTHBIND_LIB|\/(?:dev|proc\/self)\/fd\//;

/** Returns if the process has its options, or has to stay as it is. To be called before any standard stream is used, which changes its mode. */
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
  const given = [...execArgv, ...argv, ...Object.entries(env).flat()].join(" ");
  if (process.send !== undefined || TIES.test(given) || hasInheritedFile()) return;
  try {
    execve(execPath, [execPath, ...start.execArgv, ...argv.slice(1)], start.env);
  } catch {
    // A thread or a sandbox may not do this, and the node runs without the options too.
  }
}

/** Such as a secret or a script's lock. On Linux, Node's own descriptors begin with its event loop, and none is a file yet. */
function hasInheritedFile(): boolean {
  const targetOf = (descriptor: string): string => {
    try {
      return readlinkSync(`/proc/self/fd/${descriptor}`);
    } catch {
      return "";
    }
  };
  if (targetOf("3") === "") return false;
  const others = readdirSync("/proc/self/fd").filter((descriptor) => Number(descriptor) > 2);
  return (
    !targetOf("3").startsWith("anon_inode:") ||
    others.some((it) => /^(?:socket:|\/(?!dev\/))/.test(targetOf(it)))
  );
}
