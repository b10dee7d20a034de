/** The scenarios of the health campaign. Each injects a lasting fault, states what the members must report, and repairs the fault. */

import { cp, rm } from "node:fs/promises";
import { connect, type Socket } from "node:net";
import type { ClusterOptions } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { askOnce } from "../../lib/http-client.ts";
import { delay } from "../../lib/support.ts";
import { type Cut, LoopbackTestbed, type Testbed } from "../../lib/testbed.ts";
import { WallClocks } from "../../lib/wall-clocks.ts";
import { FailingDiskTestbed, SmallDiskTestbed } from "../faults/failing-disk.ts";
import { NamespaceTestbed } from "../faults/namespaces.ts";
import { fewFiles } from "../faults/scarcity.ts";
import { ToolTestbed, withVariables } from "../faults/tool-testbed.ts";
import { until } from "../harness/campaign.ts";
import { Fleet, PREFIX } from "../harness/fleet.ts";
import { openClient } from "../harness/strict-client.ts";
import type { Expected } from "./diagnosis.ts";
import { runHealthy } from "./healthy.ts";
import { type Group, type Injected, type Outcome, type Roles, type Rules, runScenario } from "./scenario.ts";
import { Site } from "./site.ts";

/** `healthyMs` is the duration of the scenario without a fault. */
type Scenario = (directory: string, healthyMs: number) => Promise<Outcome>;
type MakeTestbed<Bed> = (directory: string) => Bed | Promise<Bed>;
type Inject<Bed> = (roles: Roles, testbed: Bed, site: Site) => Promise<Injected>;
type Setup = Partial<Omit<ClusterOptions, "testbed">> & { readonly publishesPerSecond?: number };
type Role = "leader" | "follower";

const SLOW_SYNC_MS = 600;
/** How long a slow disk lasts. This is long enough to reveal leadership that moves back and forth. */
const SLOW_LASTS_MS = 120_000;
/** How long an edge's fault lasts. This is longer than the cluster waits for a silent edge. */
const EDGE_LASTS_MS = 20_000;
const HOUR_MS = 3_600_000;
const NDJSON = { "content-type": "application/x-ndjson" };
const LINK_KINDS = ["link_unstable", "link_broken", "member_down"];

async function withSite<Bed extends Testbed>(
  directory: string,
  makeTestbed: MakeTestbed<Bed>,
  { publishesPerSecond = 2, ...options }: Setup,
  run: (site: Site, testbed: Bed) => Promise<Outcome>,
): Promise<Outcome> {
  const testbed = await makeTestbed(directory);
  try {
    const site = await Site.start(directory, { size: 3, ...options, testbed }, publishesPerSecond);
    return await run(site, testbed).finally(() => site.close());
  } finally {
    await testbed.close();
  }
}

function on<Bed extends Testbed>(
  bed: MakeTestbed<Bed>,
  inject: Inject<Bed>,
  rules: Rules & Setup = {},
): Scenario {
  return (directory) =>
    withSite(directory, bed, rules, (site, testbed) =>
      runScenario(site, (roles) => inject(roles, testbed, site), rules),
    );
}

const loopback = LoopbackTestbed.withSecret;
const namespaces = NamespaceTestbed.create;
const disks = FailingDiskTestbed.create;

const without = ({ all }: Roles, victim: ClusterNode): ClusterNode[] => all.filter((node) => node !== victim);
const NO_QUORUM: Expected = { kinds: ["no_leader"], isCritical: true, failures: -1 };

/** Returns what the other two members must report when `victim` is lost: a problem that names it, and that no further member may fail. */
function lost(roles: Roles, victim: ClusterNode, ...kinds: string[]): Group {
  return { at: without(roles, victim), kinds, about: [victim.id], failures: 0 };
}

function killed(role: Role, rules?: Rules): Scenario {
  const inject: Inject<Testbed> = async (roles) => {
    await roles[role].kill();
    return { groups: [lost(roles, roles[role], "member_down")], repair: () => roles[role].start() };
  };
  return on(loopback, inject, rules);
}

function paused(role: Role): Scenario {
  return on(loopback, async (roles) => {
    roles[role].pause();
    return { groups: [lost(roles, roles[role], "member_down")], repair: () => roles[role].resume() };
  });
}

