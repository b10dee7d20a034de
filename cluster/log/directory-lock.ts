/**
 * Restricts a data directory to one process by listening on a Unix socket in it. Node has no flock, but a
 * socket has the same key property: the kernel stops listening as soon as the process exits, for whatever
 * reason. A dead owner's socket refuses connections and is known to be stale, whereas the pid in a pid file
 * may have been reused or may belong to another container.
 *
 * Two processes that take over a stale lock must not race, so socket names are never reused. Each contender:
 *
 * 1. Listens on a socket with a unique name.
 * 2. Renames the socket to `lock-*.sock`. A socket with such a name that refuses connections is therefore
 *    permanently dead, and any contender may remove it.
 * 3. Checks all other sockets. Of two contenders, the one that checks last sees the other, so at most one
 *    gets the lock. If both see each other, the one with the lower name waits for the other to withdraw.
 *
 * On a file system without sockets (WSL's /mnt/c, SMB, exFAT), a flock on the file `lock` is used instead,
 * which is also released when the process exits. A contender takes its own kind of lock before it checks for
 * the other kind, so the two kinds exclude each other.
 *
 * The lock works between processes on one machine, including containers that share the directory. It does not
 * work between machines that share a network disk.
 */

import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { closeSync, constants, existsSync, openSync } from "node:fs";
import { mkdtemp, open, readdir, rename, rm, symlink, unlink } from "node:fs/promises";
import { createConnection, createServer, type Server, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { asError, systemCode } from "../../common/errors.ts";
import { isUnsupported, LOCAL_DISK_REMEDY } from "../../common/node-disk.ts";
import { ClusterError } from "../base/errors.ts";

/** An acquired lock on a data directory. It is released automatically when the process exits. */
export interface DirectoryLock {
  release(): Promise<void>;
}

/**
 * The maximum length of a Unix socket path. The limit is 108 bytes on Linux and 104 elsewhere, including the
 * final NUL.
 */
const ADDRESS_BYTES_MAX = 103;
/**
 * How long to wait when asking another process, over its Unix socket, whether it has locked the data
 * directory. A running process answers immediately. No answer counts as "yes", because the process may only
 * be suspended (SIGSTOP).
 */
const PROBE_TIMEOUT_MS = 1000;
const ASK_AGAIN_MAX = 5;
const VISIBLE = /^lock-[0-9a-f]{16}\.sock$/;
const LOCK_FILE = "lock";
/** The macOS `open` flag that takes an exclusive flock. Node has no constant for it. */
const O_EXLOCK = 0x20;

/**
 * The byte that means "I am still trying to lock the data directory". Each process that wants the lock
 * listens on a Unix socket in that directory. When a competitor connects, the process answers `TRYING`, or
 * `HELD` once it has the lock.
 */
const TRYING = "t";
const HELD = "h";

function lockedError(directory: string): ClusterError {
  return new ClusterError(
    "directory_locked",
    `another process uses the data directory ${directory}: stop it, or choose another with --data-dir`,
  );
}

/**
 * Throws `disk_failed` on Windows, which has neither of the locks, cannot sync a directory, and lacks
 * `O_DSYNC`. Call it before creating a data directory, which would otherwise fail with a bare EPERM.
 */
export function assertNotWindows(): void {
  if (process.platform === "win32")
    throw new ClusterError(
      "disk_failed",
      "a data directory cannot be locked or written durably on Windows; run Jangada in WSL (docs/start/install.md)",
    );
}

/**
 * Locks an existing directory. Throws `directory_locked` if another process holds the lock, and `disk_failed`
 * on any other error.
 */
export async function lockDirectory(directory: string): Promise<DirectoryLock> {
  assertNotWindows();
  const addresses = await SocketAddresses.open(resolve(directory));
  const contender = new Contender(addresses);
  let file: number | null = null;
  const release = async (): Promise<void> => {
    if (file !== null) closeSync(file);
    file = null;
    await contender.leave();
  };
  try {
    if (await contender.listen()) {
      if (!(await contender.tryAcquire())) throw lockedError(directory);
      if (existsSync(join(directory, LOCK_FILE))) file = await lockFile(directory);
    } else {
      file = await lockFile(directory);
      await refuseSockets(directory);
    }
    return { release };
  } catch (error) {
    await release();
    if (error instanceof ClusterError) throw error;
    const detail = asError(error).message;
    throw new ClusterError("disk_failed", `cannot lock the data directory ${directory}: ${detail}`, {
      cause: error,
    });
  }
}

/**
 * Returns whether a running process has locked the data directory. The lock's holder listens on a
 * `lock-*.sock` socket there, so this tries to connect to it. It does not test by taking the lock, which
 * could lock out a node that is just starting.
 *
 * On file systems without Unix sockets, nodes lock a file instead, which this does not detect.
 */
export async function isLocked(directory: string): Promise<boolean> {
  const names = (await readdir(directory).catch(() => [])).filter((name) => VISIBLE.test(name));
  if (names.length === 0) return false;
  const addresses = await SocketAddresses.open(resolve(directory));
  try {
    const contender = new Contender(addresses);
    for (const name of names) if ((await contender.ask(name)) !== "dead") return true;
    return false;
  } finally {
    await addresses.close();
  }
}

/**
 * Throws `directory_locked` if the data directory contains a `lock-*.sock` file, the Unix socket with which
 * another node locks it.
 *
 * Used when this process cannot use sockets in that directory, while another node may reach it through a
 * different mount that can. Normally, connecting to the socket shows whether its owner still runs. That is
 * impossible here, so the owner is assumed to be running.
 */
async function refuseSockets(directory: string): Promise<void> {
  const name = (await readdir(directory)).find((each) => VISIBLE.test(each));
  if (name === undefined) return;
  throw new ClusterError(
    "directory_locked",
    `a node has locked the data directory ${directory} through another mount: stop it, or remove ${name} if it no longer runs`,
  );
}

/**
 * Takes an flock on the data directory's lock file, and returns the descriptor. Closing it releases the lock.
 *
 * The file is never deleted. Otherwise one process could lock the deleted file while another locks a new file
 * with the same name.
 */
async function lockFile(directory: string): Promise<number> {
  const { O_CREAT, O_NONBLOCK, O_RDWR } = constants;
  const isMac = process.platform === "darwin";
  let file: number | undefined;
  try {
    file = openSync(
      join(directory, LOCK_FILE),
      O_RDWR | O_CREAT | (isMac ? O_EXLOCK | O_NONBLOCK : 0),
      0o600,
    );
    if (isMac || (await flock(file))) return file;
  } catch (cause) {
    if (file !== undefined) closeSync(file);
    if (file === undefined && systemCode(cause) === "EAGAIN") throw lockedError(directory);
    if (file === undefined && !isUnsupported(cause)) throw cause;
    const reason =
      systemCode(cause) === "ENOENT"
        ? "the program flock is missing: install util-linux, or"
        : `a file lock failed too (${(cause as Error).message}):`;
    throw new Error(`its file system has no unix sockets, and ${reason} ${LOCAL_DISK_REMEDY}`, { cause });
  }
  closeSync(file);
  throw lockedError(directory);
}

/**
 * Locks an open file by running flock(1). Returns false if another process holds the lock. A flock belongs to
 * the open file, so this process keeps it after the child exits.
 */
async function flock(file: number): Promise<boolean> {
  const child = spawn("flock", ["-n", "3"], { stdio: ["ignore", "ignore", "pipe", file] });
  let complaint = "";
  child.stderr?.on("data", (chunk: Buffer) => {
    complaint += chunk.toString();
  });
  const [code, signal] = await once(child, "close");
  if (code === 0 || (code === 1 && complaint === "")) return code === 0;
  throw new Error(complaint.trim() || `flock ended with ${code ?? signal}`);
}

/**
 * Returns whether `error`, from creating a Unix socket, may mean that the file system does not support
 * sockets. If so, the caller uses a lock file instead.
 *
 * Even EIO counts, because exFAT over FUSE reports missing support that way. A real disk or permission error
 * is still noticed, because creating the lock file then fails too.
 */
function lacksSockets(error: unknown): boolean {
  return isUnsupported(error) || ["EPERM", "EACCES", "EIO"].includes(systemCode(error));
}

/**
 * Builds the addresses of Unix sockets in a directory. If the directory's path is too long for a socket
 * address, a short alias is used instead.
 */
class SocketAddresses {
  readonly directory: string;
  readonly #short: string;
  readonly #close: () => Promise<void>;

  private constructor(directory: string, short: string, close: () => Promise<void>) {
    this.directory = directory;
    this.#short = short;
    this.#close = close;
  }

  static async open(directory: string): Promise<SocketAddresses> {
    const longest = Buffer.byteLength(join(directory, `lock-${"0".repeat(16)}.pending`));
    if (longest <= ADDRESS_BYTES_MAX) return new SocketAddresses(directory, directory, async () => undefined);
    if (process.platform === "linux") {
      const handle = await open(directory, "r");
      return new SocketAddresses(directory, `/proc/self/fd/${handle.fd}`, () => handle.close());
    }
    const aside = await mkdtemp(join(tmpdir(), "jangada-"));
    await symlink(directory, join(aside, "d"));
    return new SocketAddresses(directory, join(aside, "d"), () =>
      rm(aside, { recursive: true, force: true }),
    );
  }

  of(name: string): string {
    return join(this.#short, name);
  }

  close(): Promise<void> {
    return this.#close();
  }
}

/**
 * The result of asking another process, over its Unix socket, whether it has locked the data directory:
 * - "dead": nobody is listening on the socket.
 * - "held": the process has the lock, or has priority for it. A timeout or unexpected error also counts.
 * - "left": the process closed the connection without a definite answer.
 */
type ProbeResult = "dead" | "held" | "left";

class Contender {
  readonly #addresses: SocketAddresses;
  readonly #name = `lock-${randomBytes(8).toString("hex")}.sock`;
  readonly #callers = new Set<Socket>();
  #server: Server | null = null;
  #state = TRYING;

  constructor(addresses: SocketAddresses) {
    this.#addresses = addresses;
  }

  /**
   * Creates the Unix socket with which this process claims the data directory. The socket gets its final name
   * only once it is listening, so that other processes never mistake it for a stale one. Returns false if the
   * file system does not support sockets.
   */
  async listen(): Promise<boolean> {
    const { directory } = this.#addresses;
    const pending = this.#name.replace(".sock", ".pending");
    const server = createServer((caller) => {
      this.#callers.add(caller);
      caller.on("error", () => undefined);
      caller.on("close", () => this.#callers.delete(caller));
      caller.write(this.#state);
    });
    this.#server = server;
    try {
      await once(server.listen(this.#addresses.of(pending)), "listening");
    } catch (error) {
      if (!lacksSockets(error)) throw error;
      // Remove the regular file that some file system drivers leave behind when creating a socket fails.
      await unlink(join(directory, pending)).catch(() => undefined);
      return false;
    }
    server.unref();
    await rename(join(directory, pending), join(directory, this.#name));
    return true;
  }

  /**
   * Tries to lock the data directory, and returns whether it succeeded. It fails if another process holds the
   * lock. If two processes find each other still trying, the one whose socket name sorts first wins.
   */
  async tryAcquire(): Promise<boolean> {
    const { directory } = this.#addresses;
    for (const name of await readdir(directory)) {
      if (!VISIBLE.test(name) || name === this.#name) continue;
      let outcome = await this.ask(name);
      // Ask again if the other process closed the connection without saying whether it has the directory lock
      // ("left"). It may be exiting. But it may also hold the lock, and be dropping connections because it is
      // out of file descriptors. Only a refused connection proves that it is gone.
      for (let again = 0; outcome === "left" && again < ASK_AGAIN_MAX; again += 1)
        outcome = await this.ask(name);
      if (outcome !== "dead") return false;
      // Remove the stale socket. Ignore errors, because another process may have removed it already.
      await unlink(join(directory, name)).catch(() => undefined);
    }
    this.#state = HELD;
    for (const caller of this.#callers) caller.write(HELD);
    return true;
  }

  async leave(): Promise<void> {
    const server = this.#server;
    this.#server = null;
    await unlink(join(this.#addresses.directory, this.#name)).catch(() => undefined);
    if (server !== null) {
      for (const caller of this.#callers) caller.destroy();
      await new Promise<void>((closed) => server.close(() => closed()));
    }
    await this.#addresses.close();
  }

  /**
   * Asks the process that listens on the socket `name` whether it has locked the data directory.
   *
   * If both processes are still trying to get the lock, the one whose socket name sorts first wins. If the
   * other process wins, the result is "held" at once. Otherwise this waits until the other process gives up
   * or reports that it got the lock.
   */
  ask(name: string): Promise<ProbeResult> {
    return new Promise((resolveOutcome) => {
      const socket = createConnection(this.#addresses.of(name));
      const outcome = (value: ProbeResult): void => {
        socket.destroy();
        resolveOutcome(value);
      };
      socket.setTimeout(PROBE_TIMEOUT_MS, () => outcome("held"));
      socket.on("data", (bytes) => {
        if (bytes.toString("latin1").endsWith(HELD) || name < this.#name) outcome("held");
      });
      socket.on("error", (error) => {
        const code = systemCode(error);
        if (code === "ECONNREFUSED" || code === "ENOENT") outcome("dead");
        else outcome(code === "ECONNRESET" || code === "EPIPE" ? "left" : "held");
      });
      socket.on("end", () => outcome("left"));
      socket.on("close", () => outcome("left"));
    });
  }
}
