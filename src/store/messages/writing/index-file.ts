/** Writes the index of a finished segment under a temporary name. The caller renames it into place. */
import { writeWhole } from "../../../../common/disk.ts";
import { unlessDamaged } from "../../../../common/errors.ts";
import { GrowingIndex } from "../format/segment-index.ts";
import { encodeSidecar, type SegmentMetadata } from "../format/sidecar.ts";
import type { StorePorts } from "../segments/segment-catalog.ts";
import { scanSegment } from "../segments/segment-walk.ts";

export interface IndexJob extends SegmentMetadata {
  readonly segmentPath: string;
  readonly indexPath: string;
  readonly blocks: number;
}

/** Encodes a segment's index and writes it to `path`. Resolves with the size of the file. */
export async function writeIndex(
  ports: StorePorts,
  path: string,
  facts: SegmentMetadata,
  index: GrowingIndex,
): Promise<number> {
  const sidecar = await encodeSidecar(index, facts, ports.scheduler);
  await writeWhole(ports.disk, path, sidecar);
  return sidecar.length;
}

/**
 * Reads a segment file, builds its index, and writes that to `job.indexPath`. Returns the size of the index
 * file. Returns `null` if the segment is damaged; the caller must then write the index that it has in memory.
 */
export async function indexSegment(ports: StorePorts, job: IndexJob): Promise<number | null> {
  const { segmentPath, bytes, basePosition } = job;
  const index = new GrowingIndex();
  const file = await unlessDamaged(ports.disk.open(segmentPath, "read"));
  if (file === null) return null;
  const scan = unlessDamaged(scanSegment(file, segmentPath, bytes, basePosition, index));
  const lastPosition = await scan.finally(() => file.close());
  const isSame = lastPosition === job.lastPosition && index.blockCount === job.blocks;
  return isSame ? writeIndex(ports, job.indexPath, job, index) : null;
}