function partitioned(cut: Cut): Scenario {
  return on(namespaces, async (roles, testbed) => {
    const { leader } = roles;
    await testbed.cut(leader.id, cut);
    const groups = [lost(roles, leader, "member_down"), { at: [leader], ...NO_QUORUM }];
    return { groups, unready: leader, repair: () => testbed.heal() };
  });
}

function brokenLink(end: "leader" | "other", rules?: Rules): Scenario {
  const inject: Inject<NamespaceTestbed> = async (roles, testbed) => {
    const about = [roles.follower.id, roles[end].id] as const;
    await testbed.separate(...about);
    const group = { at: roles.all, kinds: ["link_broken"], about, never: ["member_down"], failures: 0 };
    return { groups: [group], repair: () => testbed.heal() };
  };
  return on(namespaces, inject, rules);
}

function hungDisk(role: Role, rules: Rules & Setup): Scenario {
  const inject: Inject<FailingDiskTestbed> = async ({ all, [role]: victim }, testbed) => {
    testbed.inject(victim.id, "hang");
    const failures = all.length === 1 ? -1 : 0;
    const groups = [{ at: all, kinds: ["disk_hung"], about: [victim.id], isCritical: true, failures }];
    return { groups, unready: victim, repair: () => testbed.repair(victim.id) };
  };
  return on(disks, inject, rules);
}

function slowDisks(victimsOf: (roles: Roles) => readonly ClusterNode[], handovers: number): Scenario {
  const inject: Inject<FailingDiskTestbed> = async (roles, testbed) => {
    const ids = victimsOf(roles).map(({ id }) => id);
    for (const id of ids) testbed.inject(id, SLOW_SYNC_MS);
    return {
      groups: ids.map((id) => ({
        at: roles.all,
        kinds: ["disk_slow"],
        about: [id],
        never: ["disk_hung"],
        failures: 1,
      })),
      repair: () => ids.map((id) => testbed.repair(id)),
    };
  };
  return on(disks, inject, { handovers: [handovers], lastsMs: SLOW_LASTS_MS });
}

function wrongClock(role: Role, offsetMs: number): Scenario {
  return (directory, healthyMs) => {
    const clocks = new WallClocks(directory);
    const inject: Inject<Testbed> = async ({ all, [role]: { id } }) => {
      clocks.set(offsetMs, id);
      return {
        groups: [{ at: all, kinds: ["clock_offset"], about: [id], failures: 1 }],
        repair: () => clocks.set(0),
      };
    };
    return on(loopback, inject, { nodeArgs: clocks.nodeArgs })(directory, healthyMs);
  };
}

/** Returns a scenario with a fault at an edge. `harm` injects the fault, and resolves with the function that repairs it. */
function edgeFault(
  bed: MakeTestbed<Testbed>,
  harm: (edge: ClusterNode, testbed: Testbed) => Promise<() => unknown>,
): Scenario {
  const inject: Inject<Testbed> = async ({ all }, testbed, { cluster }) => {
    const repair = await harm(await cluster.addEdge(), testbed);
    return { groups: [{ at: all, kinds: ["edge_silent"], failures: 1 }], repair };
  };
  return on(bed, inject, { lastsMs: EDGE_LASTS_MS });
}

/** Reverts a member to old data: copies its files, lets it store 30 more messages, stops it, and restores the copy. */
async function revert(site: Site, victim: ClusterNode): Promise<void> {
  const { dataDir } = victim.place;
  await victim.stop();
  await cp(dataDir, `${dataDir}-copy`, { recursive: true });
  await victim.start();
  for (let sent = 0; sent < 30; sent++) await askOnce(victim.http, "POST", "/topics/late/messages", "x");
  await victim.kill();
  await rm(dataDir, { recursive: true });
  await cp(`${dataDir}-copy`, dataDir, { recursive: true });
  await site.cluster.leader();
}

