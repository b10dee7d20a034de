/**
 * An in-memory disk with fault injection: the Nth call can fail, write short or torn data, or lose power. It tracks written and
 * synced data separately, so `afterPowerLoss` returns what a restart could find.
 */
import { dirname } from "node:path";
import type { Disk, DiskFile, DiskMode } from "../../common/disk.ts";
import { seededRandom } from "../../load/lib/support.ts";

/**
 * `EIO` and `ENOSPC` fail the call. `torn` writes part of the data and fails. `short` writes half without an error, and has no
 * effect on other calls. `lost` fails a write but leaves its data in the page cache, marked clean, as Linux does. `freeze` is a
 * power loss: this call and all later ones fail. `torn` and `lost` fail calls other than writes with EIO.
 */
export type FaultKind = "EIO" | "ENOSPC" | "torn" | "short" | "lost" | "freeze";

export interface Fault {
  /** The number of the call that fails, starting at 1. */
  readonly call: number;
  readonly kind: FaultKind;
}

interface Write {
  readonly position: number;
  readonly bytes: Buffer;
}

type Change = Write | { readonly size: number };

class Inode {
  readonly id: number;
  bytes: Buffer = Buffer.alloc(0);
  synced = Buffer.alloc(0);
  unsynced: Change[] = [];

  constructor(id: number) {
    this.id = id;
  }
}

type Names = Map<string, Inode | "directory">;

/** A change to a directory entry, which is durable once the directory is synced. */
interface Naming {
  readonly directory: string;
  readonly change: (names: Names) => void;
}

const SECTOR_BYTES = 512;

function systemError(code: string, what: string): Error {
  return Object.assign(new Error(`${code}: ${what}`), { code });
}

function isWithin(path: string, directory: string): boolean {
  return path === directory || path.startsWith(`${directory}/`);
}

function truncate(inode: Inode, size: number): void {
  inode.bytes = overwritten(inode.bytes, { size });
  inode.unsynced.push({ size });
}

function overwritten(content: Buffer, change: Change): Buffer<ArrayBuffer> {
  if ("size" in change) return Buffer.concat([content], change.size);
  const { position, bytes } = change;
  const grown = Buffer.alloc(Math.max(content.byteLength, position + bytes.byteLength));
  content.copy(grown);
  bytes.copy(grown, position);
  return grown;
}

export class SimulatedDisk implements Disk {
  /** The number of calls so far. */
  calls = 0;
  /** The number of bytes that have been read so far. */
  readBytes = 0;
  fault: Fault | null = null;
  readonly #random: () => number;
  #names: Names = new Map();
  #durable: Names = new Map();
  #pending: Naming[] = [];
  /** Every path that ever was a directory. */
  #directories = new Set<string>();
  #inodes = 0;
  #frozen = false;

  constructor(random: () => number = seededRandom(1)) {
    this.#random = random;
  }

  /** The disk after a process crash, which keeps everything that was written. */
  afterProcessDeath(): SimulatedDisk {
    const next = this.#successor(this.#names);
    next.#durable = new Map(this.#durable);
    next.#pending = [...this.#pending];
    return next;
  }

