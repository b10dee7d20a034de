/**
 * Stores Raft snapshots on disk, one per directory. A snapshot's files and a manifest that lists them are
 * first written and synced in a `tmp-*` directory. That is then durably renamed to `snapshot-N`, where N
 * increases with each snapshot. Only then are older snapshots deleted.
 */
import { basename, join } from "node:path";
import { crc32 } from "node:zlib";
import {
  type Disk,
  type DiskFile,
  type Pace,
  readFully,
  readWhole,
  SYNC_STEP_BYTES,
  unlessMissing,
  writeFully,
} from "../../common/disk.ts";
import { assertInvariant, systemCode, unlessDamaged } from "../../common/errors.ts";
import { nodeDisk } from "../../common/node-disk.ts";
import { ClusterError, isSnapshotDamage, toDiskError } from "../base/errors.ts";
import type { GroupId, SnapshotMeta } from "../base/types.ts";
import {
  decodeManifest,
  encodeManifest,
  isFileName,
  MANIFEST_NAME,
  type SnapshotManifest,
} from "./snapshot-manifest.ts";
import type {
  HeldSnapshot,
  SnapshotFile,
  SnapshotSink,
  SnapshotSource,
  SnapshotStore,
} from "./snapshot-store.ts";

export interface FileSnapshotStoreOptions {
  /** The directory reserved for snapshots. It is created if it does not exist. */
  readonly dir: string;
  readonly group: GroupId;
  readonly disk?: Disk;
  /**
   * Returns whether a snapshot's file can no longer grow, so that `SnapshotSink.reuse` may share it. `has` tells
   * which other files that snapshot has. By default no file is shared.
   */
  readonly isFinished?: IsFinished;
}

type IsFinished = (name: string, has: (name: string) => boolean) => boolean;

const TEMPORARY = /^tmp-\d+$/;
const FINISHED = /^snapshot-(\d{10})$/;

function directoryName(serial: number): string {
  return `snapshot-${String(serial).padStart(10, "0")}`;
}

export class FileSnapshotStore implements SnapshotStore {
  readonly #dir: string;
  readonly #group: GroupId;
  readonly #disk: Disk;
  readonly #isFinished: IsFinished;
  #serial = 0;
  /** The serial number of the newest completed snapshot. */
  #finished = 0;
  #latest: FileSnapshot | null = null;
  #onDamaged: (() => void) | null = null;
  #creating = false;
  #isDistrusted = false;
  /**
   * How many readers are using each snapshot, by directory name. An outdated snapshot is deleted only when
   * its last reader has finished.
   */
  readonly #readers = new Map<string, number>();

  constructor(options: FileSnapshotStoreOptions) {
    this.#dir = options.dir;
    this.#group = options.group;
    this.#disk = options.disk ?? nodeDisk;
    this.#isFinished = options.isFinished ?? (() => false);
  }

  tolerateDamage(onDamaged: () => void): void {
    this.#onDamaged = onDamaged;
  }

  async open(): Promise<void> {
    try {
      await this.#disk.makeDirectory(this.#dir);
      const names = await this.#disk.list(this.#dir);
      for (const name of names) {
        this.#serial = Math.max(this.#serial, Number(FINISHED.exec(name)?.[1] ?? 0));
      }
      this.#finished = this.#serial;
      if (this.#serial > 0)
        this.#latest = await this.#load(directoryName(this.#serial)).catch((error: unknown) => {
          if (this.#onDamaged === null || !isSnapshotDamage(error)) throw error;
          this.#onDamaged();
          return null;
        });
      // Make the newest snapshot durable before deleting older ones. The previous process may have crashed
      // after renaming it into place but before syncing. A power failure could then undo the rename and leave
      // no snapshot.
      await this.#disk.syncDirectory(this.#dir);
      for (const name of names) {
        if (TEMPORARY.test(name)) await this.#remove(name);
      }
      await this.#removeOlder(names);
    } catch (error) {
      throw toDiskError(error, `opening the snapshots in ${this.#dir}`);
    }
  }

