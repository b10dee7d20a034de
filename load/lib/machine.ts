/** Describes the machine, commit and versions behind a result, and reads a process's resource usage from /proc. */
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { cpus, release, totalmem, type } from "node:os";
import { findProgram, repositoryRoot } from "./paths.ts";

const MIB = 1024 * 1024;
/** Linux counts CPU time in hundredths of a second for user space (USER_HZ), on every architecture Node runs on. */
const TICKS_PER_SECOND = 100;

function statusField(pid: number, field: string): number {
  const found = new RegExp(`^${field}:\\s+(\\d+) kB`, "m").exec(readFileSync(`/proc/${pid}/status`, "utf8"));
  return found === null ? Number.NaN : (Number(found[1]) * 1024) / MIB;
}

/** Returns the current resident memory of a process in MiB. Throws if the process has exited. */
export function residentMib(pid: number): number {
  return statusField(pid, "VmRSS");
}

/** Returns the peak resident memory of a process in MiB. */
export function peakResidentMib(pid: number): number {
  return statusField(pid, "VmHWM");
}

/** Adds two neighbouring tick counts of /proc/PID/stat, as seconds. Returns NaN if the process is gone. */
function statSeconds(pid: number, field: number): number {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
    // The command in field 2 may contain spaces, so the list starts at field 3.
    const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    return (Number(fields[field - 3]) + Number(fields[field - 2])) / TICKS_PER_SECOND;
  } catch {
    return Number.NaN;
  }
}

/** The CPU seconds that all threads of a process have used (utime and stime). */
export const cpuSeconds = (pid: number): number => statSeconds(pid, 14);

/** The CPU seconds of this process's children that have exited (cutime and cstime). */
export const exitedChildrenCpuSeconds = (): number => statSeconds(process.pid, 16);

/** Returns the CPU time of each of a process's threads, in nanoseconds. */
function readThreads(pid: number): Map<string, number> {
  const threads = new Map<string, number>();
  for (const id of readdirSync(`/proc/${pid}/task`)) {
    try {
      threads.set(id, Number.parseInt(readFileSync(`/proc/${pid}/task/${id}/schedstat`, "utf8"), 10));
    } catch (error) {
      // Any thread but the first may have ended meanwhile.
      if (id === String(pid)) throw error;
    }
  }
  return threads;
}

/**
 * Returns a function that gives the fraction of a core that all live threads have used since its last call. The ticks of
 * `cpuSeconds` are too coarse for an idle process.
 */
export function threadMeter(pid: number): () => { core: number } {
  let last = { threads: readThreads(pid), ms: performance.now() };
  return () => {
    const before = last;
    last = { threads: readThreads(pid), ms: performance.now() };
    const grown = [...last.threads].reduce((sum, [id, now]) => sum + now - (before.threads.get(id) ?? 0), 0);
    return { core: grown / 1e6 / (last.ms - before.ms) };
  };
}

/** The most by which the difference of two readings of `cpuSeconds` can be too high, because each rounds two counts down. */
const TICK_ERROR_MS = 2_000 / TICKS_PER_SECOND;

/**
 * Returns a function that gives the CPU milliseconds that some processes have used since this call. A process that has
 * started since then counts from its start. The counters of threads are exact, but they vanish when a thread ends, so
 * the coarse ticks of the whole process serve as a lower bound.
 */
export function cpuTimer(pids: () => readonly number[]): () => number {
  const read = (pid: number) => ({ threads: readThreads(pid), ms: 1_000 * cpuSeconds(pid) });
  const start = new Map(pids().map((pid) => [pid, read(pid)]));
  const usedBy = (pid: number): number => {
    const [before, now] = [start.get(pid), read(pid)];
    const grown = [...now.threads].reduce((sum, [id, ns]) => sum + ns - (before?.threads.get(id) ?? 0), 0);
    return Math.max(grown / 1e6, now.ms - (before?.ms ?? 0) - TICK_ERROR_MS);
  };
  return () => pids().reduce((sum, pid) => sum + usedBy(pid), 0);
}

/** The standard output of a program, whatever its exit code; "" when it cannot run. */
export function output(command: string, args: readonly string[], cwd = repositoryRoot()): string {
  const options = { cwd, encoding: "utf8", timeout: 10_000 } as const;
  return spawnSync(findProgram(command) ?? command, args, options).stdout?.trim() ?? "";
}

/** The last commit that changed more than documentation. Uncommitted changes add a plus sign and their hash. */
export function describeCommit(): string {
  const code = ["--", ".", ":!*.md", ":!docs"];
  const commit = output("git", ["log", "-1", "--format=%h", "--abbrev=12", ...code]) || "unknown";
  const changes = output("git", ["diff", "HEAD", ...code]);
  return changes === ""
    ? commit
    : `${commit}+${createHash("sha256").update(changes).digest("hex").slice(0, 6)}`;
}

/** Describes the processor, cores, memory, kernel and Node.js version in one line. */
export function describeMachine(): string {
  const model = cpus()[0]?.model.trim() ?? "unknown processor";
  const memory = `${Math.round(totalmem() / MIB / 1024)} GiB`;
  return `${cpus().length} x ${model}, ${memory}, ${type()} ${release()}, Node ${process.versions.node}`;
}

/**
 * Returns the bytes that the server at `serverPort` has sent and its local clients have not yet read, by client port. It adds
 * the server's send queue and the client's receive queue.
 */
export function bytesInKernel(serverPort: number): ReadonlyMap<number, number> {
  const held = new Map<number, number>();
  const add = (port: number, queue: string | undefined): void => {
    held.set(port, (held.get(port) ?? 0) + Number.parseInt(queue ?? "0", 16));
  };
  const portOf = (address: string | undefined): number => Number.parseInt(address?.split(":")[1] ?? "", 16);
  for (const line of readFileSync("/proc/net/tcp", "utf8").trim().split("\n").slice(1)) {
    const [, local, remote, , queues] = line.trim().split(/\s+/);
    const [sending, receiving] = queues?.split(":") ?? [];
    if (portOf(remote) === serverPort) add(portOf(local), receiving);
    else if (portOf(local) === serverPort) add(portOf(remote), sending);
  }
  return held;
}
