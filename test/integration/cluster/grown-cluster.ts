/** Runs a cluster in the test's process. Node 1 starts alone, and the others join it. The cluster is closed when the test ends. */
import { join } from "node:path";
import { freePort } from "../../../load/lib/support.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { loadConfig, type ServeConfig } from "../../../src/config/config.ts";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";

export class GrownCluster {
  readonly warnings: string[] = [];
  readonly #root = testDirectory("grown");
  readonly #nodes = new Map<number, TestNode>();
  readonly #peerPorts = new Map<number, number>();

  node(id: number): TestNode {
    return this.#nodes.get(id)!;
  }

  async peerPort(id: number): Promise<number> {
    if (!this.#peerPorts.has(id)) this.#peerPorts.set(id, await freePort());
    return this.#peerPorts.get(id)!;
  }

  /** Starts or restarts a node with these flags of `serve`. */
  async start(id: number, ...flags: string[]): Promise<TestNode> {
    await this.#nodes.get(id)?.stop();
    const argv = [
      `--node-id=${id}`,
      `--data-dir=${join(this.#root, String(id))}`,
      `--peer-port=${await this.peerPort(id)}`,
      "--http-port=0",
      "--mqtt-port=0",
      ...(id === 1 ? [] : [`--join=${this.node(1).url}`]),
      ...flags,
    ];
    const config = loadConfig({ argv, environment: {}, readFile: () => "" }) as ServeConfig;
    const logger = { ...silentLogger, warn: (_: object, text: string) => void this.warnings.push(text) };
    this.#nodes.set(id, await autoClose(startTestNode(config, logger)));
    return this.node(id);
  }
}
