/** Encodes and decodes a snapshot's manifest: a checksummed JSON document that lists the snapshot's files. */
import { crc32 } from "node:zlib";
import { ClusterError } from "../base/errors.ts";
import type { GroupId, SnapshotMeta } from "../base/types.ts";
import { isCount, objectFields, parseJson, parseMeta, plainMeta } from "./snapshot-meta.ts";
import type { SnapshotFile } from "./snapshot-store.ts";

export const MANIFEST_NAME = "manifest.json";

/** The manifest format version that this release writes, and the newest that it can read. */
const MANIFEST_VERSION = 1;

export interface SnapshotManifest {
  readonly group: GroupId;
  readonly meta: SnapshotMeta;
  readonly files: readonly SnapshotFile[];
}

/** Returns whether `name` is a valid name for a file in a snapshot. */
export function isFileName(name: string): boolean {
  return /^[a-z0-9][a-z0-9.-]*$/.test(name) && name !== MANIFEST_NAME;
}

export function encodeManifest(manifest: SnapshotManifest, version: number = MANIFEST_VERSION): Buffer {
  const contents = {
    version,
    group: manifest.group,
    meta: plainMeta(manifest.meta),
    files: manifest.files.map(({ name, bytes, crc }) => ({ name, bytes, crc })),
  };
  return Buffer.from(`${JSON.stringify({ contents, crc: crc32(JSON.stringify(contents)) })}\n`);
}

function parseFile(value: unknown): SnapshotFile | null {
  const { name, bytes, crc } = objectFields(value);
  if (typeof name !== "string" || !isFileName(name) || !isCount(bytes) || !isCount(crc)) return null;
  return { name, bytes, crc };
}

/** Decodes a snapshot manifest. Throws `snapshot_corrupt`, or `log_version` if its format is too new. */
export function decodeManifest(path: string, bytes: Buffer, group: GroupId): SnapshotManifest {
  const corrupt = (why: string): ClusterError =>
    new ClusterError("snapshot_corrupt", `${path}: ${why}. Nothing was changed; replace this node`);
  const { contents, crc } = objectFields(parseJson(bytes.toString("utf8")));
  if (contents === undefined || crc32(JSON.stringify(contents)) !== crc)
    throw corrupt("the manifest is damaged");
  const fields = objectFields(contents);
  const version = fields["version"];
  if (!isCount(version)) throw corrupt("the manifest has no version");
  if (version > MANIFEST_VERSION) {
    throw new ClusterError(
      "log_version",
      `${path}: snapshot format ${version} is newer than this program (${MANIFEST_VERSION}): run the version that wrote it`,
    );
  }
  const meta = parseMeta(fields["meta"]);
  const listed = Array.isArray(fields["files"]) ? fields["files"].map(parseFile) : [null];
  const files = listed.filter((file) => file !== null);
  if (meta === null || files.length < listed.length) throw corrupt("the manifest cannot be read");
  if (fields["group"] !== group) throw corrupt(`the snapshot belongs to group ${String(fields["group"])}`);
  return { group, meta, files };
}
