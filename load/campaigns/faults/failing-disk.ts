/**
 * Scenarios with failing, slow, hung and full disks. A library that is loaded with LD_PRELOAD makes a node's syncs and
 * durable writes fail or wait, depending on the content of a flag file. To simulate a full disk, the node runs on a
 * small tmpfs, and a large file takes up the free space.
 */

import { existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { isRoot, missingPrograms, runCommand, UndoList } from "../../lib/commands.ts";
import { delay, temporaryDirectory, waitUntil } from "../../lib/support.ts";
import { roleIn } from "../harness/edges.ts";
import { lastCode, lastLine } from "../harness/node-ends.ts";
import { type Conditions, type Course, runCourse, type ScenarioReport } from "../harness/scenario.ts";
import { startScript, ToolTestbed, withVariables } from "./tool-testbed.ts";

const ENDED_WITHIN_MS = 30_000;
const DISK_MIB = 600;
/** These flags keep a node's files small, so that its disk becomes full only when the scenario fills it. */
const SMALL_FILES = [
  ...["--log-segment-bytes", "17MiB", "--message-segment-bytes", "17MiB"],
  ...["--snapshot-log-bytes", "34MiB"],
];

/** What each sync does: it fails with EIO, hangs until the fault is removed, or takes this many milliseconds longer. */
type DiskFault = "fail" | "hang" | number;

/** Intercepts fsync, fdatasync, and writes to files opened with O_DSYNC. The flag file contains the `DiskFault`. */
const SHIM = `
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <unistd.h>
static int failing(int fd, int durable) {
  const char *flag = getenv("DISK_FLAG");
  if (flag == NULL || access(flag, F_OK) != 0) return 0;
  if (durable && (fcntl(fd, F_GETFL) & O_DSYNC) == 0) return 0;
  char fault[16] = "";
  int file = open(flag, O_RDONLY | O_CLOEXEC);
  if (file < 0) return 0;
  read(file, fault, sizeof fault - 1);
  close(file);
  if (fault[0] == 'f') { errno = EIO; return 1; }
  if (fault[0] == 'h') while (access(flag, F_OK) == 0) usleep(50000);
  else usleep(1000 * atoi(fault));
  return 0;
}
#define REAL(name) static __typeof__(&name) real; if (!real) real = (__typeof__(&name))dlsym(RTLD_NEXT, #name)
int fsync(int fd) { REAL(fsync); return failing(fd, 0) ? -1 : real(fd); }
int fdatasync(int fd) { REAL(fdatasync); return failing(fd, 0) ? -1 : real(fd); }
ssize_t write(int fd, const void *b, size_t n) { REAL(write); return failing(fd, 1) ? -1 : real(fd, b, n); }
ssize_t writev(int fd, const struct iovec *v, int n) { REAL(writev); return failing(fd, 1) ? -1 : real(fd, v, n); }
ssize_t pwrite(int fd, const void *b, size_t n, off_t o) { REAL(pwrite); return failing(fd, 1) ? -1 : real(fd, b, n, o); }
ssize_t pwrite64(int fd, const void *b, size_t n, off64_t o) { REAL(pwrite64); return failing(fd, 1) ? -1 : real(fd, b, n, o); }
ssize_t pwritev(int fd, const struct iovec *v, int n, off_t o) { REAL(pwritev); return failing(fd, 1) ? -1 : real(fd, v, n, o); }
ssize_t pwritev64(int fd, const struct iovec *v, int n, off64_t o) { REAL(pwritev64); return failing(fd, 1) ? -1 : real(fd, v, n, o); }
`;

export function shimUnavailable(): string | null {
  const missing = missingPrograms("gcc");
  return missing.length === 0 ? null : "not installed: gcc";
}

/** Compiles the library; resolves with its path. */
async function compileShim(directory: string): Promise<string> {
  const [source, library] = [join(directory, "disk.c"), join(directory, "disk.so")];
  writeFileSync(source, SHIM);
  await runCommand("gcc", "-std=gnu2x", "-shared", "-fPIC", "-O1", "-o", library, source, "-ldl");
  return library;
}

/** Returns a launcher that preloads the library. It also turns io_uring off, because io_uring would bypass the intercepted calls. */
function withShim(library: string, flag: string): readonly string[] {
  return withVariables({ LD_PRELOAD: library, DISK_FLAG: flag, UV_USE_IO_URING: "0" });
}

export class FailingDiskTestbed extends ToolTestbed {
  readonly #directory: string;

  private constructor(directory: string, library: string) {
    super(directory, async (id) => ({ launcher: withShim(library, this.#flag(id)) }));
    this.#directory = directory;
  }

  static async create(directory: string): Promise<FailingDiskTestbed> {
    return new FailingDiskTestbed(directory, await compileShim(directory));
  }

  #flag(id: number): string {
    return join(this.#directory, `disk-fault-${id}`);
  }

  inject(id: number, fault: DiskFault): void {
    // The rename keeps the library from reading a half-written file.
    writeFileSync(`${this.#flag(id)}.new`, String(fault));
    renameSync(`${this.#flag(id)}.new`, this.#flag(id));
  }

  repair(id: number): void {
    rmSync(this.#flag(id), { force: true });
  }
}

const PROOF = `
const fs = require("node:fs");
const [plain, durable] = [fs.openSync(process.argv[1] + "/a", "w"), fs.openSync(process.argv[1] + "/b", fs.constants.O_WRONLY | fs.constants.O_CREAT | fs.constants.O_DSYNC)];
const why = (act) => { try { act(); return "works"; } catch (error) { return error.code; } };
const vector = [Buffer.from("x"), Buffer.from("y")];
const all = () => [() => fs.writeSync(plain, "x", 0), () => fs.fsyncSync(plain), () => fs.fdatasyncSync(plain),
  () => fs.writeSync(durable, Buffer.from("x"), 0, 1, 0), () => fs.writevSync(durable, vector, 0), () => fs.writevSync(durable, vector)].map(why).join(" ");
console.log(all());
fs.writeFileSync(process.env.DISK_FLAG, "fail");
console.log(all());
`;

/** Checks that syncs and durable writes fail while the flag file exists, and that plain writes do not. */
export async function proveFailingDisk(): Promise<readonly string[]> {
  const directory = temporaryDirectory("proof");
  const library = await compileShim(directory);
  const flag = join(directory, "flag");
  const child = await startScript(withShim(library, flag), PROOF, directory);
  await child.exited;
  const wanted = ["works works works works works works", "works EIO EIO EIO EIO EIO"].join("\n");
  return child.tail === wanted ? [] : [`the failing disk gives "${child.tail}"`];
}

/** Fails the leader's disk in odd rounds, and a follower's in even ones. The node has to exit, as it cannot trust its files. */
export function runFailingDisk(conditions: Conditions, testbed: FailingDiskTestbed): Promise<ScenarioReport> {
  return runCourse(conditions, async (course, round) => {
    const { trial, cluster } = course;
    const victim = await cluster[roleIn(round)]();
    trial.beginStall(cluster.nodes.filter((node) => node !== victim));
    testbed.inject(victim.id, "fail");
    await endsWith(course, victim, ["disk_failed"]);
    testbed.repair(victim.id);
    await victim.start();
    const stallMs = course.endStall();
    await trial.waitForAcknowledged();
    return `the disk of node ${victim.id} failed, and it stopped; stall ${stallMs.toFixed(0)} ms`;
  });
}

async function endsWith({ trial }: Course, victim: ClusterNode, codes: readonly string[]): Promise<void> {
  const { child } = victim;
  const ended = await waitUntil(() => child.ended, ENDED_WITHIN_MS);
  if (!ended) await victim.kill();
  const code = await child.exited;
  const said = lastCode(child.tail) ?? "";
  if (ended && code !== 0 && codes.includes(said)) return;
  const how = ended ? `ended with ${code}` : "went on";
  trial.report("wrong_answer", `node ${victim.id} ${how}, and said "${lastLine(child.tail)}"`);
}

export function smallDisksUnavailable(): string | null {
  return isRoot() ? null : "mounting a file system needs root";
}

/** The default size limit would evict messages before a small disk is full. This one is larger than the disk. */
const FIXED_LIMIT = ["--retention-bytes", "1GiB"];

/** Gives each node its own small tmpfs. */
export class SmallDiskTestbed extends ToolTestbed {
  readonly #directory: string;

  constructor(directory: string, mibOf = (_id: number): number => DISK_MIB, flags = SMALL_FILES) {
    const undo = new UndoList();
    super(
      directory,
      async (id) => {
        const mountedAt = this.#disk(id);
        mkdirSync(mountedAt);
        await runCommand("mount", "-t", "tmpfs", "-o", `size=${mibOf(id)}m`, "jangada-small", mountedAt);
        undo.push("umount", "-l", mountedAt);
        return { dataDir: join(mountedAt, "data"), flags: [...FIXED_LIMIT, ...flags] };
      },
      async () => {
        await undo.run();
      },
    );
    this.#directory = directory;
  }

  #disk(id: number): string {
    return join(this.#directory, `disk-${id}`);
  }

  #filler(id: number): string {
    return join(this.#disk(id), "filler");
  }

  /** Fills a node's disk completely. */
  async fill(id: number): Promise<void> {
    await runCommand("dd", "if=/dev/zero", `of=${this.#filler(id)}`, "bs=1M").catch(() => "");
  }

  free(id: number): void {
    rmSync(this.#filler(id), { force: true });
  }

  /** Checks that filling the node's disk makes writes fail, and resolves with the checks that failed. */
  async proveOn(id: number): Promise<readonly string[]> {
    await this.place(id);
    await this.fill(id);
    const file = join(this.#disk(id), "proof");
    const writes = (): string => {
      try {
        writeFileSync(file, Buffer.alloc(1024 * 1024));
        return "works";
      } catch (error) {
        return error instanceof Error && "code" in error ? String(error.code) : String(error);
      }
    };
    const full = writes();
    this.free(id);
    const free = writes();
    const wanted = full === "ENOSPC" && free === "works" && !existsSync(this.#filler(id));
    return wanted ? [] : [`a full disk gives ${full}, one that was freed ${free}`];
  }
}

export async function proveSmallDisks(): Promise<readonly string[]> {
  const testbed = new SmallDiskTestbed(temporaryDirectory("proof"));
  try {
    return await testbed.proveOn(1);
  } finally {
    await testbed.close();
  }
}

/** A node with a full disk has to refuse publishes, or exit with the reason. It must work again once there is free space. */
export function runFullDisk(conditions: Conditions, testbed: SmallDiskTestbed): Promise<ScenarioReport> {
  return runCourse(conditions, async (course, round) => {
    const { trial, cluster } = course;
    const victim = await cluster[roleIn(round)]();
    await testbed.fill(victim.id);
    await delay(conditions.holdMs);
    const stopped = !victim.running;
    if (stopped) await endsWith(course, victim, ["disk_full", "disk_failed"]);
    testbed.free(victim.id);
    if (stopped) await victim.start();
    course.figures["stopped"] = (course.figures["stopped"] ?? 0) + Number(stopped);
    await trial.waitForAcknowledged();
    return `the disk of node ${victim.id} was full for ${conditions.holdMs} ms, and it ${stopped ? "stopped" : "went on"}`;
  });
}
