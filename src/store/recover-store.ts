/** Loads the message files at startup: from the cache of the catalog if that is current, and else from every index. */
import { unlessDamaged } from "../../common/errors.ts";
import type { TopicRef } from "../state-machine/message.ts";
import { countFromCache, type LoadedCache, loadCache, removeCache } from "./catalog-cache/loading.ts";
import type { StoreMark } from "./message-store.ts";
import { TopicTable } from "./messages/memory/topic-table.ts";
import { SegmentRecovery } from "./messages/recovery/recovery.ts";
import { SegmentCatalog } from "./messages/segments/segment-catalog.ts";
import { SuspectSegments } from "./messages/segments/suspects.ts";
import type { Recovered, SegmentStoreOptions } from "./segment-parts.ts";
import { SummaryFiles } from "./summaries/files.ts";

export interface RecoveryRequest {
  readonly options: Required<SegmentStoreOptions>;
  readonly directory: string;
  readonly mark: StoreMark;
  readonly resolve: (topicId: number) => TopicRef | undefined;
  /** Called for each file that seems damaged. It is `null` for a store without repairs. */
  readonly onSuspect: (() => void) | null;
}

/** Thrown when the cache turns out not to match the files. */
class CacheOutdated extends Error {}

export async function recoverStore(request: RecoveryRequest): Promise<Recovered> {
  const { options, directory, mark, onSuspect } = request;
  // A store without repairs has to find a damaged index now, because it cannot rebuild one later.
  const loaded = onSuspect && (await loadCache(options.disk, directory, mark));
  const recovered =
    loaded &&
    (await unlessDamaged(recover(request, loaded)).catch((error: unknown) => {
      if (error instanceof CacheOutdated) return null;
      throw error;
    }));
  if (recovered !== null) return recovered;
  await removeCache(options.disk, directory);
  return recover(request, null);
}

async function recover(request: RecoveryRequest, loaded: LoadedCache | null): Promise<Recovered> {
  const { options, directory, mark, resolve, onSuspect } = request;
  const { disk, scheduler, cacheBytesMax, openSegmentsMax } = options;
  const suspects = new SuspectSegments(onSuspect);
  const catalog = new SegmentCatalog(directory, disk, suspects, scheduler, cacheBytesMax, openSegmentsMax);
  try {
    const recovery = new SegmentRecovery(catalog, mark, loaded?.segments);
    const trimsFile = await recovery.segments();
    const table = new TopicTable(resolve, mark.position);
    table.restoreFloors(trimsFile.trims.floors, mark.position, trimsFile.trims.backlogFloors);
    if (loaded === null) await recovery.count(table);
    else if (!(await countFromCache(loaded.counts, catalog, table, trimsFile.number)))
      throw new CacheOutdated();
    const files = new SummaryFiles(disk, directory);
    await files.open(recovery.summaryNames, mark.position);
    return { catalog, table, trimsFile, files, mark, loaded };
  } catch (error) {
    await catalog.close();
    throw error;
  }
}