/** Returns a scenario in which a follower restarts without data that it has acknowledged. The repair replaces that follower. */
function dataLost(lose: (site: Site, victim: ClusterNode) => Promise<void>): Scenario {
  return on(loopback, async (roles, _, site) => {
    const { follower } = roles;
    await lose(site, follower);
    const child = await site.spawn(follower);
    const repair = async (): Promise<void> => {
      await child.stop("SIGKILL");
      await site.cluster.remove(follower.id);
      await site.cluster.add();
    };
    return { groups: [lost(roles, follower, "member_down", "member_starting")], repair };
  });
}

export const CATALOGUE = {
  "kill-leader": killed("leader"),
  "kill-follower": killed("follower", { alert: "JangadaQuorumAtRisk" }),
  "kill-majority": on(loopback, async ({ leader, follower, other }) => {
    await Promise.all([leader.kill(), follower.kill()]);
    const repair = () => Promise.all([leader.start(), follower.start()]);
    return { groups: [{ at: [other], ...NO_QUORUM }], unready: other, repair };
  }),
  "pause-leader": paused("leader"),
  "pause-follower": paused("follower"),
  partition: partitioned("both"),
  "partition-inbound": partitioned("hearing"),
  "partition-outbound": partitioned("speaking"),
  flapping: on(namespaces, async (roles, testbed, site) => {
    const { follower } = roles;
    let flap: Promise<void> = Promise.resolve();
    // The link is down for 1.5 s of every 3 s, which is the longest cut of the fault campaign.
    const stop = site.every(3_000, () => {
      flap = testbed
        .cut(follower.id, "both")
        .then(() => delay(1_500))
        .then(() => testbed.heal());
      return flap;
    });
    const repair = (): Promise<void> => {
      stop();
      return flap;
    };
    // During each cut the follower cannot reach the other members, so its diagnosis differs from theirs, as in a partition.
    const groups = [
      { at: without(roles, follower), kinds: LINK_KINDS, about: [follower.id], isChanging: true },
      { at: [follower], kinds: LINK_KINDS, isChanging: true },
    ];
    return { groups, repair };
  }),
  "packet-loss": on(namespaces, async ({ all }, testbed) => {
    for (const { id } of all) await testbed.disturb(id, 0.15, 0);
    return { groups: [{ at: all, kinds: LINK_KINDS }], repair: () => testbed.heal() };
  }),
  "link-followers": brokenLink("other", { alert: "JangadaLinkBroken" }),
  "link-leader": brokenLink("leader"),
  "clock-follower": wrongClock("follower", -25 * HOUR_MS),
  "clock-leader": wrongClock("leader", 25 * HOUR_MS),
  "failing-disk": on(disks, async (roles, testbed) => {
    const { follower } = roles;
    testbed.inject(follower.id, "fail");
    const repair = (): Promise<void> => {
      testbed.repair(follower.id);
      return follower.start();
    };
    return { groups: [lost(roles, follower, "member_down")], repair };
  }),
  "full-disk": on(
    (directory) => new SmallDiskTestbed(directory),
    async ({ all, follower: { id } }, testbed) => {
      await testbed.fill(id);
      const groups = [{ at: all, kinds: ["disk_full"], about: [id], isCritical: true }];
      return { groups, repair: () => testbed.free(id) };
    },
    { alert: "JangadaDiskFull" },
  ),
  "hung-follower": hungDisk("follower", { alert: "JangadaDiskHung" }),
  "hung-leader": hungDisk("leader", { handovers: [0, 1] }),
  "hung-single": hungDisk("leader", { size: 1 }),
  "slow-follower": slowDisks(({ follower }) => [follower], 0),
  "slow-leader": slowDisks(({ leader }) => [leader], 1),
  "slow-all": slowDisks(({ all }) => all, 0),
  "few-descriptors": on(fewFiles, async (roles, _, site) => {
    const { follower } = roles;
    let sockets: Socket[] = [];
    // Keep opening connections, because the node closes those that send nothing. New clients then cannot reach the node.
    const stop = site.every(500, async () => {
      sockets = sockets.filter(({ closed }) => !closed);
      while (sockets.length < 200)
        sockets.push(
          connect(follower.mqtt)
            .on("error", () => undefined)
            .resume(),
        );
    });
    const repair = (): void => {
      stop();
      for (const socket of sockets) socket.destroy();
    };
    const kinds = ["descriptors_low", "ceiling"];
    return { groups: [{ at: without(roles, follower), kinds, about: [follower.id] }], repair };
  }),
  "little-memory": on(
    (directory) =>
      new ToolTestbed(directory, async (id) =>
        id === 3 ? { launcher: withVariables({ NODE_OPTIONS: "--max-old-space-size=96" }) } : {},
      ),
    async ({ all, leader }) => {
      await new Fleet(32).grow(leader);
      const groups = [{ at: all, kinds: ["memory_full"], about: [3], isCritical: true, failures: 1 }];
      return { groups, repair: () => askOnce(leader.http, "DELETE", `/topics?prefix=${PREFIX}`) };
    },
  ),
  "slow-subscriber": on(loopback, async ({ all, follower }) => {
    const client = await openClient(follower.mqtt, { clientId: "stalled" });
    await client.subscribe(["backlog"], 1);
    client.stall(true);
    await askOnce(follower.http, "POST", "/topics/backlog/messages", "1\n".repeat(1_000), NDJSON);
    await askOnce(follower.http, "POST", "/topics/backlog/messages", "2\n".repeat(1_000), NDJSON);
    const groups = [{ at: all, kinds: ["slow_client"], about: [follower.id], failures: 1 }];
    return { groups, repair: () => client.stall(false) };
  }),
  "flooding-client": on(loopback, async ({ all, follower }, _, site) => {
    const batch = "1\n".repeat(500);
    const repair = site.every(500, () =>
      askOnce(follower.http, "POST", "/topics/flood/messages", batch, NDJSON),
    );
    return { groups: [{ at: all, kinds: ["flooding_client"], about: [follower.id], failures: 1 }], repair };
  }),
  wiped: dataLost(async (_, victim) => {
    await victim.kill();
    await rm(victim.place.dataDir, { recursive: true });
  }),
  reverted: dataLost(revert),
  "outdated-copy": on(loopback, async ({ leader, follower, other }, _, site) => {
    await revert(site, follower);
    await leader.kill();
    await until("the last member has no leader", async () => (await other.status())?.leaderId === "");
    await site.spawn(follower);
    const groups = [
      { at: [other], kinds: ["member_starting"], about: [follower.id], failures: -1 },
      { at: [follower], kinds: [], starting: /cop(y|ied)/ },
    ];
    return { groups, unready: follower, repair: () => leader.start() };
  }),
  "never-starts": on(namespaces, async (roles, testbed, site) => {
    // The follower cannot catch up without its link to the leader, but the other follower can still reach it.
    const { leader, follower } = roles;
    await follower.kill();
    await testbed.separate(follower.id, leader.id);
    await site.spawn(follower);
    const groups = [lost(roles, follower, "member_starting"), { at: [follower], kinds: [], starting: /\w/ }];
    return { groups, unready: follower, repair: () => testbed.heal() };
  }),
  "version-held": (directory, healthyMs) => {
    // A node reads this array at each start, so the repair can remove the flag by emptying the array.
    const flags = ["--max-cluster-version", "12"];
    const inject: Inject<Testbed> = async ({ all }) => ({
      groups: [{ at: all, kinds: ["cluster_version_held"], failures: 1 }],
      async repair() {
        flags.length = 0;
        for (const node of all) await node.stop().then(() => node.start());
      },
    });
    return on(() => new LoopbackTestbed(directory, flags), inject, { isFromStart: true })(
      directory,
      healthyMs,
    );
  },
  "edge-killed": edgeFault(loopback, async (edge) => {
    await edge.kill();
    return () => edge.start();
  }),
  "edge-paused": edgeFault(loopback, async (edge) => {
    edge.pause();
    return () => edge.resume();
  }),
  "edge-cut-off": edgeFault(namespaces, async (edge, testbed) => {
    await testbed.cut(edge.id, "both");
    return () => testbed.heal();
  }),
  healthy: (directory, healthyMs) =>
    withSite(directory, loopback, { publishesPerSecond: 20 }, (site) => runHealthy(site, healthyMs)),
} satisfies Record<string, Scenario>;

export const SCENARIO_NAMES = Object.keys(CATALOGUE) as (keyof typeof CATALOGUE)[];
