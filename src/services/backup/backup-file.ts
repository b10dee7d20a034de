/**
 * The backup file format, which is written and read in a single pass: a magic line followed by frames.
 *
 *     frame = kind (u8), length (u32, little-endian), payload, SHA-256
 *     kinds = header (JSON); for each file of a snapshot its name, then its data; end
 *
 * Each frame's hash also covers the previous hash, so a reader never uses unverified bytes and detects
 * missing or reordered frames. Later versions must keep the magic line and the first frame, which contains
 * the format version.
 */
import { createHash } from "node:crypto";
import { isCount, objectFields, parseJson } from "../../../cluster/log/snapshot-meta.ts";
import { FatalError } from "../../base/errors.ts";
import { STATE_FILE } from "../../replica/applying/state-file.ts";
import { parseStoreFileName } from "../../store/messages/format/segment-format.ts";

export const BACKUP_VERSION = 1;
export const BACKUP_MAGIC: Buffer = Buffer.from("jangada backup\n");
/** The maximum payload size of a frame. Hashing it blocks the event loop for less than a millisecond. */
export const PAYLOAD_BYTES_MAX = 256 * 1024;
/** The maximum length of the cause that a client reports for a failed backup. */
export const BACKUP_CAUSE_LENGTH_MAX = 500;

const Kind = { header: 1, name: 2, data: 3, end: 4 } as const;
const HEAD_BYTES = 5;
const HASH_BYTES = 32;

export interface BackupHeader {
  readonly version: number;
  /** The index of the last Raft log entry that the backed-up state includes. */
  readonly index: number;
  readonly nodeId: string;
  readonly release: string;
  /** When the backup was taken, in ISO 8601 format. */
  readonly takenAt: string;
  /** The newest event id when the backup began. The backup may also contain a few later messages. */
  readonly eventId: string;
  /**
   * The tag that identifies the cluster. After a restore, `eventId` still has the previous cluster's tag until
   * a message is published. Release 1.0.0 omits and ignores this field.
   */
  readonly streamTag?: string;
  /**
   * The random id of the node's data directory. It identifies the backups of a single node whose `streamTag`
   * has changed, as it does after a crash with `--durability acked`. Release 1.0.0 omits and ignores it.
   */
  readonly directoryTag?: string;
}

export type WriteBytes = (bytes: Uint8Array) => Promise<void>;

function hashOf(previous: Uint8Array, head: Uint8Array, payload: Uint8Array): Buffer {
  return createHash("sha256").update(previous).update(head).update(payload).digest();
}

/** Writes a backup stream. Call `begin`, then `write` for one file after another, then `end`. */
export class BackupWriter {
  readonly #send: WriteBytes;
  #hash = BACKUP_MAGIC;
  #name: string | null = null;

  constructor(send: WriteBytes) {
    this.#send = send;
  }

  async begin(header: BackupHeader): Promise<void> {
    await this.#send(BACKUP_MAGIC);
    await this.#frame(Kind.header, Buffer.from(JSON.stringify(header)));
  }

  async write(name: string, bytes: Uint8Array): Promise<void> {
    if (name !== this.#name) await this.#frame(Kind.name, Buffer.from(name));
    this.#name = name;
    for (let at = 0; at < bytes.length; at += PAYLOAD_BYTES_MAX)
      await this.#frame(Kind.data, bytes.subarray(at, at + PAYLOAD_BYTES_MAX));
  }

  end(): Promise<void> {
    return this.#frame(Kind.end, new Uint8Array(0));
  }

  #frame(kind: number, payload: Uint8Array): Promise<void> {
    const head = Buffer.alloc(HEAD_BYTES);
    head.writeUInt8(kind);
    head.writeUInt32LE(payload.length, 1);
    this.#hash = hashOf(this.#hash, head, payload);
    return this.#send(Buffer.concat([head, payload, this.#hash]));
  }
}

/**
 * Reads and verifies a backup stream. Call `header`, then `files`. Both throw a `FatalError` with the code
 * `backup_damaged` if the stream is invalid.
 */
export class BackupReader {
  readonly #chunks: AsyncIterator<Uint8Array>;
  #unread: Uint8Array = new Uint8Array(0);
  #hash = BACKUP_MAGIC;
  #bytes = 0;

  constructor(chunks: AsyncIterable<Uint8Array>) {
    this.#chunks = chunks[Symbol.asyncIterator]();
  }

  /** Bytes read so far. */
  get bytes(): number {
    return this.#bytes;
  }