  /** The disk after a power loss, which keeps all synced data and a random part of the rest. */
  afterPowerLoss(): SimulatedDisk {
    const names = new Map(this.#durable);
    // A journal preserves the order of directory changes, but not every file system has one.
    const inOrder = this.#random() < 0.5;
    const survived = Math.floor(this.#random() * (this.#pending.length + 1));
    this.#pending.forEach(({ change }, nth) => {
      if (inOrder ? nth < survived : this.#random() < 0.5) change(names);
    });
    // Remove the entries whose parent directory was lost.
    for (const path of [...names.keys()]) {
      if (this.#directories.has(dirname(path)) && names.get(dirname(path)) !== "directory")
        names.delete(path);
    }
    const next = this.#successor(names);
    for (const inode of new Set(names.values())) {
      if (inode === "directory") continue;
      for (const write of inode.unsynced) inode.synced = this.#partly(inode.synced, write);
      inode.unsynced = [];
      inode.bytes = Buffer.from(inode.synced);
    }
    next.#durable = new Map(names);
    return next;
  }

  /** Returns a file, whose `bytes` a test may replace. Throws ENOENT if it does not exist. */
  file(path: string): Inode {
    const node = this.#names.get(path);
    if (node === undefined || node === "directory") throw systemError("ENOENT", path);
    return node;
  }

  /** A file's contents, which a test may inspect or corrupt. */
  content(path: string): Buffer {
    return this.file(path).bytes;
  }

  /** Replaces a file's contents durably. */
  replace(path: string, bytes: Uint8Array): void {
    const inode = this.#names.has(path) ? this.file(path) : this.#created(path);
    inode.bytes = Buffer.from(bytes);
    inode.synced = Buffer.from(bytes);
    inode.unsynced = [];
  }

  /** An independent copy of the disk, in which all contents are durable. */
  copy(): SimulatedDisk {
    const next = new SimulatedDisk(this.#random);
    const copies = new Map<Inode, Inode>();
    for (const [path, node] of this.#names) {
      if (node === "directory") {
        next.#names.set(path, node);
        continue;
      }
      const twin = copies.getOrInsertComputed(node, () => new Inode(node.id));
      twin.bytes = Buffer.from(node.bytes);
      twin.synced = Buffer.from(node.bytes);
      next.#names.set(path, twin);
    }
    next.#inodes = this.#inodes;
    next.#durable = new Map(next.#names);
    return next;
  }

  /** The sorted paths of all files. */
  paths(): string[] {
    return [...this.#names]
      .filter(([, node]) => node !== "directory")
      .map(([path]) => path)
      .sort();
  }

  async open(path: string, mode: DiskMode): Promise<DiskFile> {
    await this.#call("open");
    const exists = this.#names.has(path);
    if (exists && mode === "create") throw systemError("EEXIST", path);
    if (exists && mode === "replace") truncate(this.file(path), 0);
    if (!exists && (mode === "create" || mode === "replace")) this.#created(path);
    return this.#handle(this.file(path), mode === "update-durable");
  }

  async list(directory: string): Promise<string[]> {
    await this.#call("list");
    if (this.#names.get(directory) !== "directory") throw systemError("ENOENT", directory);
    const names = [...this.#names.keys()].filter((path) => dirname(path) === directory && path !== directory);
    return names.map((path) => path.slice(directory.length + 1));
  }

  async makeDirectory(path: string): Promise<void> {
    await this.#call("makeDirectory");
    for (let at = path; at !== dirname(at) && !this.#names.has(at); at = dirname(at)) {
      this.#directories.add(at);
      this.#change(at, (names) => names.set(at, "directory"));
      this.#commit(dirname(at));
    }
  }

  async removeDirectory(path: string): Promise<void> {
    await this.#call("removeDirectory");
    if ([...this.#names.keys()].some((name) => dirname(name) === path)) throw systemError("ENOTEMPTY", path);
    this.#change(path, (names) => names.delete(path));
  }

  async removeTree(directory: string): Promise<void> {
    await this.#call("removeTree");
    for (const path of [...this.#names.keys()].sort().reverse()) {
      if (isWithin(path, directory)) this.#change(path, (names) => names.delete(path));
    }
  }

  async rename(from: string, to: string): Promise<void> {
    await this.#call("rename");
    if (!this.#names.has(from)) throw systemError("ENOENT", from);
    this.#change(to, (names) => {
      for (const [path, node] of [...names]) {
        if (!isWithin(path, from)) continue;
        names.delete(path);
        names.set(to + path.slice(from.length), node);
        if (node === "directory") this.#directories.add(to + path.slice(from.length));
      }
    });
  }

  async unlink(path: string): Promise<void> {
    await this.#call("unlink");
    this.file(path);
    this.#change(path, (names) => names.delete(path));
  }

  async link(from: string, to: string): Promise<void> {
    await this.#call("link");
    const inode = this.file(from);
    this.#change(to, (names) => names.set(to, inode));
  }

  async syncDirectory(path: string): Promise<void> {
    await this.#call("syncDirectory");
    this.#commit(path);
  }

  async identity(path: string): Promise<string> {
    await this.#call("identity");
    return String(this.file(path).id);
  }

  async idle(): Promise<void> {
    // There is nothing to wait for, because the simulated disk has no background work.
  }

  salt(): readonly [number, number] {
    return [Math.floor(this.#random() * 2 ** 32), Math.floor(this.#random() * 2 ** 32)];
  }

  #successor(names: Names): SimulatedDisk {
    const next = new SimulatedDisk(this.#random);
    next.#names = new Map(names);
    next.#inodes = this.#inodes;
    next.#directories = new Set(this.#directories);
    return next;
  }

  #handle(inode: Inode, durable: boolean): DiskFile {
    const readSync = (target: Uint8Array, position: number): number => {
      const bytes = inode.bytes.subarray(position, position + target.byteLength);
      target.set(bytes);
      return bytes.byteLength;
    };
    return {
      readSync,
      write: (parts, position) => this.#write(inode, durable, { position, bytes: Buffer.concat(parts) }),
      read: async (target, position) => {
        await this.#call("read");
        this.readBytes += target.length;
        return readSync(target, position);
      },
      sync: async () => {
        await this.#call("sync");
        for (const write of inode.unsynced) inode.synced = overwritten(inode.synced, write);
        inode.unsynced = [];
      },
      truncate: (size) => this.#call("truncate").then(() => truncate(inode, size)),
      size: () => this.#call("size").then(() => inode.bytes.byteLength),
      close: () => this.#call("close").then(() => undefined),
      [Symbol.asyncDispose]() {
        return this.close();
      },
    };
  }

  async #write(inode: Inode, durable: boolean, asked: Write): Promise<number> {
    const fault = await this.#call("write", true);
    let write = asked;
    if (fault === "short" && asked.bytes.byteLength > 1) {
      write = { position: asked.position, bytes: asked.bytes.subarray(0, asked.bytes.byteLength >> 1) };
    }
    if (fault === "lost") {
      inode.bytes = overwritten(inode.bytes, write);
      throw systemError("EIO", "write");
    }
    const torn = fault === "torn" || fault === "freeze";
    if (torn) {
      if (durable) inode.synced = this.#partly(inode.synced, write);
      else inode.unsynced.push(write);
      inode.bytes = this.#partly(inode.bytes, write);
      throw systemError("EIO", "write");
    }
    inode.bytes = overwritten(inode.bytes, write);
    if (durable) inode.synced = overwritten(inode.synced, write);
    else inode.unsynced.push(write);
    return write.bytes.byteLength;
  }

  /** Returns the contents after a partial write: either random sectors or a prefix reached the disk. */
  #partly(content: Buffer, write: Change): Buffer<ArrayBuffer> {
    let result = Buffer.from(content);
    if ("size" in write) return this.#random() < 0.5 ? result : overwritten(result, write);
    const prefix = this.#random() < 0.5 ? Math.floor(this.#random() * (write.bytes.byteLength + 1)) : -1;
    if (prefix >= 0) return overwritten(result, { ...write, bytes: write.bytes.subarray(0, prefix) });
    for (let at = 0; at < write.bytes.byteLength; at += SECTOR_BYTES) {
      if (this.#random() < 0.5) continue;
      const bytes = write.bytes.subarray(at, at + SECTOR_BYTES);
      result = overwritten(result, { position: write.position + at, bytes });
    }
    return result;
  }

  /** Counts a call and injects its fault. With `partial`, faults that write some data are returned for the caller to inject. */
  async #call(what: string, partial = false): Promise<FaultKind | null> {
    this.calls += 1;
    if (this.#frozen) throw systemError("EIO", `${what}: the power is gone`);
    if (this.fault?.call !== this.calls) return null;
    const { kind } = this.fault;
    if (kind === "freeze") this.#frozen = true;
    if (kind === "short" || (partial && kind !== "EIO" && kind !== "ENOSPC")) return kind;
    throw systemError(kind === "ENOSPC" ? "ENOSPC" : "EIO", what);
  }

  #created(path: string): Inode {
    this.#inodes += 1;
    const inode = new Inode(this.#inodes);
    this.#change(path, (names) => names.set(path, inode));
    return inode;
  }

  #change(path: string, change: (names: Names) => void): void {
    change(this.#names);
    this.#pending.push({ directory: dirname(path), change });
  }

  #commit(path: string): void {
    for (const { directory, change } of this.#pending) if (isWithin(directory, path)) change(this.#durable);
    this.#pending = this.#pending.filter(({ directory }) => !isWithin(directory, path));
  }
}
