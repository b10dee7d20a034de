/**
 * Locks a data directory to one process by listening on a unix socket in it. Node has no flock; a socket serves as
 * well: the kernel stops listening the moment the process is gone, however it went, so a dead owner's socket refuses connections and
 * is known to be stale, whereas a pid in a file may be another process's by now (or a process of another container).
 *
 * Taking over a stale socket must not race with another that does the same. So no name is reused: each contender listens
 * on a socket with a name of its own, renames it to `lock-*.sock` only when it listens (a visible socket that refuses is therefore
 * dead for ever, and may be removed by any contender), and only then looks at all the others. Of two contenders the one that looks
 * last sees the other, so at most one holds. If both see each other, the lower name waits for the higher to leave.
 *
 * A file system without sockets (WSL's /mnt/c, SMB, exFAT) gets a flock on the file `lock` instead, which also ends with the process. A
 * contender of either kind first shows its own lock and then looks for the other kind, so the two exclude each other.
 *
 * Holds between processes of one machine, containers that share the directory included; not between machines on a network disk.
 */

import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { closeSync, constants, existsSync, openSync } from "node:fs";
import { mkdtemp, open, readdir, rename, rm, symlink, unlink } from "node:fs/promises";
import { createConnection, createServer, type Server, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { asError, systemCode } from "../../common/errors.js";
import { isUnsupported, LOCAL_DISK_REMEDY } from "../../common/node-disk.js";
import { ClusterError } from "../base/errors.js";

/** A lock that is held. Dies with the process. */
export interface DirectoryLock {
  release(): Promise<void>;
}

/** The address of a unix socket has 108 bytes on Linux and 104 elsewhere, one of them the final NUL. */
const ADDRESS_BYTES_MAX = 103;
/** A live contender answers at once; one that is stopped (SIGSTOP) keeps its lock. */
const ANSWER_TIMEOUT_MS = 1000;
const ASK_AGAIN_MAX = 5;
const VISIBLE = /^lock-[0-9a-f]{16}\.sock$/;
const LOCK_FILE = "lock";
/** The flag of macOS that takes a flock while opening; Node has no name for it. */
const O_EXLOCK = 0x20;

/** A contender sends its state to each caller, and again when the state changes. */
const TRYING = "t";
const HELD = "h";

function lockedError(directory: string): ClusterError {
  return new ClusterError(
    "directory_locked",
    `another process uses the data directory ${directory}: stop it, or choose another with --data-dir`,
  );
}

/** Takes the lock of a directory that exists. Throws `directory_locked` when another process has it, `disk_failed`. */
export async function lockDirectory(directory: string): Promise<DirectoryLock> {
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
      if (!(await contender.prevails())) throw lockedError(directory);
      if (existsSync(join(directory, LOCK_FILE))) file = await lockFile(directory);
    } else {
      file = await lockFile(directory);
      await refuseSockets(directory);
    }
    return { release };
  } catch (error) {
    await release();
    if (error instanceof ClusterError) throw error;
    const detail =
      process.platform === "win32"
        ? "Windows has neither of the locks that a node uses; run it in WSL (docs/install.md)"
        : asError(error).message;
    throw new ClusterError("disk_failed", `cannot lock the data directory ${directory}: ${detail}`, {
      cause: error,
    });
  }
}

/** Whether a process holds the lock, as far as its socket tells. Changes nothing, so a node can take the lock meanwhile. */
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

/** A socket on a file system without sockets was made from the other side of a shared folder. It refuses here even while its node runs. */
async function refuseSockets(directory: string): Promise<void> {
  const name = (await readdir(directory)).find((each) => VISIBLE.test(each));
  if (name === undefined) return;
  throw new ClusterError(
    "directory_locked",
    `a node has locked the data directory ${directory} through another mount: stop it, or remove ${name} if it no longer runs`,
  );
}

/** Gives a descriptor that holds the flock until it is closed. The file is never removed: two processes could then lock two files. */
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

/** False when another process has the lock. A flock belongs to the open file, so it stays with this process when flock(1) has ended. */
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

/** Drivers refuse a socket in many ways, exFAT over FUSE even with EIO. A real fault of these codes fails the lock file too. */
function lacksSockets(error: unknown): boolean {
  return isUnsupported(error) || ["EPERM", "EACCES", "EIO"].includes(systemCode(error));
}

/** Socket addresses in a directory whose path may be too long for one: then by way of a short name for it. */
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

/** The state of another contender. */
type Answer = "dead" | "held" | "left";

class Contender {
  readonly #addresses: SocketAddresses;
  readonly #name = `lock-${randomBytes(8).toString("hex")}.sock`;
  readonly #callers = new Set<Socket>();
  #server: Server | null = null;
  #state = TRYING;

  constructor(addresses: SocketAddresses) {
    this.#addresses = addresses;
  }

  /** Listens, and only then becomes visible. False where the file system has no sockets. */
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
      // Some drivers leave a regular file.
      await unlink(join(directory, pending)).catch(() => undefined);
      return false;
    }
    server.unref();
    await rename(join(directory, pending), join(directory, this.#name));
    return true;
  }

  /** Takes the lock and returns true, unless another contender holds it or will. */
  async prevails(): Promise<boolean> {
    const { directory } = this.#addresses;
    for (const name of await readdir(directory)) {
      if (!VISIBLE.test(name) || name === this.#name) continue;
      let answer = await this.ask(name);
      // A holder that is out of file descriptors drops its callers: only a socket that refuses is gone.
      for (let again = 0; answer === "left" && again < ASK_AGAIN_MAX; again += 1)
        answer = await this.ask(name);
      if (answer !== "dead") return false;
      // A socket that refused is dead for good; another contender may have removed it already.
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

  /** Asks another contender for its state; waits if that contender is still trying and has the higher name. */
  ask(name: string): Promise<Answer> {
    return new Promise((resolveAnswer) => {
      const socket = createConnection(this.#addresses.of(name));
      const answer = (value: Answer): void => {
        socket.destroy();
        resolveAnswer(value);
      };
      socket.setTimeout(ANSWER_TIMEOUT_MS, () => answer("held"));
      socket.on("data", (bytes) => {
        if (bytes.toString("latin1").endsWith(HELD) || name < this.#name) answer("held");
      });
      socket.on("error", (error) => {
        const code = systemCode(error);
        if (code === "ECONNREFUSED" || code === "ENOENT") answer("dead");
        else answer(code === "ECONNRESET" || code === "EPIPE" ? "left" : "held");
      });
      socket.on("end", () => answer("left"));
      socket.on("close", () => answer("left"));
    });
  }
}
