/**
 * Measures how long light clients wait beside a busy neighbour. They connect as the neighbour's user and as another,
 * and in a cluster to the flooded member and to another. The run fails if one of them gets an error, or if the cluster
 * elects another leader or loses a link.
 *
 *   npm run bench neighbours -- [--loads small-50,large-20] [--nodes 1,3] [--seconds 60] [--qos 0] [--at follower]
 *     [--anonymous] [--old BUILT_CHECKOUT | --nats]
 */
import { readFileSync } from "node:fs";
import { Administrator } from "../../lib/accounts.ts";
import { askOnce, metricOf } from "../../lib/http-client.ts";
import { Loader } from "../../lib/loader.ts";
import { Options } from "../../lib/options.ts";
import type { Address, Server } from "../../lib/server.ts";
import { percentile } from "../../lib/statistics.ts";
import { delay, runMain } from "../../lib/support.ts";
import { formatNumber, renderText } from "../../lib/table.ts";
import { freePorts, Group, HOST } from "../contestants.ts";
import { natsMqtt } from "../stores/nats.ts";
import { LOADS, type LoadName, type LoadReport } from "./catalogue.ts";
import { connectLightClient } from "./light-client.ts";

/** The load runs alone for this long, so that the node's queues are full when the light clients begin. */
const LEAD_MS = 3_000;
/** The members have opened all their links after this time. */
const SETTLE_MS = 1_000;

const given = new Options(["loads", "nodes", "seconds", "qos", "at", "old"], ["anonymous", "nats"]);
const seconds = given.number("seconds", 60);
const isAnonymous = given.has("anonymous") || given.has("nats");

interface Place {
  readonly mqtt: Address;
  readonly http?: Address;
}

async function statusOf({ http }: Server): Promise<{ nodeId: string; leaderId: string; term: number }> {
  return JSON.parse((await askOnce(http, "GET", "/cluster")).body);
}

/** Returns the local addresses of the open connections to these ports. They change if a link between members breaks. */
function linksTo(ports: readonly number[]): string {
  const rows = readFileSync("/proc/net/tcp", "utf8")
    .split("\n")
    .map((line) => line.trim().split(/\s+/));
  const isLink = ([, , remote = "", state]: string[]): boolean =>
    state === "01" && ports.includes(Number.parseInt(remote.slice(-4), 16));
  return rows
    .filter(isLink)
    .map(([, local]) => local)
    .sort()
    .join();
}

/** Starts the members, and returns the one to flood first. */
async function startMembers(group: Group, peerPorts: readonly number[]): Promise<Server[]> {
  const size = peerPorts.length;
  const founders = peerPorts.map((port, at) => `${at + 1}=${HOST}:${port}`).join();
  const start = (at: number): Promise<Server> => {
    const flags = size === 1 ? [] : ["--node-id", `${at + 1}`, "--initial-cluster", founders];
    return group.serve({ program: given.oldProgram(), flags }, at);
  };
  const members = await Promise.all(Array.from({ length: size }, (_, at) => start(at)));
  const statuses = await Promise.all(members.map(statusOf));
  const leader = members.filter((_, at) => statuses[at]?.nodeId === statuses[at]?.leaderId);
  const followers = members.filter((member) => !leader.includes(member));
  return given.text("at", "follower") === "leader" ? [...leader, ...followers] : [...followers, ...leader];
}

async function addUsers(http: Address) {
  const admin = await Administrator.first(http);
  await admin.grant("@users", ["read", "write"], "#");
  return { admin: admin.account, busy: await admin.addUser("busy"), other: await admin.addUser("other") };
}

async function measure(group: Group, load: LoadName, size: number): Promise<string[][]> {
  const faults: string[] = [];
  const peerPorts = await freePorts(size);
  const members = given.has("nats") ? [] : await startMembers(group, peerPorts);
  const [first] = members;
  const flooded: Place = first ?? (await natsMqtt({ pinned: false }).start(group));
  const users = first && !isAnonymous ? await addUsers(first.http) : undefined;
  const watched = first && { ...first, http: { ...first.http, login: users?.admin } };
  const places = Object.entries({ flooded, ...(members[1] && { another: members[1] }) });
  const accounts = Object.entries({ same: users?.busy, ...(users && { other: users.other }) });
  const clients = await Promise.all(
    places.flatMap(([node, { mqtt, http }]) =>
      accounts.map(async ([user, account]) => ({
        ...{ node, user },
        run: await connectLightClient({ name: `light-${node}-${user}`, mqtt, http, account }),
      })),
    ),
  );
  const term = watched && (await statusOf(watched)).term;
  await delay(SETTLE_MS);
  const links = linksTo(peerPorts);
  const loader = await Loader.start("load/bench/neighbours/loads.ts");
  group.clients.push(loader.child);
  const { mqtt, http } = flooded;
  await loader.ask(
    "start",
    { load, mqtt, http, account: users?.busy, qos: given.number("qos", 0, 0) },
    120_000,
  );
  await delay(LEAD_MS);

  const progress = async (): Promise<{ readonly atMs: number } & LoadReport> => {
    const report = await loader.ask<LoadReport>("report");
    const isUnseen = watched !== undefined && LOADS[load].kind === "mqtt";
    const done = isUnseen
      ? await metricOf(watched.http, 'jangada_messages_received_total{edge="mqtt"}')
      : report.done;
    return { ...report, done, atMs: performance.now() };
  };
  const before = await progress();
  const results = await Promise.all(clients.map(async (it) => ({ ...it, ...(await it.run(seconds)) })));
  const after = await progress();
  if (watched && (await statusOf(watched)).term !== term) faults.push("an election");
  if (linksTo(peerPorts) !== links) faults.push("a lost link");
  const rate = (1_000 * (after.done - before.done)) / (after.atMs - before.atMs);
  return results.map(({ node, user, waitsMs, otherWaitsMs, errors }) => [
    ...[load, `${size}`, node, user],
    ...[0.5, 0.99, 1].map((share) => formatNumber(percentile(waitsMs, share))),
    formatNumber(percentile(otherWaitsMs, 1)),
    ...[rate, after.failures].map(formatNumber),
    [...new Set([...errors, ...faults])].join(", "),
  ]);
}

runMain(async () => {
  const rows: string[][] = [];
  for (const size of given.numbers("nodes", given.has("nats") ? [1] : [1, 3]))
    for (const load of given.words("loads", Object.keys(LOADS) as LoadName[])) {
      if (given.has("nats") && !["mqtt", "retained"].includes(LOADS[load].kind)) continue;
      const group = new Group();
      const measured = await measure(group, load, size).finally(() => group.stop());
      for (const row of measured) console.error(row.join("  "));
      rows.push(...measured);
    }
  const columns = [
    ...["load", "nodes", "node", "user", "median", "p99", "worst", "worst other"],
    ...["load's messages/s", "its failures", "errors"],
  ];
  console.log(renderText({ title: `Waits of a light client in ms, over ${seconds} s`, columns, rows }));
  return rows.every((row) => row.at(-1) === "") ? 0 : 1;
});
