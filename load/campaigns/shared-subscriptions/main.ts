/**
 * Millions of readings wait for three Paho workers of an ordered shared subscription, on three nodes with a kernel
 * memory limit. One reading crashes every worker that gets it. One truck is denied before the workers start and another
 * while they work. A fourth worker joins, stalls and is killed, the workers' password is replaced, and the leader is
 * killed. Every other permitted reading must be processed in order, and the bad one must be the only dead letter. The
 * denied readings must arrive once the rules are removed.
 *
 *   npm run campaign shared-subscriptions -- [--readings 5000000] [--trucks 1000] [--memory 512] [--seed N]
 */
import { renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Account, Administrator } from "../../lib/accounts.ts";
import { Cluster } from "../../lib/cluster.ts";
import { JSON_BODY } from "../../lib/consumer-api.ts";
import { askOnce, type Page, type Request } from "../../lib/http-client.ts";
import { cpuSeconds } from "../../lib/machine.ts";
import { openBatchPublisher } from "../../lib/mqtt-socket.ts";
import { Options } from "../../lib/options.ts";
import type { Address } from "../../lib/server.ts";
import { delay, runMain, seededRandom, setDeadline } from "../../lib/support.ts";
import { formatNumber } from "../../lib/table.ts";
import { LoopbackTestbed, type Place } from "../../lib/testbed.ts";
import { Campaign, PATIENCE_MS, runCases, untilEqual } from "../harness/campaign.ts";
import { hasMemoryGroups, MemoryGroups } from "../harness/memory-groups.ts";
import { type BadReading, Ledger } from "./ledger.ts";
import { Supervisor } from "./supervisor.ts";
import { startWorker, type WorkerPlan } from "./workers.ts";

const BAD_PAYLOAD = "unreadable";
/** The most worker restarts that the bad reading may cause. */
const RESTARTS_MAX = 5;
const BATCH = 2_000;
const POLL_MS = 200;
const DEADLINE_MS = 7_200_000;

const topicOf = (truck: number): string => `trucks/${truck}/fuel`;
/** The truck that is denied before the workers start, and the one that is denied while they work. */
const [STOLEN, SOLD] = [topicOf(0), topicOf(1)];

interface Size {
  readonly trucks: number;
  readonly perTruck: number;
  readonly memoryMib: number;
}

interface Group {
  readonly backlog: number;
  readonly inFlight: number;
  readonly drops: { readonly total: number };
}

class LimitedNodes extends LoopbackTestbed {
  readonly groups = new MemoryGroups();
  /** The account with which the nodes are asked for their status, once the cluster has users. */
  login: Account | undefined;
  readonly #limitMib: number;

  constructor(directory: string, limitMib: number) {
    super(directory);
    this.#limitMib = limitMib;
  }

  override async place(id: number): Promise<Place> {
    const place = await super.place(id);
    const http = (): Address => ({ ...place.http, login: this.login });
    return {
      ...place,
      launcher: this.groups.add(this.#limitMib),
      get http() {
        return http();
      },
    };
  }
}

class Run {
  readonly #campaign: Campaign;
  readonly #cluster: Cluster;
  readonly #admin: Administrator;
  readonly #size: Size;
  readonly #bad: BadReading;
  readonly #ledger: Ledger;
  readonly #plans: readonly WorkerPlan[];
  readonly #accountFile: string;

