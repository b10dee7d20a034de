/**
 * A complete node in the test's process, with free ports of 127.0.0.1 and its own data directory. It uses the production
 * `startNode`, without mocks.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { silentLogger } from "../../src/base/runtime/logger.ts";
import { defaultConfig, type ServeConfig } from "../../src/config/config.ts";
import { type RunningNode, type StartOptions, startNode } from "../../src/node/node.ts";

export interface TestNode {
  /** `http://127.0.0.1:port` */
  readonly url: string;
  readonly mqttPort: number;
  readonly httpPort: number;
  readonly dataDir: string;
  readonly node: RunningNode;
  /** Stops the node and keeps its directory. */
  stop(): Promise<void>;
  /** Stops the node and removes its directory. */
  close(): Promise<void>;
}

/** Starts a node on free ports. `overrides` change the default configuration, including the ports. */
export async function startTestNode(
  overrides: Partial<ServeConfig> = {},
  logger = silentLogger,
  authenticate?: StartOptions["authenticate"],
): Promise<TestNode> {
  const dataDir = overrides.dataDir ?? (await mkdtemp(join(tmpdir(), "jangada-test-")));
  const config: ServeConfig = { ...defaultConfig(), mqttPort: 0, httpPort: 0, ...overrides, dataDir };
  const node = await startNode(config, { logger, authenticate });
  const portOf = (address: string): number => Number(address.slice(address.lastIndexOf(":") + 1));
  const stop = (): Promise<void> => node.stop();
  return {
    url: `http://${node.http}`,
    mqttPort: portOf(node.mqtt),
    httpPort: portOf(node.http),
    dataDir,
    node,
    stop,
    async close() {
      await stop();
      await rm(dataDir, { recursive: true, force: true });
    },
  };
}
