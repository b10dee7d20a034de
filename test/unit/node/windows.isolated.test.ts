/** Tests that on Windows every operation on a data directory fails with a hint to use WSL, before writing anything. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { lockDirectory } from "../../../cluster/log/directory-lock.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { defaultConfig } from "../../../src/config/config.ts";
import { loadAndStart } from "../../../src/node/launch.ts";
import { openDataDirectory } from "../../../src/replica/directory/data-directory.ts";
import { restoreInto } from "../../../src/services/backup/restore.ts";
import { testDirectory } from "../../support/cleanup.ts";

const CONFIG = { ...defaultConfig(), httpPort: 0, mqttPort: 0 };

it.each<[string, (dataDir: string) => Promise<unknown>]>([
  ["starting a node", (dataDir) => loadAndStart({ ...CONFIG, dataDir }, { logger: silentLogger })],
  ["opening a directory", (dataDir) => openDataDirectory(dataDir, "1", 0, 0)],
  ["locking a directory", lockDirectory],
  ["restoring a backup", (dataDir) => restoreInto(dataDir, null as never, null as never)],
])("on Windows, %s is refused with a hint to use WSL", async (_what, act) => {
  const parent = testDirectory("windows");
  const { platform } = process;
  Object.defineProperty(process, "platform", { value: "win32" });
  onTestFinished(() => void Object.defineProperty(process, "platform", { value: platform }));
  await expect(act(join(parent, "data"))).rejects.toMatchObject({
    code: "disk_failed",
    message: expect.stringContaining("in WSL"),
  });
  expect(readdirSync(parent)).toEqual([]);
});
