/**
 * Keeps the summary files in the directory of the messages. They are not synced, because a file that fails
 * its checksum is simply rebuilt. Snapshots and backups leave them out.
 */
import { type Disk, readWhole, unlessMissing, writeFully } from "../../../common/disk.ts";
import {
  joinSpans,
  parseSummaryFileName,
  type SummaryName,
  type SummaryPart,
  splitSummaryFile,
  summaryFileName,
} from "../series/summary-format.ts";
import type { BuiltPart } from "./build.ts";

export class SummaryFiles {
  isClosed = false;
  readonly #disk: Disk;
  readonly #directory: string;
  /** The files of each topic, in position order. They do not overlap. */
  readonly #byTopic = new Map<number, readonly SummaryName[]>();
  /** The paths of the files that are no longer listed, and that may still be on disk. */
  readonly #obsolete = new Set<string>();
  /** The tail of the promise chain that runs the changes to the files one at a time. */
  #changes: Promise<unknown> = Promise.resolve();

  constructor(disk: Disk, directory: string) {
    this.#disk = disk;
    this.#directory = directory;
  }

  /**
   * Adopts the summary files among `names`, at startup. Those that reach beyond the position `durable` are
   * deleted, because after a crash other messages may take those positions.
   */
  async open(names: readonly string[], durable: number): Promise<void> {
    const files = names.flatMap((name) => parseSummaryFileName(name) ?? []);
    for (const file of files.sort((a, b) => a.after - b.after)) {
      const earlier = this.of(file.topicId);
      if (file.through > durable || file.after < (earlier.at(-1)?.through ?? 0))
        this.#obsolete.add(this.#path(file));
      else this.#byTopic.set(file.topicId, [...earlier, file]);
    }
    await this.remove(() => false);
  }

  of(topicId: number): readonly SummaryName[] {
    return this.#byTopic.get(topicId) ?? [];
  }

  /** Reads a file. If it is missing or damaged, takes it off the list and returns `null`. */
  async read(file: SummaryName): Promise<readonly SummaryPart[] | null> {
    const bytes = await readWhole(this.#disk, this.#path(file)).catch(() => null);
    const parts = bytes === null || this.isClosed ? null : splitSummaryFile(bytes, file);
    if (parts !== null) return parts;
    await this.#change(async () => this.#unlist(file));
    // The file has another name if it was extended after the caller listed it.
    const extended = this.of(file.topicId).find((it) => it.after === file.after && it.through > file.through);
    const all = extended && (await this.read(extended));
    return all?.filter(({ through }) => through <= file.through) ?? null;
  }

  /** Appends a part to the file that it continues, or starts a new file if that has reached `fileBytes`. */
  add({ bytes, ...part }: BuiltPart, fileBytes: number): Promise<void> {
    return this.#change(async () => {
      const previous = this.of(part.topicId).find(({ through }) => through === part.after);
      if (previous !== undefined && (await this.#append(previous, bytes, "update", fileBytes))) {
        const joined = {
          ...part,
          after: previous.after,
          ownTimes: joinSpans(previous.ownTimes, part.ownTimes),
        };
        this.#unlist(previous);
        await this.#disk.rename(this.#path(previous), this.#path(joined));
        this.#obsolete.delete(this.#path(previous));
        this.#list(joined);
      } else {
        this.#obsolete.add(this.#path(part));
        await this.#append(part, bytes, "replace", fileBytes);
        this.#list(part);
      }
    });
  }

  /** Durably deletes the files that `isUnwanted` selects, and those that were found damaged. */
  remove(isUnwanted: (file: SummaryName) => boolean): Promise<void> {
    return this.#change(async () => {
      for (const files of this.#byTopic.values())
        for (const file of files) if (isUnwanted(file)) this.#unlist(file);
      if (this.#obsolete.size === 0) return;
      for (const path of this.#obsolete) await unlessMissing(this.#disk.unlink(path));
      await this.#disk.syncDirectory(this.#directory);
      this.#obsolete.clear();
    });
  }

  /** Waits for the change in progress, and ignores later ones, since a snapshot may replace the directory. */
  async close(): Promise<void> {
    this.isClosed = true;
    await this.#changes;
  }

  async #append(
    name: SummaryName,
    bytes: Uint8Array,
    mode: "update" | "replace",
    bytesMax: number,
  ): Promise<boolean> {
    try {
      const file = await this.#disk.open(this.#path(name), mode);
      try {
        const size = await file.size();
        if (size < bytesMax) await writeFully(file, [bytes], size);
        return size < bytesMax;
      } finally {
        await file.close();
      }
    } catch (error) {
      this.#unlist(name);
      throw error;
    }
  }

  #list(file: SummaryName): void {
    this.#obsolete.delete(this.#path(file));
    this.#byTopic.set(
      file.topicId,
      [...this.of(file.topicId), file].sort((a, b) => a.after - b.after),
    );
  }

  #unlist(file: SummaryName): void {
    const files = this.of(file.topicId);
    if (!files.includes(file)) return;
    this.#obsolete.add(this.#path(file));
    if (files.length === 1) this.#byTopic.delete(file.topicId);
    else
      this.#byTopic.set(
        file.topicId,
        files.filter((other) => other !== file),
      );
  }

  #change(work: () => Promise<void>): Promise<void> {
    const change = this.#changes.then(() => (this.isClosed ? undefined : work()));
    this.#changes = change.catch(() => undefined);
    return change;
  }

  #path(file: SummaryName): string {
    return `${this.#directory}/${summaryFileName(file)}`;
  }
}
