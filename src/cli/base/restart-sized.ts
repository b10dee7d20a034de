/**
 * Re-executes `jangada serve` with Node.js options that suit the available memory and CPUs, because an
 * installed command cannot pass options to Node.js itself.
 */
import { readdirSync, readlinkSync } from "node:fs";
import { usableCores } from "../../base/runtime/cores.ts";
import { chooseMemory, givenMemory } from "../../base/runtime/given-memory.ts";
import { tuneStartupOptions } from "../../base/runtime/startup-options.ts";
import { memorySetting } from "./memory-setting.ts";

/**
 * Matches the arguments and environment variables with which the CLI must not re-execute itself to change its
 * Node.js options. Each indicates something that re-executing would lose: a debugger connection, Node.js
 * permissions, authbind's access to privileged ports, or an inherited file descriptor.
 */
const TIES = /--inspect|--(?:experimental-)?permission|AUTHBIND_LIB|\/(?:dev|proc\/self)\/fd\//;

/** Applies the `memory` setting of the command line `argv`, and restarts the process if that needs other options. */
export async function sizeProcess(argv: string[]): Promise<void> {
  chooseMemory(await memorySetting(argv, process.env));
  restartSized();
}

/**
 * Replaces this process with a new run of the same command, using Node.js options that suit the machine's
 * memory and CPUs. Does nothing if those options are already set, or if the process cannot be replaced
 * safely, for example because that would close an inherited file.
 *
 * Call this before using stdin, stdout or stderr. Node changes a stream's file descriptor mode on first use,
 * and the new process would inherit the changed mode.
 */
function restartSized(): void {
  const { execPath, execArgv, argv, env } = process;
  const start = tuneStartupOptions(
    { execArgv, env },
    givenMemory(),
    usableCores(),
    Number.parseInt(process.versions.node, 10),
  );
  if (process.platform === "win32" || start.execArgv.length === execArgv.length) return;
  const given = [...execArgv, ...argv, ...Object.entries(env).flat()].join(" ");
  if (process.send !== undefined || TIES.test(given) || hasInheritedFile()) return;
  try {
    // The call keeps the process id, and closes all file descriptors except the standard streams.
    process.execve?.(execPath, [execPath, ...start.execArgv, ...argv.slice(1)], start.env);
  } catch {
    // Keep running in this process if it cannot be re-executed, as in a thread or a sandbox that forbids
    // `execve`. The broker also works without the tuned Node.js options.
  }
}

/**
 * Returns whether this process inherited an open file besides the standard streams, such as a secret or a
 * script's lock file. Re-executing the process would close that file.
 *
 * The check works only on Linux. It looks for either of two signs:
 * - Descriptor 3, which Node's event loop normally takes, is something else.
 * - A file or socket is open, although Node itself has opened none this early.
 */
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