  constructor(
    campaign: Campaign,
    cluster: Cluster,
    admin: Administrator,
    directory: string,
    size: Size,
    bad: BadReading,
  ) {
    const file = join(directory, "arrivals.txt");
    const addresses = cluster.nodes.map(({ mqtt }) => mqtt);
    this.#campaign = campaign;
    this.#cluster = cluster;
    this.#admin = admin;
    this.#size = size;
    this.#bad = bad;
    this.#ledger = new Ledger(file, bad, campaign.report);
    this.#accountFile = join(directory, "account.json");
    this.#plans = addresses.map((_, at) => ({
      name: `worker-${at + 1}`,
      level: at === 1 ? 5 : 4,
      filter: "$share/ingest/trucks/#",
      nodes: [...addresses.slice(at), ...addresses.slice(0, at)],
      file,
      accountFile: this.#accountFile,
      crashesOn: BAD_PAYLOAD,
    }));
  }

  async play(): Promise<void> {
    this.#giveWorkers(await this.#admin.addUser("ingest"));
    await this.#admin.grant("ingest", ["read"], "trucks/#");
    await this.#ask("PUT", "/shares?name=ingest", JSON.stringify({ order: "topic" }), JSON_BODY);
    for (const plan of this.#plans) await (await startWorker(plan)).stop("SIGKILL");
    await this.#timed("published", () => this.#publish());
    await this.#expectBacklog(this.#total);
    await this.#admin.deny("@users", ["read", "write"], STOLEN);
    const supervisor = new Supervisor();
    for (const plan of this.#plans) supervisor.add(plan);
    try {
      await this.#timed("processed", () => this.#drain(supervisor));
      await this.#checkBadReading(supervisor.crashesAtMs);
      await this.#timed("processed once the deny rules were removed", () => this.#allowTrucks());
    } finally {
      await supervisor.stop();
      this.#ledger.close();
    }
    const { repeated, byWorker } = this.#ledger;
    const shares = Array.from(byWorker, ([name, count]) => `${name} got ${formatNumber(count)}`);
    this.#campaign.log(`  ${formatNumber(repeated)} repeated; ${shares.sort().join(", ")}`);
  }

  get #total(): number {
    return this.#size.trucks * this.#size.perTruck;
  }

  async #publish(): Promise<number> {
    const address = { ...(await this.#cluster.leader()).mqtt, account: this.#admin.account };
    const publisher = await openBatchPublisher(address, "gateway");
    for (let number = 1; number <= this.#size.perTruck; number++)
      for (let truck = 0; truck < this.#size.trucks; truck++) {
        const topic = topicOf(truck);
        const isBad = number === this.#bad.number && topic === this.#bad.topic;
        if (publisher.add(topic, Buffer.from(isBad ? BAD_PAYLOAD : String(number))) === BATCH)
          await publisher.flush(BATCH);
      }
    await publisher.flush();
    publisher.close();
    return this.#total;
  }

  /** Plays the events while the workers process all permitted readings, and returns the number of those. */
  async #drain(supervisor: Supervisor): Promise<number> {
    const ledger = this.#ledger;
    const { perTruck, trucks } = this.#size;
    const reach = async (part: number, event: string): Promise<void> => {
      await this.#follow(() => ledger.processed >= part * this.#total);
      this.#campaign.log(`  after ${formatNumber(ledger.processed)} readings, ${event}`);
    };
    await reach(0.1, "a fourth worker joins");
    supervisor.add({ ...(this.#plans[0] as WorkerPlan), name: "worker-4", level: 5, receiveMaximum: 20 });
    await reach(0.2, "a second truck is denied");
    await this.#admin.deny("@users", ["read", "write"], SOLD);
    await this.#follow(() => ledger.byWorker.size > this.#plans.length);
    await reach(0.25, "the fourth worker stalls and is killed");
    await supervisor.stallAndKill("worker-4");
    await reach(0.4, "the workers' password is replaced");
    const change = JSON.stringify({ generatePassword: true });
    const { password } = await this.#ask<Account>("PATCH", "/access/users?name=ingest", change, JSON_BODY);
    this.#giveWorkers({ name: "ingest", password });
    await reach(0.6, "the leader is killed");
    // The connections from before the second deny rule are closed by now, so nothing that it covers is on its way.
    const ofSold = ledger.newestOf(SOLD);
    const leader = await this.#cluster.leader();
    await leader.kill();
    await reach(0.7, "that node starts again");
    await leader.start();
    await this.#follow(() => ledger.processed >= (trucks - 2) * perTruck - 1 + ofSold);
    if (ledger.newestOf(STOLEN) > 0 || ledger.newestOf(SOLD) > ofSold)
      this.#campaign.report("forbidden", "a worker got a reading of a denied truck");
    await this.#expectBacklog(2 * perTruck - ofSold);
    return ledger.processed;
  }

  async #checkBadReading(crashesAtMs: readonly number[]): Promise<void> {
    const seconds = ((crashesAtMs.at(-1) ?? 0) - (crashesAtMs[0] ?? 0)) / 1_000;
    const restarts = `the bad reading caused ${crashesAtMs.length} worker restarts in ${seconds.toFixed(1)} s`;
    if (crashesAtMs.length > RESTARTS_MAX) this.#campaign.report("late", restarts);
    else this.#campaign.log(`  ${restarts}`);
    await untilEqual("the dead letters", () => this.#deadLetters(), [`${this.#bad.topic} ${BAD_PAYLOAD}`]);
  }

  async #deadLetters(): Promise<string[]> {
    const prefix = encodeURIComponent("$dead/");
    const { topics } = await this.#ask<{ topics: { name: string }[] }>("GET", `/topics?prefix=${prefix}`);
    const pages = await Promise.all(
      topics.map(({ name }) => this.#ask<Page>("GET", `/topic/messages?topic=${encodeURIComponent(name)}`)),
    );
    return pages
      .flatMap(({ messages }) => messages)
      .map(({ userProperties, payload }) => `${new Map(userProperties).get("jangada-topic")} ${payload}`);
  }

  async #allowTrucks(): Promise<number> {
    const before = this.#ledger.processed;
    for (const filter of [STOLEN, SOLD])
      await this.#ask(
        "DELETE",
        `/access/deny?${new URLSearchParams({ to: "@users", rights: "read,write", filter })}`,
      );
    await this.#follow(() => this.#ledger.processed >= this.#total - 1);
    await this.#expectBacklog(0);
    return this.#ledger.processed - before;
  }

  /** Reads the arrivals until `isDone` returns true. Rejects after a violation, or if the workers make no progress. */
  async #follow(isDone: () => boolean): Promise<void> {
    const ledger = this.#ledger;
    for (let progressAtMs = performance.now(); !isDone(); await delay(POLL_MS)) {
      const before = ledger.processed;
      ledger.update();
      if (this.#campaign.violations.length > 0) throw new Error("the run ends at its first violation");
      if (ledger.processed > before) progressAtMs = performance.now();
      else if (performance.now() - progressAtMs > PATIENCE_MS)
        throw new Error(`no progress after ${before} readings: ${JSON.stringify(await this.#group())}`);
    }
  }

  #expectBacklog(backlog: number): Promise<void> {
    const counts = async (): Promise<object> => {
      const group = await this.#group();
      return { backlog: group?.backlog, inFlight: group?.inFlight, dropped: group?.drops.total };
    };
    return untilEqual("the group's counts", counts, { backlog, inFlight: 0, dropped: 0 });
  }

  async #group(): Promise<Group | undefined> {
    return (await this.#ask<{ shares: { groups: Group[] }[] }>("GET", "/shares")).shares[0]?.groups[0];
  }

  /** Replaces the workers' account file with a rename, so that no worker reads half of it. */
  #giveWorkers(account: Account): void {
    writeFileSync(`${this.#accountFile}.new`, JSON.stringify(account), { mode: 0o600 });
    renameSync(`${this.#accountFile}.new`, this.#accountFile);
  }

  /** Logs the rate of a step, which resolves with its number of readings, and the CPU time of the nodes that outlast it. */
  async #timed(what: string, step: () => Promise<number>): Promise<void> {
    const before = this.#cluster.nodes.map(({ child: { pid } }) => ({ pid, used: cpuSeconds(pid) }));
    const startMs = performance.now();
    const count = await step();
    const seconds = (performance.now() - startMs) / 1_000;
    const micros = before
      .map(({ pid, used }) => ((cpuSeconds(pid) - used) * 1e6) / count)
      .filter(Number.isFinite);
    this.#campaign.log(
      `  ${formatNumber(count)} readings ${what} in ${seconds.toFixed(1)} s: ${formatNumber(count / seconds)}/s, with ${micros.map(Math.round).join(", ")} µs of the nodes' CPU time each`,
    );
  }

  async #ask<Body>(...request: Request): Promise<Body> {
    const { http } = await this.#cluster.leader();
    const { status, body } = await askOnce(http, ...request);
    if (status >= 300) throw new Error(`${request[0]} ${request[1]}: ${status} ${body}`);
    return JSON.parse(body || "null") as Body;
  }
}

