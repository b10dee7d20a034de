/**
 * Scenarios in which publishers fill small disks. Each restarts the nodes while they are full, frees the disks and checks
 * the messages. The nodes have their default file sizes.
 */

import { statfsSync } from "node:fs";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { JSON_BODY } from "../../lib/consumer-api.ts";
import { askOnce } from "../../lib/http-client.ts";
import { temporaryDirectory, waitUntil } from "../../lib/support.ts";
import { watchAlerts } from "../harness/alerts.ts";
import { stopCleanly } from "../harness/node-ends.ts";
import { type Conditions, type Course, runCourse, type ScenarioReport } from "../harness/scenario.ts";
import { SmallDiskTestbed } from "./failing-disk.ts";
import { LargeMessages } from "./large-messages.ts";

export interface Filling {
  readonly nodes: number;
  /** The nodes up to this id have a small disk. */
  readonly small: number;
  readonly leader: number;
  /** If set, another program fills node 1's disk completely. The value says whether the node is running or down at that time. */
  readonly filler?: "running" | "down";
  /** If true, the case frees space by shortening the retention of 12 topics. Otherwise it restarts the nodes, and deletes 19 topics. */
  readonly byRetention?: boolean;
}

const PATIENCE_MS = 180_000;
const POLL_MS = 200;
const MIB = 1024 * 1024;
const DISK_MIB = 300;

class Round {
  readonly #course: Course;
  readonly #case: Filling;
  readonly #bulk = new LargeMessages();
  readonly #full: readonly ClusterNode[];
  /** The nodes that clients use. */
  readonly #serving: readonly ClusterNode[];
  /** Whether the member with the full disk pauses. It does so if the other members form a majority. */
  readonly #pauses: boolean;

  constructor(course: Course, given: Filling) {
    this.#course = course;
    this.#case = given;
    const { nodes } = course.cluster;
    this.#full = nodes.slice(0, given.small);
    this.#pauses = given.small < given.nodes / 2;
    this.#serving = given.small < given.nodes ? nodes.slice(given.small) : nodes;
  }

  async fill(testbed: SmallDiskTestbed): Promise<void> {
    const diskBytes = DISK_MIB * MIB;
    const { cluster } = this.#course;
    const { leader, filler } = this.#case;
    await this.#until(`node ${leader} leads`, async () => {
      await askOnce(cluster.node(1).http, "POST", "/cluster/leader", `{"id":"${leader}"}`, JSON_BODY);
      return (await cluster.leader()).id === leader;
    });
    await this.#bulk.fill(this.#serving, diskBytes * (filler === undefined ? 1.3 : 0.5));
    if (filler === "down") await cluster.node(1).kill();
    if (filler !== undefined) await testbed.fill(1);
    if (filler === "down") await cluster.node(1).start();
    // Fill the disk again, because the node may have released the space that it had set aside, and compacted its log.
    if (filler !== undefined) await this.#bulk.fill(this.#serving, diskBytes);
    const { acknowledgedBytes, refusals } = this.#bulk;
    if (this.#pauses && refusals > 0) throw new Error(`members with room refused ${refusals} publishes`);
    await this.#isFull(`full, with ${Math.round(acknowledgedBytes / MIB)} MiB acknowledged`);
    if (this.#pauses) await this.#expectPauseAlert();
  }

  /** The campaign `health` checks the alert of a full disk, but stores too little to make a member pause. */
  async #expectPauseAlert(): Promise<void> {
    await using cleanUps = new AsyncDisposableStack();
    const readAlerts = await watchAlerts({
      cluster: this.#course.cluster,
      directory: temporaryDirectory("prometheus"),
      atClose: (cleanUp) => cleanUps.defer(async () => void (await cleanUp())),
    });
    const isFiring = async () => (await readAlerts())?.includes("JangadaMemberPaused") === true;
    await this.#until("JangadaMemberPaused fires", isFiring);
  }

  async restart(): Promise<void> {
    for (const node of this.#full) await stopCleanly(node, this.#course.trial.report);
    await Promise.all(this.#full.map((node) => node.start()));
    await Promise.all(this.#full.map((node) => node.kill()));
    await Promise.all(this.#full.map((node) => node.start()));
    // Fill the disk again, because a restarted node has forgotten that its disk was full, and may accept a few more publishes.
    if (!this.#pauses) await this.#bulk.fill(this.#serving, Number.POSITIVE_INFINITY);
    await this.#isFull("restarted after SIGTERM and after SIGKILL");
  }

  async free(): Promise<string> {
    const { cluster } = this.#course;
    const { nodes, byRetention = false } = this.#case;
    await this.#bulk.free(cluster.node(nodes), byRetention ? 8 : 1, byRetention);
    for (const node of this.#full)
      await this.#until(`node ${node.id} takes publishes`, () => this.#bulk.publish(node, "bulk-0"));
    const counts = await Promise.all(cluster.nodes.map((node) => this.#bulk.check(node)));
    return `every node has all ${counts[0]} large messages of the remaining topics`;
  }

  /** Checks that a full disk is reported. With several small disks, the cluster may refuse publishes before all of them are full. */
  async #isFull(what: string): Promise<void> {
    const [status, text] = this.#pauses ? [503, "disk is full"] : [200, '"state":"full"'];
    let found = this.#course.cluster.node(1);
    await this.#until(what, async () => {
      for (found of this.#full) {
        const ready = await askOnce(found.http, "GET", "/readyz");
        if (ready.status === status && ready.body.includes(text)) return true;
      }
      return false;
    });
    const read = await askOnce(found.http, "GET", "/topics/bulk-0/messages?limit=1");
    if (read.status !== status) throw new Error(`a read at node ${found.id} gives ${read.status}`);
  }

  async #until(what: string, holds: () => Promise<boolean>): Promise<void> {
    const begunMs = performance.now();
    const isReached = await waitUntil(holds, PATIENCE_MS, POLL_MS);
    const free = this.#full
      .map(({ place }) => statfsSync(place.dataDir))
      .map(({ bavail, bsize }) => Math.round((bavail * bsize) / MIB));
    const line = `${what} (${((performance.now() - begunMs) / 1000).toFixed(1)} s, ${free.join(", ")} MiB free)`;
    if (!isReached) throw new Error(`not reached: ${line}`);
    this.#course.trial.log(`  ${line}`);
  }
}

export function disksFor({ small }: Filling, directory: string): SmallDiskTestbed {
  return new SmallDiskTestbed(directory, (id) => (id <= small ? DISK_MIB : 10 * DISK_MIB), []);
}

/** Runs one round. The usual publishers and event streams run slowly beside the large messages, and are checked at the end. */
export function runFilling(
  given: Filling,
  conditions: Conditions,
  testbed: SmallDiskTestbed,
): Promise<ScenarioReport> {
  const play = async (course: Course): Promise<string> => {
    const round = new Round(course, given);
    await round.fill(testbed);
    if (given.byRetention !== true) await round.restart();
    return round.free();
  };
  const options = { size: given.nodes, withSessions: given.byRetention === true };
  return runCourse({ ...conditions, rounds: 1, pauseMs: 200 }, play, options);
}
