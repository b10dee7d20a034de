/** Tests that a failed start releases everything, so that the next start succeeds, even in the same process. */
import { mkdtemp, rm } from "node:fs/promises";
import { createServer as createHttpServer } from "node:http";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { EMPTY_CONF_STATE } from "../../../cluster/base/types.ts";
import { SegmentLog } from "../../../cluster/log/segment-log.ts";
import { systemClock } from "../../../src/base/runtime/clock.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { defaultConfig, type ServeConfig } from "../../../src/config/config.ts";
import { keptAlive } from "../../../src/node/front.ts";
import { Lifecycle } from "../../../src/node/lifecycle.ts";
import { startNode } from "../../../src/node/node.ts";
import { GROUP, openDataDirectory } from "../../../src/replica/directory/data-directory.ts";
import { turnOfLoop } from "../../support/memory-group.ts";

const listeners = (): number =>
  process.getActiveResourcesInfo().filter((kind) => kind === "TCPServerWrap").length;

let dataDir: string;
let before: number;

beforeEach(async () => {
  dataDir = await mkdtemp(join(tmpdir(), "jangada-start-"));
  before = listeners();
});

afterEach(() => rm(dataDir, { recursive: true, force: true }));

const configOf = (overrides: Partial<ServeConfig>): ServeConfig => ({
  ...defaultConfig(),
  mqttPort: 0,
  httpPort: 0,
  peerHost: "127.0.0.1",
  peerPort: 0,
  ...overrides,
  dataDir,
});

describe("a start that fails", () => {
  test("because the peer port is taken releases the data directory for the next start", async () => {
    const other = createServer();
    await new Promise<void>((resolve) => other.listen(0, "127.0.0.1", resolve));
    const { port } = other.address() as AddressInfo;
    const config = configOf({ peerPort: port });
    await expect(startNode(config, { logger: silentLogger })).rejects.toMatchObject({
      code: "peer_port_taken",
    });
    await new Promise((resolve) => other.close(resolve));
    const node = await startNode(config, { logger: silentLogger });
    expect(node.peer).toBe(`127.0.0.1:${port}`);
    await node.stop();
    expect(listeners()).toBe(before);
  });

  test("because the cluster refuses the join closes the peer port", async () => {
    const cluster = createHttpServer((_request, response) => {
      response.writeHead(409, { "content-type": "application/problem+json" });
      response.end(JSON.stringify({ code: "member_exists", detail: "no" }));
    });
    await new Promise<void>((resolve) => cluster.listen(0, "127.0.0.1", resolve));
    const { port } = cluster.address() as AddressInfo;
    const config = configOf({ nodeId: "7", joinUrl: `http://127.0.0.1:${port}`, singleNode: false });
    await expect(startNode(config, { logger: silentLogger })).rejects.toMatchObject({ code: "join_refused" });
    cluster.closeAllConnections();
    await new Promise((resolve) => cluster.close(resolve));
    // The operating system needs a few turns of the event loop to finish closing.
    for (let turn = 0; turn < 100 && listeners() > before; turn += 1) await turnOfLoop();
    expect(listeners()).toBe(before);
  });
});

/** Rewrites the data directory of a single node so that it belongs to a cluster of `voters`. */
async function becomeMemberOf(voters: readonly string[]): Promise<void> {
  const directory = await openDataDirectory(dataDir, "1", GROUP, 1);
  const log = new SegmentLog({
    dir: directory.logDir,
    group: GROUP,
    segmentBytes: defaultConfig().logSegmentBytes,
    durability: "os",
  });
  const { hardState, lastIndex: index } = await log.open();
  const members = Object.fromEntries(
    voters.map((id) => [id, { peer: `127.0.0.1:700${id}`, tag: "", wantsVote: true }]),
  );
  const roster = { clusterId: "c", members, removed: [] };
  const snapshot = { index, term: log.term(index), confState: { ...EMPTY_CONF_STATE, voters, roster } };
  await log.append({ entries: [], hardState: { ...hardState, commit: index }, snapshot });
  await log.close();
  await directory.unlock();
}

describe("a node without a peer port", () => {
  const alone = { peerHost: null, peerPort: null };

  test("refuses to start on a cluster member's directory, and names the flags that it needs", async () => {
    const first = await startNode(configOf(alone), { logger: silentLogger });
    await first.stop();
    await becomeMemberOf(["1", "2", "3"]);
    const start = startNode(configOf(alone), { logger: silentLogger });
    await expect(start).rejects.toMatchObject({
      name: "FatalError",
      code: "peer_port_missing",
      message: expect.stringMatching(
        /--initial-cluster 1=127\.0\.0\.1:7001,2=127\.0\.0\.1:7002,3=127\.0\.0\.1:7003, or .*--peer-port/,
      ),
    });
  });

  test("starts and restarts when it is the only voter", async () => {
    for (let life = 0; life < 2; life += 1) {
      const node = await startNode(configOf(alone), { logger: silentLogger });
      expect(node.peer).toBeNull();
      await node.stop();
    }
  });
});

test("the process stays alive until the node's start has succeeded or failed", async () => {
  const timers = (): number => process.getActiveResourcesInfo().filter((kind) => kind === "Timeout").length;
  const timersBefore = timers();
  const lifecycle = new Lifecycle(systemClock);
  const start = keptAlive(lifecycle.unlessFailed(new Promise(() => undefined)));
  expect(timers()).toBe(timersBefore + 1);
  lifecycle.fail(new Error("enough"));
  await expect(start).rejects.toThrow("enough");
  expect(timers()).toBe(timersBefore);
});
