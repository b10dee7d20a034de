/**
 * The processes of a job. Its command leads a session, and a program in it may make a process group of its own, as `timeout`
 * does. Linux tells the members of a session; elsewhere only the first group is known.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";

export const IS_WINDOWS = process.platform === "win32";
export const SHELL = "/bin/sh";

/** Each line of its input lists the sessions. It kills at once, since a command's input may have been cut short. */
const WATCHDOG = `trap '' TERM INT HUP
while read -r line; do sessions=$line; done
[ -n "$sessions" ] || exit
for id in $sessions; do kill -s KILL -- "-$id"; done
for file in /proc/[0-9]*/stat; do
  read -r line < "$file" || continue
  set -- \${line##*) }
  case " $sessions " in *" $4 "*) kill -s KILL -- "-$3";; esac
done`;

/** The living process groups of a session. */
function groupsOf(session: number): ReadonlySet<number> {
  if (!existsSync("/proc/self/stat")) return new Set(signalGroup(session, 0) ? [session] : []);
  const groups = new Set<number>();
  for (const name of readdirSync("/proc").filter((entry) => /^\d+$/.test(entry))) {
    try {
      const line = readFileSync(`/proc/${name}/stat`, "utf8");
      const [state, , group, owner] = line.slice(line.lastIndexOf(")") + 2).split(" ");
      if (Number(owner) === session && state !== "Z") groups.add(Number(group));
    } catch {
      // It has ended meanwhile.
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

/** A process beside the worker that kills the running commands when the worker is gone, however it has ended. */
export class Watchdog {
  // Windows ends a process's children by itself.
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