  /** An identifier of the backup, derived from its final hash. Valid only after `files` has completed. */
  get id(): string {
    return this.#hash.toString("hex", 0, 8);
  }

  /**
   * Reads and validates the backup's header. Throws `data_version` if the format is newer than this release.
   */
  async header(): Promise<BackupHeader> {
    if (!BACKUP_MAGIC.equals(await this.#upTo(BACKUP_MAGIC.length))) {
      const why =
        this.#bytes === 0
          ? "it is empty"
          : "if it is compressed or encrypted, decompress or decrypt it first";
      throw new FatalError("backup_damaged", `this does not begin like a backup of Jangada: ${why}`);
    }
    const { kind, payload } = await this.#frame();
    const { version, index, nodeId, release, takenAt, eventId, streamTag, directoryTag } = objectFields(
      parseJson(payload.toString()),
    );
    if (isCount(version) && version > BACKUP_VERSION) {
      const text = `the backup is of format ${version}; this release knows ${BACKUP_VERSION}: use a newer one`;
      throw new FatalError("data_version", text);
    }
    const hasWords = isWord(nodeId) && isWord(release) && isWord(takenAt) && isWord(eventId);
    if (kind !== Kind.header || version !== BACKUP_VERSION || !isCount(index) || !hasWords)
      throw damaged("its header cannot be read");
    const tags = { ...(isWord(streamTag) && { streamTag }), ...(isWord(directoryTag) && { directoryTag }) };
    return { version, index, nodeId, release, takenAt, eventId, ...tags };
  }

  /**
   * Reads the rest of the backup and passes each file's verified data to `write`. Only the file names that a
   * snapshot can contain are accepted, so a name never includes a directory.
   */
  async files(write?: (name: string, bytes: Uint8Array) => Promise<void>): Promise<void> {
    const names = new Set<string>();
    let name: string | undefined;
    for (let frame = await this.#frame(); frame.kind !== Kind.end; frame = await this.#frame()) {
      if (frame.kind === Kind.name) {
        name = frame.payload.toString();
        if (names.has(name) || (name !== STATE_FILE && parseStoreFileName(name) === null))
          throw damaged(`the file name before byte ${this.#bytes} is not one that a node writes`);
        names.add(name);
      } else if (frame.kind === Kind.data && name !== undefined) await write?.(name, frame.payload);
      else throw damaged(`the frame before byte ${this.#bytes} is out of place`);
    }
    if (!names.has(STATE_FILE)) throw damaged("it has no state");
    const end = this.#bytes;
    if ((await this.#upTo(1)).length > 0) throw damaged(`other bytes follow its end at byte ${end}`);
  }

  async #frame(): Promise<{ readonly kind: number; readonly payload: Buffer }> {
    const from = this.#bytes;
    const head = await this.#exactly(HEAD_BYTES);
    const length = head.readUInt32LE(1);
    if (length > PAYLOAD_BYTES_MAX) throw damaged(`the frame at byte ${from} has an impossible length`);
    const payload = await this.#exactly(length);
    this.#hash = hashOf(this.#hash, head, payload);
    if (!this.#hash.equals(await this.#exactly(HASH_BYTES)))
      throw damaged(`the checksum of bytes ${from} to ${this.#bytes} is wrong`);
    return { kind: head.readUInt8(), payload };
  }

  async #exactly(length: number): Promise<Buffer> {
    const bytes = await this.#upTo(length);
    if (bytes.length < length) throw damaged(`it is cut off after ${this.#bytes} bytes`);
    return bytes;
  }

  async #upTo(length: number): Promise<Buffer> {
    const parts: Uint8Array[] = [];
    for (const end = this.#bytes + length; this.#bytes < end;) {
      if (this.#unread.length === 0) {
        const next = await this.#chunks.next();
        if (next.done === true) break;
        this.#unread = next.value;
      }
      const part = this.#unread.subarray(0, end - this.#bytes);
      parts.push(part);
      this.#unread = this.#unread.subarray(part.length);
      this.#bytes += part.length;
    }
    return Buffer.concat(parts);
  }
}

/**
 * Returns whether `value` is printable ASCII without spaces. Header fields are restricted to these characters
 * because they are printed to a terminal.
 */
function isWord(value: unknown): value is string {
  return typeof value === "string" && /^[\x21-\x7e]+$/.test(value);
}

function damaged(why: string): FatalError {
  return new FatalError(
    "backup_damaged",
    `the backup is damaged: ${why}; use another copy, or take a new one`,
  );
}
