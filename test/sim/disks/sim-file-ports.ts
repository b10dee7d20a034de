/**
 * The `Disk` interface on a simulated node's file system. Calls that only touch the page cache take no time, and syncs
 * take the simulated disk's latency. Calls from a process that has ended never return.
 */
import type { Disk, DiskFile, DiskMode } from "../../../common/disk.ts";
import type { DiskCall, DiskFaults, Outcome } from "../faults/disk-faults.ts";
import type { Scope } from "../world/event-queue.ts";
import { Crashed } from "../world/world.ts";
import type { SimFile } from "./sim-file.ts";
import { type SimFiles, systemError } from "./sim-files.ts";

export interface Mount {
  readonly files: SimFiles;
  readonly faults: DiskFaults;
  readonly scope: Scope;
  /** Resolves after the duration of one sync. */
  readonly wait: () => Promise<void>;
  readonly sleep: (ms: number) => Promise<void>;
  /** Returns a random number from 0 (included) to 1 (excluded). */
  readonly unit: () => number;
}

const never = (): Promise<never> => new Promise(() => undefined);

function firstHalf(parts: readonly Uint8Array[]): readonly Uint8Array[] {
  const whole = Buffer.concat(parts);
  return [whole.subarray(0, Math.max(1, whole.byteLength >> 1))];
}

export class MountedDisk implements Disk {
  readonly #mount: Mount;

  constructor(mount: Mount) {
    this.#mount = mount;
  }

  async open(path: string, mode: DiskMode): Promise<DiskFile> {
    const { files } = this.#mount;
    return this.#quick("open", () => {
      const exists = files.find(path) !== undefined;
      if (exists && mode === "create") throw systemError("EEXIST", path);
      if (exists && mode === "replace") files.file(path).truncate(0);
      if (!exists && (mode === "create" || mode === "replace")) files.create(path);
      return this.#handle(files.file(path), mode === "update-durable");
    });
  }

  list(directory: string): Promise<readonly string[]> {
    return this.#quick("list", () => this.#mount.files.list(directory));
  }

  async makeDirectory(path: string): Promise<void> {
    const { files } = this.#mount;
    if (files.find(path) !== undefined) return;
    await this.#slow("name");
    files.makeDirectory(path, true);
  }

  removeDirectory(path: string): Promise<void> {
    return this.#name((files) => files.removeDirectory(path));
  }

  removeTree(path: string): Promise<void> {
    return this.#name((files) => files.removeTree(path));
  }

  rename(from: string, to: string): Promise<void> {
    return this.#name((files) => files.rename(from, to));
  }

  unlink(path: string): Promise<void> {
    return this.#name((files) => files.unlink(path));
  }

  link(from: string, to: string): Promise<void> {
    return this.#name((files) => files.link(from, to));
  }

  identity(path: string): Promise<string> {
    return this.#quick("list", () => String(this.#mount.files.file(path).id));
  }

  idle(ms: number): Promise<void> {
    return this.#mount.sleep(ms);
  }

  salt(): readonly [number, number] {
    const { unit } = this.#mount;
    return [Math.floor(unit() * 2 ** 32), Math.floor(unit() * 2 ** 32)];
  }

  #handle(file: SimFile, isDurable: boolean): DiskFile {
    return {
      write: (parts, at) => (isDurable ? this.#writeDurably(file, parts, at) : this.#write(file, parts, at)),
      read: (target, at) => this.#read(file, target, at),
      readSync: (target, at) => {
        if (!this.#mount.scope.alive) throw new Crashed();
        this.#mount.faults.outcome("read");
        return file.read(target, at);
      },
      sync: () => this.#sync(file),
      truncate: (bytes) => this.#quick("truncate", () => file.truncate(bytes)),
      size: async () => file.size,
      close: async () => undefined,
      [Symbol.asyncDispose]: async () => undefined,
    };
  }

  /** Runs a call that only touches the page cache, so that it takes no time. Rejects if a disk fault fires. */
  async #quick<T>(call: DiskCall, task: (outcome: Outcome) => T): Promise<T> {
    if (!this.#mount.scope.alive) return never();
    return task(this.#mount.faults.outcome(call));
  }

  async #read(file: SimFile, target: Uint8Array, position: number): Promise<number> {
    return this.#quick("read", () => file.read(target, position));
  }

  async #write(file: SimFile, parts: readonly Uint8Array[], at: number): Promise<number> {
    return this.#quick("write", (outcome) => file.write(outcome === "half" ? firstHalf(parts) : parts, at));
  }

  async #writeDurably(file: SimFile, parts: readonly Uint8Array[], at: number): Promise<number> {
    const { scope, wait, files, faults } = this.#mount;
    if (!scope.alive) return never();
    const outcome = faults.outcome("durable write");
    const flight = { file, at, parts: outcome === "half" ? firstHalf(parts) : parts };
    files.flights.add(flight);
    await wait();
    files.flights.delete(flight);
    if (outcome !== "lost") return file.writeDurably(flight.parts, at);
    file.write(parts, at);
    file.failSync();
    throw systemError("EIO", "write");
  }

  async #sync(file: SimFile): Promise<void> {
    const outcome = await this.#slow("sync");
    if (outcome === "lost") {
      file.failSync();
      throw systemError("EIO", "sync");
    }
    file.sync();
  }

  async syncDirectory(path: string): Promise<void> {
    await this.#slow("sync directory");
    this.#mount.files.syncDirectory(path);
  }

  async #slow(call: DiskCall): Promise<Outcome> {
    if (!this.#mount.scope.alive) return never();
    const outcome = this.#mount.faults.outcome(call);
    await this.#mount.wait();
    return outcome;
  }

  #name<T>(task: (files: SimFiles) => T): Promise<T> {
    return this.#quick("name", () => task(this.#mount.files));
  }
}
