/**
 * Finds and signals all processes that an `--exec` command has started. Each command runs in its own POSIX
 * session, which can contain several process groups (`timeout` creates one, for example). On Linux, all
 * groups are found through /proc. On other systems, only the command's own group is signalled.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";

export const IS_WINDOWS = process.platform === "win32";
export const SHELL = "/bin/sh";

/**
 * A shell script that kills the running `--exec` commands when `jangada sub` exits or crashes. Each line of
 * its input lists the POSIX session ids of all running commands. When `jangada sub` dies, that input closes,
 * and the script kills the sessions on the last line.
 *
 * It uses SIGKILL because a command may have received only part of its payload, and must not go on to process
 * it.
 */
const WATCHDOG = `trap '' TERM INT HUP
while read -r line; do sessions=$line; done
[ -n "$sessions" ] || exit
for id in $sessions; do kill -s KILL -- "-$id"; done
for file in /proc/[0-9]*/stat; do
  read -r line < "$file" || continue
  set -- \${line##*) }
  case " $sessions " in *" $4 "*) kill -s KILL -- "-$3";; esac
done`;

/** Returns the ids of the process groups in a POSIX session that still have a running process. */
function groupsOf(session: number): ReadonlySet<number> {
  if (!existsSync("/proc/self/stat")) return new Set(signalGroup(session, 0) ? [session] : []);
  const groups = new Set<number>();
  for (const name of readdirSync("/proc").filter((entry) => /^\d+$/.test(entry))) {
    try {
      const line = readFileSync(`/proc/${name}/stat`, "utf8");
      const [state, , group, owner] = line.slice(line.lastIndexOf(")") + 2).split(" ");
      if (Number(owner) === session && state !== "Z") groups.add(Number(group));
    } catch {
      // Skip a process whose /proc entry cannot be read, because it has exited since the directory was
      // listed.
    }
  }
  return groups;
}

function signalGroup(group: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(IS_WINDOWS ? group : -group, signal);
  } catch {
    return false;
  }
}

export function hasProcesses(session: number): boolean {
  return groupsOf(session).size > 0;
}

export function signalSession(session: number, signal: NodeJS.Signals): void {
  for (const group of groupsOf(session)) signalGroup(group, signal);
}

/**
 * A helper process that kills the running commands when the worker exits, even if the worker crashes or is
 * killed.
 */
export class Watchdog {
  // The shell process that kills the `--exec` commands if this process dies. It is not needed on Windows,
  // which terminates child processes together with their parent.
  readonly #process: ChildProcess | undefined = IS_WINDOWS
    ? undefined
    : spawn(SHELL, ["-c", WATCHDOG], { env: {}, stdio: ["pipe", "ignore", "ignore"], detached: true });

  constructor(onFailure: (failure: Error) => void) {
    this.#process?.on("error", onFailure).unref();
    this.#process?.stdin?.on("error", () => undefined);
  }

  watch(sessions: Iterable<number>): void {
    this.#process?.stdin?.write(`${[...sessions].join(" ")}\n`);
  }

  close(): void {
    this.#process?.stdin?.end();
  }
}
