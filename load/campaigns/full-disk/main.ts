/** `npm run campaign full-disk -- [--only CASES] [--mib 300]` runs nodes with default settings on small disks. It needs root. */

import { statfsSync } from "node:fs";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { JSON_BODY } from "../../lib/consumer-api.ts";
import { askOnce } from "../../lib/http-client.ts";
import { Options } from "../../lib/options.ts";
import { findProgram } from "../../lib/paths.ts";
import { runMain, seededRandom, setDeadline, waitUntil } from "../../lib/support.ts";
import { SmallDiskTestbed, smallDisksUnavailable } from "../faults/failing-disk.ts";
import { type Log, runCases } from "../harness/campaign.ts";
import { stopCleanly } from "../harness/node-ends.ts";
import { type Course, runCourse, type ScenarioReport } from "../harness/scenario.ts";
import { Bulk } from "./bulk.ts";
import { type Prometheus, startPrometheus } from "./prometheus.ts";

// Each case fills the disks, restarts the nodes while they are full, frees the disks and checks the messages.

interface Case {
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
/** Matches the alerts about disk space. Other alerts are ignored, because a busy machine may raise them. */
const ROOM_ALERT = /^Jangada(DiskLow|DiskFull|MemberPaused)$/;
const POLL_MS = 200;
const MIB = 1024 * 1024;

class Round {
  readonly #course: Course;
  readonly #case: Case;
  readonly #prometheus: Prometheus | null;
  readonly #bulk = new Bulk();
  readonly #full: readonly ClusterNode[];
  /** The nodes that clients use. */
  readonly #serving: readonly ClusterNode[];
  /** Whether the member with the full disk pauses. It does so if the other members form a majority. */
  readonly #pauses: boolean;

  constructor(course: Course, given: Case, prometheus: Prometheus | null) {
    this.#course = course;
    this.#case = given;
    this.#prometheus = prometheus;
    const { nodes } = course.cluster;
    this.#full = nodes.slice(0, given.small);
    this.#pauses = given.small < given.nodes / 2;
    this.#serving = given.small < given.nodes ? nodes.slice(given.small) : nodes;
  }

  async fill(testbed: SmallDiskTestbed, diskBytes: number): Promise<void> {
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
    for (const node of this.#full)
      await this.#alerts(node, "alerts resolved", (names) => !names.some((name) => ROOM_ALERT.test(name)));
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
    const due = ["JangadaDiskFull", ...(this.#pauses ? ["JangadaMemberPaused"] : [])];
    await this.#alerts(found, `${due.join(", ")} firing`, (names) =>
      due.every((name) => names.includes(name)),
    );
  }

  async #alerts(
    node: ClusterNode,
    what: string,
    holds: (names: readonly string[]) => boolean,
  ): Promise<void> {
    const prometheus = this.#prometheus;
    if (prometheus === null) return;
    await this.#until(`node ${node.id}: ${what}`, async () => {
      const names = await prometheus.firing(node);
      return names !== null && holds(names);
    });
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

/** Runs one case. The usual publishers and event streams run beside the large messages, and are checked at the end. */
async function runCase(
  given: Case,
  diskMib: number,
  seed: number,
  directory: string,
  log: Log,
): Promise<ScenarioReport> {
  const testbed = new SmallDiskTestbed(directory, (id) => (id <= given.small ? diskMib : 10 * diskMib), []);
  const conditions = {
    testbed,
    rounds: 1,
    random: seededRandom(seed),
    log,
    holdMs: 0,
    aftermathMs: 0,
    pauseMs: 200,
  };
  const program = findProgram("prometheus");
  if (program === null) log("  alerts are not checked: prometheus is not installed");
  const play = async (course: Course): Promise<string> => {
    const prometheus =
      program === null ? null : await startPrometheus(program, directory, course.cluster.nodes);
    try {
      const round = new Round(course, given, prometheus);
      await round.fill(testbed, diskMib * MIB);
      if (given.byRetention !== true) await round.restart();
      return await round.free();
    } finally {
      await prometheus?.stop();
    }
  };
  try {
    return await runCourse(conditions, play, {
      size: given.nodes,
      withSessions: given.byRetention === true,
    });
  } finally {
    await testbed.close();
  }
}

const CASES = {
  alone: { nodes: 1, small: 1, leader: 1 },
  follower: { nodes: 3, small: 1, leader: 3 },
  leader: { nodes: 3, small: 1, leader: 1 },
  retention: { nodes: 3, small: 1, leader: 3, byRetention: true },
  majority: { nodes: 3, small: 2, leader: 3 },
  all: { nodes: 3, small: 3, leader: 1 },
  "last-byte": { nodes: 1, small: 1, leader: 1, filler: "running" },
  "last-byte-down": { nodes: 1, small: 1, leader: 1, filler: "down" },
} as const satisfies Record<string, Case>;
const CASE_MS_MAX = 600_000;

async function main(): Promise<number> {
  const given = new Options(["only", "mib", "seed"]);
  const names = given.words("only", Object.keys(CASES) as (keyof typeof CASES)[]);
  const obstacle = smallDisksUnavailable();
  if (obstacle !== null) throw new Error(obstacle);
  setDeadline(names.length * CASE_MS_MAX, "full-disk");
  const seed = given.seed();
  console.log(`full disks, --seed ${seed}`);
  return runCases("full-disk", names, (name, directory) =>
    runCase(CASES[name], given.number("mib", 300), seed, directory, console.log),
  );
}

runMain(main);