  /** Returns the newest snapshot without opening or modifying the store. Throws the same errors as `open`. */
  async peek(): Promise<SnapshotSource | null> {
    const names = (await unlessMissing(this.#disk.list(this.#dir))) ?? [];
    const newest = names
      .filter((name) => FINISHED.test(name))
      .sort()
      .at(-1);
    return newest === undefined ? null : this.#load(newest);
  }

  latest(): SnapshotSource | null {
    return this.#latest;
  }

  hold(): HeldSnapshot | null {
    const source = this.#latest;
    if (source === null) return null;
    const name = basename(source.directory);
    this.#readers.set(name, (this.#readers.get(name) ?? 0) + 1);
    return { source, release: () => this.#release(name) };
  }

  async hasOthers(): Promise<boolean> {
    const names = await this.#disk.list(this.#dir).catch((error: unknown) => {
      throw toDiskError(error, `listing the snapshots in ${this.#dir}`);
    });
    return names.filter((name) => FINISHED.test(name) || TEMPORARY.test(name)).length > 1;
  }

  distrust(): void {
    this.#isDistrusted = true;
  }

  #release(name: string): void {
    const readers = (this.#readers.get(name) ?? 1) - 1;
    if (readers > 0) {
      this.#readers.set(name, readers);
      return;
    }
    this.#readers.delete(name);
    if (name !== directoryName(this.#finished)) void this.#remove(name).catch(() => undefined);
  }

  async create(meta: SnapshotMeta, fill: (sink: SnapshotSink) => Promise<unknown>): Promise<SnapshotSource> {
    assertInvariant(!this.#creating, "two snapshots are being taken at once");
    this.#creating = true;
    try {
      return await this.#create(meta, fill);
    } finally {
      this.#creating = false;
    }
  }

  async #create(meta: SnapshotMeta, fill: (sink: SnapshotSink) => Promise<unknown>): Promise<SnapshotSource> {
    this.#serial += 1;
    const aside = `tmp-${this.#serial}`;
    const previous = this.#isDistrusted ? null : this.#latest;
    const writer = new SnapshotWriter(this.#disk, join(this.#dir, aside), previous, this.#isFinished);
    const failed = (error: unknown): never => {
      throw toDiskError(error, `writing a snapshot in ${this.#dir}`);
    };
    try {
      await this.#disk.makeDirectory(join(this.#dir, aside)).catch(failed);
      await fill(writer);
      const files = await writer.finish().catch(failed);
      this.#latest = await this.#finish(aside, { group: this.#group, meta, files }).catch(failed);
      this.#isDistrusted = false;
    } catch (error) {
      await writer.close();
      await this.#remove(aside).catch(() => undefined);
      throw error;
    }
    // Remove older snapshots. Ignore errors, because the next startup tries again.
    await this.#disk
      .list(this.#dir)
      .then((names) => this.#removeOlder(names))
      .catch(() => undefined);
    return this.#latest;
  }

  /**
   * Turns the temporary directory named `aside` into the newest snapshot. It writes `manifest`, the list of
   * the snapshot's files, and then durably renames the directory to its final name.
   */
  async #finish(aside: string, manifest: SnapshotManifest): Promise<FileSnapshot> {
    const name = directoryName(this.#serial);
    const file = await this.#disk.open(join(this.#dir, aside, MANIFEST_NAME), "create");
    try {
      await writeFully(file, [encodeManifest(manifest)], 0);
      await file.sync();
    } finally {
      await file.close();
    }
    await this.#disk.syncDirectory(join(this.#dir, aside));
    await this.#disk.rename(join(this.#dir, aside), join(this.#dir, name));
    await this.#disk.syncDirectory(this.#dir);
    this.#finished = this.#serial;
    return new FileSnapshot(this.#disk, join(this.#dir, name), manifest);
  }

  async #load(name: string): Promise<FileSnapshot> {
    const directory = join(this.#dir, name);
    return new FileSnapshot(this.#disk, directory, await readManifest(this.#disk, directory, this.#group));
  }

  async #removeOlder(names: readonly string[]): Promise<void> {
    for (const name of names) {
      const isOlder = FINISHED.test(name) && name !== directoryName(this.#finished);
      if (isOlder && !this.#readers.has(name)) await this.#remove(name);
    }
  }

  /** Removes a snapshot's directory, finished or not. */
  async #remove(name: string): Promise<void> {
    const directory = join(this.#dir, name);
    for (const file of await this.#disk.list(directory)) await this.#disk.unlink(join(directory, file));
    await this.#disk.removeDirectory(directory);
  }
}

async function readManifest(disk: Disk, directory: string, group: GroupId): Promise<SnapshotManifest> {
  const path = join(directory, MANIFEST_NAME);
  return decodeManifest(path, (await unlessMissing(readWhole(disk, path))) ?? Buffer.alloc(0), group);
}

class FileSnapshot implements SnapshotSource {
  readonly #group: GroupId;
  readonly meta: SnapshotMeta;
  readonly files: readonly SnapshotFile[];
  /** The files by name. A large history has tens of thousands. */
  readonly byName: ReadonlyMap<string, SnapshotFile>;
  readonly directory: string;
  readonly #disk: Disk;

  constructor(disk: Disk, directory: string, manifest: SnapshotManifest) {
    this.#disk = disk;
    this.directory = directory;
    this.#group = manifest.group;
    this.meta = manifest.meta;
    this.files = manifest.files;
    this.byName = new Map(manifest.files.map((file) => [file.name, file]));
  }

  async read(name: string, offset: number, length: number): Promise<Uint8Array> {
    const known = this.byName.get(name);
    assertInvariant(known !== undefined, `the snapshot has no file ${name}`);
    const bytes = Buffer.allocUnsafeSlow(Math.max(0, Math.min(length, known.bytes - offset)));
    if (bytes.byteLength === 0) return bytes;
    const got = await this.#with(known, (file) => readFully(file, bytes, offset));
    if (got < bytes.byteLength) throw this.#corrupt(name, `it ends at ${offset + got}`);
    return bytes;
  }

  async linkTo(name: string, path: string): Promise<boolean> {
    const known = this.byName.get(name);
    assertInvariant(known !== undefined, `the snapshot has no file ${name}`);
    // Refuse to hard-link a snapshot file that has grown, because the link would include data from after the
    // snapshot. A snapshot file can grow because it may itself be a hard link to a data file that the node
    // still appends to.
    if ((await this.#with(known, (file) => file.size())) !== known.bytes) return false;
    try {
      return await tryLink(this.#disk, join(this.directory, name), path);
    } catch (error) {
      throw toDiskError(error, `linking ${join(this.directory, name)}`);
    }
  }

  async verify(pace?: Pace): Promise<void> {
    // Check the snapshot's manifest file for corruption too. This process has a copy in memory, but the next
    // startup depends on the file.
    await readManifest(this.#disk, this.directory, this.#group).catch((error: unknown) => {
      throw toDiskError(error, `reading ${this.directory}`);
    });
    for (const known of this.files) {
      const crc = await this.#with(known, (file) =>
        checksumOf(file, { from: 0, to: known.bytes, crc: 0 }, async ({ length }) => pace?.(length)),
      );
      if (crc !== known.crc) throw this.#corrupt(known.name, "its checksum is wrong");
    }
  }

  async #with<T>(
    known: SnapshotFile,
    use: (file: Awaited<ReturnType<Disk["open"]>>) => Promise<T>,
  ): Promise<T> {
    try {
      await using file = await this.#disk.open(join(this.directory, known.name), "read");
      return await use(file);
    } catch (error) {
      if (systemCode(error) === "ENOENT") throw this.#corrupt(known.name, "it is missing");
      if (isSnapshotDamage(error)) throw this.#corrupt(known.name, `it is shorter than ${known.bytes} bytes`);
      throw toDiskError(error, `reading ${join(this.directory, known.name)}`);
    }
  }

  #corrupt(name: string, why: string): ClusterError {
    return new ClusterError("snapshot_corrupt", `${join(this.directory, name)} is damaged: ${why}`);
  }
}

const CHUNK_BYTES = 1024 * 1024;

/** Creates a hard link. Returns false if the file system cannot create it. */
async function tryLink(disk: Disk, from: string, to: string): Promise<boolean> {
  try {
    await disk.link(from, to);
    return true;
  } catch (error) {
    if (CANNOT_LINK.has(systemCode(error))) return false;
    throw error;
  }
}

/**
 * The error codes that mean a hard link is not possible, for example because the file system does not support
 * it.
 */
const CANNOT_LINK = new Set([
  "EXDEV",
  "EPERM",
  "EACCES",
  "EINVAL",
  "ENOTSUP",
  "EOPNOTSUPP",
  "EMLINK",
  "ENOSYS",
]);

/** The previous snapshot, whose checksums are reused for the files that a new snapshot shares with it. */
interface PreviousSnapshot {
  readonly directory: string;
  readonly byName: ReadonlyMap<string, SnapshotFile>;
}

interface Growing {
  readonly name: string;
  readonly file: DiskFile;
  bytes: number;
  crc: number;
  unsyncedBytes: number;
}

/**
 * Returns the CRC-32 of a byte range of a file. `range.crc` is the checksum of the preceding bytes to
 * continue from, or 0. Each chunk read is also passed to `onChunk`, which must copy any bytes that it keeps,
 * because the buffer is reused.
 */
async function checksumOf(
  file: DiskFile,
  range: { readonly from: number; readonly to: number; readonly crc: number },
  onChunk: (bytes: Uint8Array, position: number) => Promise<void> = async () => undefined,
): Promise<number> {
  const buffer = Buffer.allocUnsafeSlow(Math.max(1, Math.min(CHUNK_BYTES, range.to - range.from)));
  let { crc } = range;
  for (let at = range.from; at < range.to;) {
    const wanted = buffer.subarray(0, Math.min(buffer.byteLength, range.to - at));
    if ((await readFully(file, wanted, at)) < wanted.byteLength) {
      throw new ClusterError("snapshot_corrupt", `a file of a snapshot is shorter than ${range.to} bytes`);
    }
    crc = crc32(wanted, crc);
    await onChunk(wanted, at);
    at += wanted.byteLength;
  }
  return crc;
}

/**
 * Writes the files of one snapshot to a temporary directory, and computes their checksums 1 MiB at a time.
 *
 * Successive snapshots share append-only files through hard links. For such a file, the checksum continues
 * from the previous snapshot's value, so only the bytes appended since then are read.
 *
 * Only the file that was last written to is open, because a snapshot can have more files than a process may open.
 */
class SnapshotWriter implements SnapshotSink {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #previous: PreviousSnapshot | null;
  readonly #isFinished: IsFinished;
  #growing: Growing | null = null;
  /** The files that were written, synced and closed. */
  readonly #written = new Map<string, SnapshotFile>();
  readonly #linked = new Map<string, SnapshotFile>();
  /** The last queued file operation. Each new operation waits for it, so that they run one at a time. */
  #turn: Promise<void> = Promise.resolve();

  constructor(disk: Disk, directory: string, previous: PreviousSnapshot | null, isFinished: IsFinished) {
    this.#isFinished = isFinished;
    this.#disk = disk;
    this.#directory = directory;
    this.#previous = previous;
  }

  write(name: string, bytes: Uint8Array): Promise<void> {
    return this.#exclusive(name, async (path) => {
      assertInvariant(!this.#linked.has(name), `file ${name} of the snapshot is a link`);
      const growing = this.#growing?.name === name ? this.#growing : await this.#open(name, path);
      for (let at = 0; at < bytes.byteLength; at += CHUNK_BYTES) {
        const chunk = bytes.subarray(at, at + CHUNK_BYTES);
        growing.crc = crc32(chunk, growing.crc);
        await writeFully(growing.file, [chunk], growing.bytes);
        growing.bytes += chunk.byteLength;
        growing.unsyncedBytes += chunk.byteLength;
      }
      if (growing.unsyncedBytes < SYNC_STEP_BYTES) return;
      await growing.file.sync();
      growing.unsyncedBytes = 0;
    });
  }

  async link(name: string, sourcePath: string, bytes: number): Promise<number> {
    let from = 0;
    await this.#link(name, sourcePath, bytes, (known) => {
      from = known;
    });
    return from;
  }

  #link(name: string, sourcePath: string, bytes: number, onKnown: (bytes: number) => void): Promise<void> {
    return this.#exclusive(name, async (path) => {
      this.#assertNew(name);
      if (await tryLink(this.#disk, sourcePath, path)) {
        const known = await this.#knownPart(name, path, bytes);
        onKnown(known?.bytes ?? 0);
        this.#linked.set(name, { name, bytes, crc: await this.#checksumOfLink(path, bytes, known) });
      } else {
        await this.#copy(name, path, sourcePath, bytes);
      }
    });
  }

  async reuse({ name, bytes, crc }: SnapshotFile): Promise<boolean> {
    const previous = this.#previous;
    const known = previous?.byName.get(name);
    if (previous === null || known?.bytes !== bytes || known.crc !== crc) return false;
    if (!this.#isFinished(name, (other) => previous.byName.has(other))) return false;
    await this.#exclusive(name, async (path) => {
      this.#assertNew(name);
      if (!(await unlessMissing(tryLink(this.#disk, join(previous.directory, name), path)))) return;
      // Read the file, because it may have been damaged since its checksum was recorded.
      if ((await unlessDamaged(this.#checksumOfLink(path, bytes, undefined))) === crc)
        this.#linked.set(name, known);
      else await this.#disk.unlink(path);
    });
    return this.#linked.has(name);
  }

  /** Syncs and closes the last written file; returns all files, sorted by name. */
  async finish(): Promise<SnapshotFile[]> {
    await this.#turn;
    await this.#finishGrowing();
    return [...this.#linked.values(), ...this.#written.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  async close(): Promise<void> {
    await this.#turn;
    await this.#closeGrowing();
  }

  #assertNew(name: string): void {
    const isKnown = this.#linked.has(name) || this.#written.has(name) || this.#growing?.name === name;
    assertInvariant(!isKnown, `file ${name} is in the snapshot twice`);
  }

  #exclusive(name: string, task: (path: string) => Promise<void>): Promise<void> {
    assertInvariant(isFileName(name), `"${name}" is not a name for a file of a snapshot`);
    const path = join(this.#directory, name);
    const done = this.#turn
      .then(() => task(path))
      .catch((error: unknown) => {
        throw toDiskError(error, `writing ${path}`);
      });
    this.#turn = done.catch(() => undefined);
    return done;
  }

  /** Opens a file for appending, in place of the one that was open. */
  async #open(name: string, path: string): Promise<Growing> {
    await this.#finishGrowing();
    const written = this.#written.get(name);
    const file = await this.#disk.open(path, written === undefined ? "create" : "update");
    this.#growing = { name, bytes: 0, crc: 0, ...written, file, unsyncedBytes: 0 };
    return this.#growing;
  }

  async #finishGrowing(): Promise<void> {
    if (this.#growing === null) return;
    const { name, file, bytes, crc } = this.#growing;
    await file.sync();
    this.#written.set(name, { name, bytes, crc });
    await this.#closeGrowing();
  }

  async #closeGrowing(): Promise<void> {
    const growing = this.#growing;
    this.#growing = null;
    await growing?.file.close().catch(() => undefined);
  }

  async #copy(name: string, path: string, sourcePath: string, bytes: number): Promise<void> {
    await using source = await this.#disk.open(sourcePath, "read");
    const growing = await this.#open(name, path);
    growing.crc = await checksumOf(source, { from: 0, to: bytes, crc: 0 }, (chunk, position) =>
      writeFully(growing.file, [chunk], position),
    );
    growing.bytes = bytes;
  }

  async #checksumOfLink(path: string, bytes: number, known: SnapshotFile | undefined): Promise<number> {
    if (known?.bytes === bytes) return known.crc;
    await using file = await this.#disk.open(path, "read");
    return await checksumOf(file, { from: known?.bytes ?? 0, to: bytes, crc: known?.crc ?? 0 });
  }

  /**
   * Returns the size and checksum that the previous snapshot recorded for its file `name`, if `path` is a
   * hard link to that same file. Otherwise returns `undefined`. Hard-linked files are only appended to, so
   * the caller can continue from that checksum and read just the new bytes.
   */
  async #knownPart(name: string, path: string, bytes: number): Promise<SnapshotFile | undefined> {
    const known = this.#previous?.byName.get(name);
    if (this.#previous === null || known === undefined || known.bytes > bytes) return undefined;
    const before = await this.#disk.identity(join(this.#previous.directory, name)).catch(() => "");
    return before === (await this.#disk.identity(path)) ? known : undefined;
  }
}