async function runCampaign(directory: string, size: Size, random: () => number): Promise<Campaign> {
  const campaign = new Campaign(console.log);
  const testbed = new LimitedNodes(directory, size.memoryMib);
  const cluster = await Cluster.start({ size: 3, testbed });
  let peaksMib = testbed.groups.eachUsedMib;
  const meter = setInterval(() => {
    peaksMib = testbed.groups.eachUsedMib.map((mib, at) => Math.max(mib, peaksMib[at] ?? 0));
  }, POLL_MS);
  // The bad reading is in the first tenth, so that the other events do not add to the restarts that it causes.
  const bad = {
    topic: topicOf(2 + Math.floor(random() * (size.trucks - 2))),
    number: 1 + Math.floor((random() * size.perTruck) / 10),
  };
  await campaign.step(async () => {
    const admin = await Administrator.first((await cluster.leader()).http);
    testbed.login = admin.account;
    await new Run(campaign, cluster, admin, directory, size, bad).play();
  });
  clearInterval(meter);
  campaign.log(`  the nodes' peak memory: ${peaksMib.map(Math.round).join(", ")} of ${size.memoryMib} MiB`);
  if (testbed.groups.hasKilled) campaign.report("grows", "the kernel killed a node for its memory");
  await cluster.close();
  await testbed.groups.close();
  return campaign;
}

runMain(() => {
  const given = new Options(["readings", "trucks", "memory", "seed"]);
  if (!hasMemoryGroups()) throw new Error("this campaign needs root, and the memory cgroup of version 1");
  const seed = given.seed();
  const trucks = given.number("trucks", 1_000, 10);
  const perTruck = Math.ceil(given.number("readings", 5_000_000, 100 * trucks) / trucks);
  const size = { trucks, perTruck, memoryMib: given.number("memory", 512) };
  setDeadline(DEADLINE_MS, "shared-subscriptions campaign");
  return runCases("shared-subscriptions", [`shared-subscriptions campaign, --seed ${seed}`], (_, directory) =>
    runCampaign(directory, size, seededRandom(seed)),
  );
});
