/**
 * Simulates the data loss that follows a failed sync. The unsynced bytes stay readable in the page cache, but never
 * reach the disk. So once the node has stopped, this module resets the file to the content that was synced.
 */
import { fstatSync, readdirSync, readFileSync, type StatOptions, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const EXACT = { bigint: true } as const satisfies StatOptions;
const EMPTY = Buffer.alloc(0);

/** A sync in progress, with the file's content at its start. */
export interface BegunSync {
  readonly file: string;
  readonly content: Buffer;
}

interface Loss {
  /** The file's durable content when the sync failed. `content` is what the page cache had at that time. */
  readonly synced: Buffer;
  readonly content: Buffer;
}

export class LostBytes {
  readonly #synced = new Map<string, Buffer>();
  readonly #losses = new Map<string, Loss>();

  /** Records the start of a sync. Returns null for a directory, which has no bytes to lose. */
  begin(descriptor: number): BegunSync | null {
    const stats = fstatSync(descriptor, EXACT);
    if (!stats.isFile()) return null;
    // Reopen the file to read it, because the descriptor may be write-only.
    return { file: identityOf(stats), content: readFileSync(`/proc/self/fd/${descriptor}`) };
  }

  done({ file, content }: BegunSync): void {
    const loss = this.#losses.get(file);
    this.#synced.set(file, loss === undefined ? content : without(content, loss));
  }

  /** Records a failed sync. Its data is lost: the kernel marks the pages as clean, so no later sync writes them. */
  failed({ file, content }: BegunSync): void {
    this.#losses.set(file, { synced: this.#synced.get(file) ?? EMPTY, content });
  }

  /** Records a write that is durable when it completes (O_DSYNC). */
  written(descriptor: number, bytes: Buffer, position: number): void {
    const file = identityOf(fstatSync(descriptor, EXACT));
    const before = this.#synced.get(file) ?? EMPTY;
    const content = Buffer.alloc(Math.max(before.length, position + bytes.length));
    before.copy(content);
    bytes.copy(content, position);
    this.#synced.set(file, content);
  }

  /** Resets each file that lost bytes to its synced content, even if it was renamed. Returns how many were reset. */
  settle(directory: string): number {
    if (this.#losses.size === 0) return 0;
    let lost = 0;
    const seen = new Set<string>();
    for (const entry of readdirSync(directory, { recursive: true, withFileTypes: true })) {
      if (!entry.isFile()) continue;
      const path = join(entry.parentPath, entry.name);
      const file = identityOf(statSync(path, EXACT));
      if (!this.#losses.has(file) || seen.has(file)) continue;
      seen.add(file);
      const synced = this.#synced.get(file) ?? EMPTY;
      if (readFileSync(path).equals(synced)) continue;
      writeFileSync(path, synced);
      lost += 1;
    }
    return lost;
  }
}

/** Inode numbers are reused after a file is removed, so the identity includes the creation time. */
function identityOf({ ino, birthtimeNs }: { readonly ino: bigint; readonly birthtimeNs: bigint }): string {
  return `${ino} ${birthtimeNs}`;
}

/** Returns what the disk holds after a later sync. Bytes lost in the failed sync keep their old values unless they were rewritten. */
function without(content: Buffer, loss: Loss): Buffer {
  const kept = Buffer.from(content);
  for (let at = 0; at < Math.min(kept.length, loss.content.length); at += 1) {
    const before = loss.synced[at] ?? 0;
    if (kept[at] === loss.content[at]) kept[at] = before;
  }
  return kept;
}
