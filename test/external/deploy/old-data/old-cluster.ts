/** Runs a three-member cluster of a release, fills it with every feature that the release has, and kills it. */
import { cpSync, createWriteStream } from "node:fs";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { expect, onTestFinished } from "vitest";
import { SegmentLog } from "../../../../cluster/log/segment-log.ts";
import { Administrator, loginHeader } from "../../../../load/lib/accounts.ts";
import { BuildTestbed } from "../../../../load/lib/build-testbed.ts";
import { Cluster } from "../../../../load/lib/cluster.ts";
import type { ClusterNode } from "../../../../load/lib/cluster-node.ts";
import { builtCheckout, programOf } from "../../../../load/lib/releases.ts";
import { waitUntil } from "../../../../load/lib/support.ts";
import { GROUP } from "../../../../src/replica/directory/data-directory.ts";
import { Machine } from "../../../../src/state-machine/machine.ts";
import { LmdbStateStore } from "../../../../src/store/state/lmdb-state-store.ts";
import { testDirectory } from "../../../support/cleanup.ts";
import { STORED_FEATURES } from "./features.ts";
import { type Check, Site } from "./site.ts";

/** The cluster version of every release. Those before 1.0.0 have only a commit. */
export const VERSIONS: ReadonlyMap<string, number> = new Map([
  ["fb81f78", 1],
  ["098de97", 5],
  ["4b71903", 6],
  ["4d5b3ab", 7],
  ["1.0.0", 8],
  ["1.1.0", 9],
  ["1.2.0", 10],
  ["1.3.0", 11],
  ["2.0.0", 12],
]);

const MEMBERS = 3;
const KILL_ATTEMPTS_MAX = 5;
/** How long the leader gets to append an entry and write a checkpoint, after it has lost its last follower. */
const LAST_WRITES_MS = 2_000;

/** One copy of a feature's data, and the id of the member that is to check it. */
interface Copy {
  readonly title: string;
  readonly memberId: number;
  readonly check: Check;
}

/** The log indexes at which a stopped member's checkpoint and log end. */
interface Position {
  readonly checkpoint: number;
  readonly logEnd: number;
}

export class OldCluster {
  readonly testbed: BuildTestbed;
  readonly cluster: Cluster;
  readonly #version: number;
  readonly #copies: Copy[] = [];

  private constructor(testbed: BuildTestbed, cluster: Cluster, version: number) {
    this.testbed = testbed;
    this.cluster = cluster;
    this.#version = version;
  }

  static async start(release: string): Promise<OldCluster> {
    const version = VERSIONS.get(release) ?? 0;
    const testbed = new BuildTestbed(testDirectory("old-data"), programOf(await builtCheckout(release)));
    const cluster = await Cluster.start({ size: MEMBERS, testbed });
    onTestFinished(() => cluster.close());
    // The first user is accepted once the cluster has reached its release's version.
    if (version > 1) testbed.login = (await Administrator.first((await cluster.leader()).http)).account;
    return new OldCluster(testbed, cluster, version);
  }

  /** The first release has no backups. */
  get hasBackups(): boolean {
    return this.#version > 1;
  }

  siteOf(node: Pick<ClusterNode, "http" | "mqtt">): Site {
    return new Site(node, this.testbed.login);
  }

