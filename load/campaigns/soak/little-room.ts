/** Simulates a full disk. A node loads this file with `--import little-room.ts?while=FILE`, and sees a full disk while FILE exists. */
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";

const file = new URL(import.meta.url).searchParams.get("while") ?? "";
/** The disk size that the node sees. It refuses writes when less than a tenth is free, and pauses when less than a twentieth is free. */
const TOTAL_BYTES = 1024 ** 3;
const FREE_BYTES = 0.08 * TOTAL_BYTES;

fs.promises.statfs = new Proxy(fs.promises.statfs, {
  async apply(statfs, self, args) {
    const stats: fs.StatsFs = await Reflect.apply(statfs, self, args);
    if (!fs.existsSync(file)) return stats;
    return { ...stats, blocks: TOTAL_BYTES / stats.bsize, bavail: Math.floor(FREE_BYTES / stats.bsize) };
  },
});
syncBuiltinESMExports();
