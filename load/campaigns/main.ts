/** `npm run campaign` lists and starts the programs that inject faults and check the guarantees. RELIABILITY.md describes them. */

import { accessSync } from "node:fs";
import { join } from "node:path";
import { launch, type Program } from "../lib/launcher.ts";
import { repositoryRoot } from "../lib/paths.ts";

interface Campaign extends Program {
  /** How CI runs the campaign: either the options of each short run, or the test or script that covers its code. */
  readonly short: readonly [string, ...string[]] | { readonly test: string };
}

/** The campaigns in test/ import the node's modules. The others use only its public interfaces. */
const CAMPAIGNS: Readonly<Record<string, Campaign>> = {
  crash: {
    file: "load/campaigns/crash/main.ts",
    summary: "kill -9 of one node under load",
    short: { test: "test/integration/crash/kill.test.ts" },
  },
  "power-cuts": {
    file: "load/campaigns/power-cuts/main.ts",
    summary: "power cuts of one node with --durability acked; needs root on Linux",
    short: ["--rounds 5"],
  },
  faults: {
    file: "load/campaigns/faults/main.ts",
    summary:
      "kills, pauses, partitions, clocks and failing disks in a cluster, also with edges; in full as root on Linux",
    // test/integration/cluster has a short form of the kills and partitions.
    short: ["--only fill-alone,fill-follower"],
  },
  health: {
    file: "load/campaigns/health/main.ts",
    summary: "every member has to name each lasting fault, and no other; needs Prometheus, and root on Linux",
    short: [
      "--only slow-leader,healthy,kill-follower,link-followers,hung-follower,full-disk --minutes 1 --parallel 3",
    ],
  },
  "half-working": {
    file: "load/campaigns/half-working/main.ts",
    summary: "one member half works, and the other two have to make progress; needs root on Linux",
    short: ["--only large-packets,slow-link,unread-log --roles leader --steady 10"],
  },
  "slow-cluster": {
    file: "load/campaigns/slow-cluster/main.ts",
    summary: "a cluster that is slow everywhere has to keep its leader, beside 1.2.0; needs root on Linux",
    short: ["--only slow-disks,snapshot,backlog --seconds 15"],
  },
  sessions: {
    file: "load/campaigns/sessions/main.ts",
    summary: "kept sessions, QoS 2 and wills while nodes, edges and workers die",
    short: { test: "test/integration/cluster/sessions.test.ts" },
  },
  "shared-subscriptions": {
    file: "load/campaigns/shared-subscriptions/main.ts",
    summary:
      "five million readings for Paho workers in 512 MiB, and one that crashes them; needs Paho, and root on Linux",
    short: ["--readings 200000"],
  },
  "bridge-comparison": {
    file: "load/campaigns/bridge-comparison/main.ts",
    summary: "mosquitto's bridge and ours under the same lines and events; needs mosquitto",
    short: { test: "test/integration/mosquitto-import/comparison.slow.test.ts" },
  },
  linearizable: {
    file: "load/campaigns/linearizable/main.ts",
    summary: "conditional writes and transactions under faults, checked by Porcupine; needs Go and Linux",
    short: ["--only cut --stale-reads"],
  },
  crowd: {
    file: "load/campaigns/crowd/main.ts",
    summary: "thousands of clients that arrive and return at once",
    short: ["--only plain,streams --plain 500 --streams 500 --rate 500"],
  },
  flood: {
    file: "load/campaigns/flood/main.ts",
    summary:
      "ten million readings, a growing mixed load, and all buffers full at once, in 256 MiB; needs root on Linux",
    short: [
      "--only readings --topics 500 --readings 300000",
      "--only mixed --streams 200",
      "--only buffers-of-leader --seconds 20",
    ],
  },
  greedy: {
    file: "load/campaigns/greedy/main.ts",
    summary:
      "one user tries each command at its largest effect, in 512 MiB and on small disks; needs root on Linux",
    short: ["--only retained"],
  },
  upgrade: {
    file: "load/campaigns/upgrade/main.ts",
    summary: "a rolling upgrade from the last release, and a rollback, under the load of all features",
    short: { test: "test/external/deploy/upgrade.test.ts" },
  },
  compatibility: {
    file: "load/campaigns/compatibility/main.ts",
    summary: "short user programs on each 1.x release and on this build; needs Linux and Chromium",
    // `.ci/release` has a separate step for this campaign, which runs all its programs.
    short: { test: ".ci/release" },
  },
  backup: {
    file: "load/campaigns/backup/main.ts",
    summary: "restore and recovery of a cluster under load",
    short: ["--only one --megabytes 1"],
  },
  soak: {
    file: "load/campaigns/soak/main.ts",
    summary: "an hour of all features, or those of --features, under faults, with flat memory; needs Linux",
    short: [
      "--minutes 2 --fault-seconds 5 --only kill,pause,cut,one-way,restart,kill-worker,wipe --no-closing",
    ],
  },
  compose: {
    file: "load/campaigns/compose/main.ts",
    summary: "the compose file while nodes are killed, cut off and paused; needs Docker or Podman",
    // CI has no container engine, so it runs only the clients and their checks.
    short: { test: "test/tools/compose-verdict.test.ts" },
  },
  "home-assistant": {
    file: "load/campaigns/home-assistant/main.ts",
    summary: "Home Assistant with 200 devices while it restarts and nodes die; needs a Python that has it",
    // `.ci/release` has a separate step for this campaign, because it has to install so much.
    short: { test: ".ci/release" },
  },
  "crash-places": {
    file: "test/integration/crash-places/main.ts",
    summary: "a kill at each named place of the code",
    short: { test: "test/integration/crash-places/crash-places.test.ts" },
  },
  "disk-calls": {
    file: "test/integration/disk-calls/main.ts",
    summary: "each call to the disk fails in turn",
    short: { test: "test/integration/disk-calls/disk-calls.slow.test.ts" },
  },
  corruption: {
    file: "test/integration/corruption/main.ts",
    summary: "damage to each kind of file",
    short: ["--only 'raft log: bit flipped'"],
  },
  mutants: {
    file: "test/sim/mutants/main.ts",
    summary: "planted bugs, which the simulator has to find",
    short: ["--only 'an append resolves before'"],
  },
  conformance: {
    file: "load/conformance/main.ts",
    summary: "the MQTT suites of Eclipse Paho, mosquitto and MQTT.js; needs their checkouts",
    // CI cannot fetch the checkouts, so it runs only the suite that is in this repository.
    short: { test: "test/integration/mqtt/outside-clients.test.ts" },
  },
};

/** Prints a line with the name and the options of each short run, for .ci/full. Throws if a named test is gone. */
function listShortRuns(): void {
  for (const [name, { short }] of Object.entries(CAMPAIGNS)) {
    if ("test" in short) accessSync(join(repositoryRoot(), short.test));
    else for (const options of short) console.log(`${name} ${options}`);
  }
}

if (process.argv[2] === "--short-runs") listShortRuns();
else await launch("campaign", CAMPAIGNS);