  /** Writes one copy of every feature for each member to check. */
  async writeFeatures(round: string): Promise<void> {
    const site = this.siteOf(await this.cluster.leader());
    for (const [index, { name, since, write }] of STORED_FEATURES.entries()) {
      if (since > this.#version) continue;
      const writeFor = async ({ id: memberId }: ClusterNode): Promise<Copy> => {
        const title = `${name}, written ${round}`;
        const check = await titled(title, write(site, `${round}-${index}-${memberId}`, this.#version));
        return { title, memberId, check };
      };
      this.#copies.push(...(await Promise.all(this.cluster.nodes.map(writeFor))));
    }
  }

  /** Checks every feature at each of `members`. Together they use up the copies of those members. */
  async checkFeatures(members: readonly ClusterNode[]): Promise<void> {
    for (const member of members) {
      const copies = this.#copies.filter(({ memberId }) => memberId === member.id);
      await checkAll(copies, this.siteOf(member), "directories");
    }
  }

  /** Checks every feature at a node that was restored from a backup. */
  checkRestored(node: Pick<ClusterNode, "http" | "mqtt">): Promise<void> {
    const copies = this.#copies.filter(({ memberId }) => memberId === 1);
    return checkAll(copies, this.siteOf(node), "backup");
  }

  /** Takes a backup, for which the member writes a checkpoint. Resolves with the file. */
  async backUp(member: ClusterNode): Promise<string> {
    const file = join(testDirectory("old-backup"), "backup");
    const headers = loginHeader(this.testbed.login);
    const { status, body } = await fetch(`${this.siteOf(member).url}/backup`, { method: "POST", headers });
    expect(status).toBe(200);
    await pipeline(body!, createWriteStream(file));
    return file;
  }

  /**
   * Kills the last two members, so that the follower's checkpoint is older than the leader's, and the leader's log
   * ends with an uncommitted entry. A periodic checkpoint or an election can prevent that, so it may take more than
   * one attempt. Resolves with the payloads of the topic `last` that were acknowledged.
   */
  async killLastTwo(): Promise<string[]> {
    const { cluster } = this;
    const pair = cluster.running;
    const acknowledged: string[] = [];
    for (let attempt = 1; ; attempt += 1) {
      const [leader, follower] = [await cluster.leader(), await cluster.follower()];
      const site = this.siteOf(leader);
      await site.publish("last", String(attempt));
      acknowledged.push(String(attempt));
      const killed = follower.kill();
      const uncommitted = site.tryPublish("uncommitted").catch(() => 0);
      await killed;
      const behind = await positionOf(follower);
      const isAhead = async (): Promise<boolean> => isAfter(await positionOf(leader), behind);
      await waitUntil(() => isAhead().catch(() => false), LAST_WRITES_MS, 200);
      await leader.kill();
      await uncommitted;
      if (attempt === KILL_ATTEMPTS_MAX || (await isAhead())) return acknowledged;
      await Promise.all(pair.map((member) => member.start()));
      if (this.hasBackups) await this.backUp(await cluster.leader());
    }
  }
}

function isAfter(later: Position, earlier: Position): boolean {
  return later.checkpoint > earlier.checkpoint && later.logEnd > earlier.logEnd;
}

/** Reads a member's position from a copy of its directory, because opening a log can change its files. */
export async function positionOf({ place }: ClusterNode): Promise<Position> {
  const dir = testDirectory("old-position");
  cpSync(join(place.dataDir, "groups", String(GROUP)), dir, { recursive: true });
  const state = new LmdbStateStore({ dir });
  const log = new SegmentLog({
    dir: join(dir, "log"),
    group: GROUP,
    segmentBytes: 2 ** 26,
    durability: "fsync",
  });
  try {
    await state.open();
    await log.open();
    return { checkpoint: Machine.load(state.load()).appliedIndex, logEnd: log.lastIndex() };
  } finally {
    await state.close();
    await log.close();
  }
}

function titled<Result>(title: string, work: Promise<Result>): Promise<Result> {
  return work.catch((error: Error) => {
    error.message = `${title}: ${error.message}`;
    throw error;
  });
}

/** Runs the checks at the same time, because several wait for timers. Fails with all their errors. */
async function checkAll(copies: readonly Copy[], site: Site, origin: Parameters<Check>[1]): Promise<void> {
  // A linearizable read makes sure that the node has caught up.
  await site.json("GET", "/cluster");
  const results = await Promise.allSettled(
    copies.map(({ title, check }) => titled(title, check(site, origin))),
  );
  for (const result of results)
    if (result.status === "rejected")
      expect.soft(result.reason, `at ${site.url}, from ${origin}`).toBeUndefined();
}
