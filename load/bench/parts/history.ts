/** Measures the disk space that compressed readings use, and the time to read them. */
import { metricOf } from "../../lib/http-client.ts";
import type { Server } from "../../lib/server.ts";
import { formatNumber } from "../../lib/table.ts";
import { builds, type Group } from "../contestants.ts";
import { fill } from "../history/fill.ts";
import { HistoryReader, KEEP_ALL, settle } from "../history/reader.ts";
import type { Sample } from "../report.ts";
import { contest, type Part } from "../rounds.ts";

const DEVICES = 2_000;
const READINGS = 1_000;
const HISTORIES = 100;

export const history: Part = {
  title: "History",
  columns: {
    bytesEach: "on disk for a reading",
    ready: "start after a kill",
    history: "one device's history",
    rate: "all by #, a second",
  },
  note: `Readings of about 60 bytes on one node, on all cores, with the files in the page cache. The newest file is not [compressed](../docs/storage/storage.md#compression) yet, so a smaller store uses more bytes per reading. The time to read one device's history is the mean of ${HISTORIES}, and each kind of read has run once before. Proof: every history is complete, and the stream of # does not end early.`,
  run(settings) {
    const devices = settings.given.number("devices", DEVICES);
    const reader = new HistoryReader(devices, READINGS);
    const contestants = builds(settings, "", async (group: Group, build) => {
      const filled = await group.serve({ ...build, flags: KEEP_ALL });
      await fill(filled.mqtt, devices, READINGS);
      await settle(filled);
      await group.kill(filled.child);
      return group.serve({ ...build, flags: KEEP_ALL });
    });
    const read = async (node: Server): Promise<Sample> => ({
      bytesEach: (await metricOf(node.http, "jangada_store_bytes")) / devices / READINGS,
      ready: node.readyMs / 1000,
      history: await reader.readHistories(node, HISTORIES),
      rate: await reader.readAll(node),
      proof: "ok",
    });
    const work = `${formatNumber(devices)} devices, ${formatNumber(READINGS)} readings each`;
    return contest(settings, { contestants, warmUp: read, works: [[work, read]] });
  },
};
