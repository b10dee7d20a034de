/** Makes a node see an empty disk, so that a nearly full one on the test machine adds no `disk_low` problem. */
const PRELOAD = `
  import fs from "node:fs";
  import { syncBuiltinESMExports } from "node:module";
  const { statfs } = fs.promises;
  fs.promises.statfs = (path) => statfs(path).then((stats) => ({ ...stats, bavail: stats.blocks }));
  syncBuiltinESMExports();`;

export const EMPTY_DISK_FLAG = `--import=data:text/javascript,${encodeURIComponent(PRELOAD)}`;
