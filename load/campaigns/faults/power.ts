/**
 * Simulates power loss. Each node's data directory is on its own loop-mounted ext4 file system, which an ioctl shuts down
 * without flushing. Unsynced data is gone when it is mounted again.
 */
import { mkdirSync, mkdtempSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Child } from "../../lib/children.ts";
import { isRoot, missingPrograms, runCommand, UndoList } from "../../lib/commands.ts";
import { delay, waitUntil } from "../../lib/support.ts";
import { LoopbackTestbed, type Place } from "../../lib/testbed.ts";
import { type Conditions, type Course, runCourse, type ScenarioReport } from "../harness/scenario.ts";

const DISK_BYTES = 3 * 1024 ** 3;
const HELPER_TIMEOUT_MS = 10_000;
const UNMOUNT_TRIES = 20;
const RELEASE_TIMEOUT_MS = 30_000;
const UNMOUNT_RETRY_MS = 100;

/**
 * A script that opens the mounted directories, waits for a line of input, and then shuts their file systems down
 * without flushing. It uses EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH.
 */
const SHUT_DOWN = `
import fcntl, os, struct, sys
directories = [os.open(path, os.O_RDONLY) for path in sys.argv[1:]]
print("open", flush=True)
sys.stdin.readline()
for directory in directories:
    fcntl.ioctl(directory, 0x8004587D, struct.pack("I", 2))
print("off", flush=True)
`;

/** Returns what this machine lacks for simulating power loss, or null if it lacks nothing. */
export function powerUnavailable(): string | null {
  if (!isRoot()) return "loop-mounted file systems need root";
  const missing = missingPrograms("mkfs.ext4", "losetup", "mount", "umount", "python3");
  return missing.length === 0 ? null : `not installed: ${missing.join(", ")}`;
}

interface Disk {
  readonly image: string;
  readonly mountedAt: string;
}

export class PowerTestbed extends LoopbackTestbed {
  readonly #directory: string;
  readonly #disks = new Map<number, Disk>();
  readonly #undo = new UndoList();

  /** The disk images and mount points go into a separate directory, which `close` removes. */
  constructor(logDirectory: string) {
    const directory = mkdtempSync(join(tmpdir(), "jangada-power-"));
    super(logDirectory);
    this.#directory = directory;
    this.#undo.push("rm", "-rf", "--one-file-system", directory);
  }

  override async place(id: number): Promise<Place> {
    const image = join(this.#directory, `disk-${id}.img`);
    const mountedAt = join(this.#directory, `disk-${id}`);
    writeFileSync(image, "");
    truncateSync(image, DISK_BYTES);
    mkdirSync(mountedAt);
    await runCommand("mkfs.ext4", "-q", "-F", image);
    await runCommand("mount", "-o", "loop", image, mountedAt);
    this.#undo.push("umount", "-l", mountedAt);
    this.#disks.set(id, { image, mountedAt });
    return { ...(await super.place(id)), dataDir: join(mountedAt, "data") };
  }

  #of(ids: readonly number[]): readonly Disk[] {
    return ids.flatMap((id) => this.#disks.get(id) ?? []);
  }

  /**
   * Cuts the power of the named nodes, by default all, so that nothing more reaches their disks. `moment` is
   * called when everything is prepared, and the cut comes as soon as it resolves.
   */
  async cutPower(
    ids: readonly number[] = [...this.#disks.keys()],
    moment?: () => Promise<void>,
  ): Promise<void> {
    const paths = this.#of(ids).map(({ mountedAt }) => mountedAt);
    const helper = await Child.start("python3", ["-c", SHUT_DOWN, ...paths]);
    const says = (word: string): Promise<true> =>
      helper.waitForLine((line) => (line === word ? true : undefined), HELPER_TIMEOUT_MS, word);
    await says("open");
    await moment?.();
    const off = says("off");
    helper.write("now");
    await off;
    await helper.exited;
  }

  /** Mounts the disks again. No process may have a file on them open. */
  async restorePower(ids: readonly number[] = [...this.#disks.keys()]): Promise<void> {
    for (const { image, mountedAt } of this.#of(ids)) {
      await unmount(mountedAt);
      await waitUntilReleased(image);
      await runCommand("mount", "-o", "loop", image, mountedAt);
    }
  }

  override async close(): Promise<void> {
    await this.#undo.run();
    rmSync(this.#directory, { recursive: true, force: true });
  }
}

/**
 * Waits until the loop device is detached. Another mount namespace, such as that of a starting container, may still hold the
 * shut-down file system, and mounting the image would return that one again.
 */
async function waitUntilReleased(image: string): Promise<void> {
  const released = await waitUntil(
    async () => (await runCommand("losetup", "-j", image)).trim() === "",
    RELEASE_TIMEOUT_MS,
    UNMOUNT_RETRY_MS,
  );
  if (!released) throw new Error(`${image} is still in use ${RELEASE_TIMEOUT_MS} ms after it was unmounted`);
}

/** Unmounts a disk, with retries, because a process that was just killed may still have files open. */
async function unmount(mountedAt: string): Promise<void> {
  for (let tries = 1; ; tries++) {
    try {
      await runCommand("umount", mountedAt);
      return;
    } catch (error) {
      if (tries >= UNMOUNT_TRIES) throw error;
      await delay(UNMOUNT_RETRY_MS);
    }
  }
}

// These scenarios cut the power of all nodes at once under load, and restart the nodes with their synced data. On a
// machine that cannot simulate power loss, they kill all processes at once instead.

const JITTER_MS = 3_000;
/** Random pauses up to this length are sometimes shorter and sometimes longer than an election. */
const PAUSE_MS_MAX = 3_000;

export function runPowerLoss(conditions: Conditions, testbed: PowerTestbed): Promise<ScenarioReport> {
  return runCourse(conditions, (course) => killAll(course, testbed));
}

/**
 * A follower loses power while the leader is paused, which leaves the third node alone. The follower returns with only
 * its synced data, and the leader resumes in a cluster that may have elected a new leader.
 */
export function runPowerLossOfOne(conditions: Conditions, testbed: PowerTestbed): Promise<ScenarioReport> {
  return runCourse(conditions, async ({ trial, cluster }) => {
    await delay(conditions.random() * JITTER_MS);
    const leader = await cluster.leader();
    const victim = await cluster.follower();
    leader.pause();
    await delay(conditions.random() * PAUSE_MS_MAX);
    await testbed.cutPower([victim.id]);
    await victim.kill();
    await testbed.restorePower([victim.id]);
    const back = victim.start();
    await delay(conditions.random() * PAUSE_MS_MAX);
    leader.resume();
    await back;
    await trial.waitForAcknowledged();
    return `node ${victim.id} lost its power while leader ${leader.id} stood still`;
  });
}

/** Kills all nodes. Without `power`, only the processes die, so unsynced writes survive. */
export async function killAll({ trial, cluster, conditions }: Course, power?: PowerTestbed): Promise<string> {
  await delay(conditions.random() * JITTER_MS);
  await power?.cutPower();
  // The disks accept no more writes, so a publish that the nodes acknowledged now would be lost, and the checks would report it.
  await Promise.all(cluster.nodes.map((node) => node.kill()));
  await power?.restorePower();
  const before = performance.now();
  await Promise.all(cluster.nodes.map((node) => node.start()));
  const readyMs = performance.now() - before;
  await trial.waitForAcknowledged();
  return `all off, ready again in ${readyMs.toFixed(0)} ms`;
}
