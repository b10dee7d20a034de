/**
 * Checks one segment for damage. Its files are opened again by name, because an existing descriptor would
 * hide that a file is missing.
 */

import type { Pace } from "../../../common/disk.ts";
import { unlessDamaged } from "../../../common/errors.ts";
import { storeFileName } from "../messages/format/segment-format.ts";
import type { SegmentIndex } from "../messages/format/segment-index.ts";
import type { SegmentMetadata } from "../messages/format/sidecar.ts";
import { Salvage } from "../messages/recovery/salvage.ts";
import { SealedIndex } from "../messages/segments/sealed-index.ts";
import type { StorePorts } from "../messages/segments/segment-catalog.ts";

export interface SegmentFiles extends SegmentMetadata {
  readonly directory: string;
  /** The in-memory index. Set only for the active segment, which has no index file yet. */
  readonly index?: SegmentIndex;
}

export async function withSalvage<T>(
  { disk, scheduler }: StorePorts,
  segment: SegmentFiles,
  work: (salvage: Salvage, hasIntactEnds: boolean) => Promise<T>,
  pace?: Pace,
): Promise<T> {
  const pathOf = (kind: "seg" | "idx"): string =>
    `${segment.directory}/${storeFileName(segment.number, kind)}`;
  const isSealed = segment.index === undefined;
  const sealed = isSealed ? await unlessDamaged(SealedIndex.verified(disk, pathOf("idx"), pace)) : null;
  try {
    const index = segment.index ?? sealed;
    await using file = await unlessDamaged(disk.open(pathOf("seg"), "read"));
    const salvage = new Salvage(scheduler, file, segment, index);
    const isTooLong = isSealed && ((await file?.size()) ?? 0) > segment.bytes;
    return await work(salvage, index !== null && !isTooLong && (await salvage.hasIntactEnds()));
  } finally {
    await sealed?.close();
  }
}

export function isIntactMessageSegment(
  ports: StorePorts,
  segment: SegmentFiles,
  pace: Pace,
): Promise<boolean> {
  const check = async (salvage: Salvage, hasIntactEnds: boolean): Promise<boolean> =>
    hasIntactEnds && (await salvage.hasIntactGroups(pace));
  return withSalvage(ports, segment, check, pace);
}
