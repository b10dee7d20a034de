/**
 * Checks one segment for damage. Its files are opened again by name, because an existing descriptor would
 * hide that a file is missing.
 */

import type { Pace } from "../../../common/disk.js";
import { unlessDamaged } from "../../../common/errors.js";
import { Salvage } from "../messages/salvage.js";
import { SealedIndex } from "../messages/sealed-index.js";
import type { StorePorts } from "../messages/segment-catalog.js";
import { storeFileName } from "../messages/segment-format.js";
import type { SegmentIndex } from "../messages/segment-index.js";
import type { SealedFacts } from "../messages/sidecar.js";

export interface SegmentFiles extends SealedFacts {
  readonly directory: string;
  /** The in-memory index. Set only for the active segment, which has no index file yet. */
  readonly index?: SegmentIndex;
}

export async function salvaging<T>(
  { disk, scheduler }: StorePorts,
  segment: SegmentFiles,
  work: (salvage: Salvage, hasSoundEnds: boolean) => Promise<T>,
  pace?: Pace,
): Promise<T> {
  const pathOf = (kind: "seg" | "idx"): string =>
    `${segment.directory}/${storeFileName(segment.number, kind)}`;
  const isSealed = segment.index === undefined;
  const sealed = isSealed ? await unlessDamaged(SealedIndex.verified(disk, pathOf("idx"), pace)) : null;
  try {
    const index = segment.index ?? sealed;
    const file = await unlessDamaged(disk.open(pathOf("seg"), "read"));
    try {
      const salvage = new Salvage(scheduler, file, segment, index);
      const isTooLong = isSealed && ((await file?.size()) ?? 0) > segment.bytes;
      return await work(salvage, index !== null && !isTooLong && (await salvage.hasSoundEnds()));
    } finally {
      await file?.close();
    }
  } finally {
    await sealed?.close();
  }
}

export function isSoundSegment(ports: StorePorts, segment: SegmentFiles, pace: Pace): Promise<boolean> {
  const check = async (salvage: Salvage, hasSoundEnds: boolean): Promise<boolean> => {
    if (!hasSoundEnds) return false;
    for await (const { isSound, offset, end } of salvage.extents()) {
      if (!isSound) return false;
      await pace(end - offset);
    }
    return true;
  };
  return salvaging(ports, segment, check, pace);
}
