/**
 * Finds and signals the processes of a job. Each command runs in its own POSIX session, in which programs
 * such as `timeout` may create more process groups. On Linux, /proc lists all of them. Elsewhere, only the
 * first group is known.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";

export const IS_WINDOWS = process.platform === "win32";
export const SHELL = "/bin/sh";

/**
 * A shell script that kills the running `--exec` commands when the worker exits. The worker writes their
 * POSIX session ids to it, one complete list per line. When its input closes, the script kills the sessions
 * in the last list. It uses SIGKILL so that no command goes on to process a truncated payload.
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
      // The process exited after /proc was listed.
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
  // No watchdog is needed on Windows, which terminates child processes together with their parent.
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
