/** Tests shared subscriptions during an upgrade from the real 1.3.0, on one node and on three. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, it, onTestFinished } from "vitest";
import type { ShareGroup, SharePage } from "../../../clients/js/src/wire.ts";
import { KeptSession, type KeptSessionOptions } from "../../../load/campaigns/harness/kept-session.ts";
import { openClient } from "../../../load/campaigns/harness/strict-client.ts";
import { type Account, Administrator, post } from "../../../load/lib/accounts.ts";
import { Cluster } from "../../../load/lib/cluster.ts";
import type { ClusterNode } from "../../../load/lib/cluster-node.ts";
import { askOnce } from "../../../load/lib/http-client.ts";
import { builtFile } from "../../../load/lib/paths.ts";
import { builtCheckout, programOf } from "../../../load/lib/releases.ts";
import { delay, seededRandom, waitUntil } from "../../../load/lib/support.ts";
import { LoopbackTestbed, type Place } from "../../../load/lib/testbed.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { RecordBatch } from "../../../src/state-machine/records/record-batch.ts";
import { writeGroup } from "../../../src/state-machine/shared-subscriptions/group-record.ts";
import type { SharedGroup } from "../../../src/state-machine/shared-subscriptions/shared-group.ts";
import { LmdbStateStore } from "../../../src/store/state/lmdb-state-store.ts";
import { testDirectory } from "../../support/cleanup.ts";

const PATIENTLY = { timeout: 240_000, interval: 200 };
const TOPICS = 50;
const PUBLISH_WINDOW = 1_000;

const CURRENT = [builtFile("jangada.js")];
const AT_OLD_VERSION = [...CURRENT, "--max-cluster-version", "11"];
let old: string[];
beforeAll(async () => {
  old = [programOf(await builtCheckout("1.3.0"))];
}, 600_000);

/** Starts every node with 1.3.0, until it is given another command. */
class Builds extends LoopbackTestbed {
  readonly commands = new Map<number, readonly string[]>();
  login: Account | undefined;

  override async place(id: number): Promise<Place> {
    const place = await super.place(id);
    const command = () => this.commands.get(id) ?? old;
    const http = () => ({ ...place.http, login: this.login });
    return {
      ...place,
      get http() {
        return http();
      },
      get program() {
        return command()[0]!;
      },
      get flags() {
        return command().slice(1);
      },
    };
  }
}

/** A cluster with users, and clients that connect to any of its running nodes. */
class Site {
  readonly violations: string[] = [];
  /** The clients that stay away until they are removed from this set. */
  readonly offline = new Set<KeptSession>();
  readonly cluster: Cluster;
  readonly admin: Administrator;
  readonly #builds: Builds;
  readonly #random = seededRandom(1);

  constructor(cluster: Cluster, builds: Builds, admin: Administrator) {
    this.cluster = cluster;
    this.#builds = builds;
    this.admin = admin;
  }

  static async start(size: number): Promise<Site> {
    const builds = new Builds(testDirectory("upgrade-shares"));
    const cluster = await Cluster.start({ size, testbed: builds });
    onTestFinished(() => cluster.close());
    const admin = await Administrator.first((await cluster.leader()).http);
    builds.login = admin.account;
    return new Site(cluster, builds, admin);
  }

  async reader(name: string): Promise<Account> {
    const account = await this.admin.addUser(name);
    await this.admin.grant(name, ["read"], "#");
    return account;
  }

  async revoke({ name }: Account): Promise<void> {
    const path = `/access/grants?to=${name}&rights=read&filter=%23`;
    expect((await askOnce((await this.cluster.leader()).http, "DELETE", path)).status).toBe(204);
  }

  async connect(
    name: string,
    login: Account,
    events: KeptSessionOptions["events"],
    level: 4 | 5 = 5,
  ): Promise<KeptSession> {
    const report = (kind: string, detail: string) => void this.violations.push(`${kind}: ${detail}`);
    const session = new KeptSession({ name, level, login, events, report });
    onTestFinished(() => {
      session.hop(false);
      return session.leave();
    });
    await session.settle(await this.cluster.leader(), true);
    session.roam(() => (this.offline.has(session) ? undefined : this.cluster.anyNode(this.#random)));
    return session;
  }

  /** Breaks the connections of these clients, and keeps them away. */
  takeOffline(sessions: readonly KeptSession[]): void {
    for (const session of sessions) {
      this.offline.add(session);
      session.hop(false);
    }
  }

  async restart(node: ClusterNode, command: readonly string[], end: "stop" | "kill" = "stop"): Promise<void> {
    await node[end]();
    this.#builds.commands.set(node.id, command);
    await node.start();
  }

  async groups(): Promise<Record<string, ShareGroup>> {
    const { body } = await askOnce((await this.cluster.leader()).http, "GET", "/shares");
    return Object.fromEntries((JSON.parse(body) as SharePage).shares.map((it) => [it.name, it.groups[0]!]));
  }

  get isUpgraded(): boolean {
    return this.cluster.nodes.some(({ place }) =>
      readFileSync(place.logFile, "utf8").includes('"behaviour":12'),
    );
  }
}

/** Publishes numbered messages at QoS 2, so that each is stored once, to the topics below `prefix` in turn. */
class Feed {
  published = 0;
  acknowledged = 0;
  readonly prefix: string;
  #session!: KeptSession;

  constructor(prefix: string) {
    this.prefix = prefix;
  }

  static async open(site: Site, prefix: string): Promise<Feed> {
    const feed = new Feed(prefix);
    const onDone = (_: unknown, reason: number) => {
      if (reason === 0) feed.acknowledged += 1;
      else site.violations.push(`a publish was refused with ${reason}`);
    };
    feed.#session = await site.connect(`feed-${prefix}`, site.admin.account, { onDone }, 4);
    return feed;
  }

  async publish(count: number): Promise<void> {
    for (const end = this.published + count; this.published < end;) {
      await waitUntil(() => this.#session.client !== undefined, PATIENTLY.timeout);
      for (
        const last = Math.min(end, this.published + PUBLISH_WINDOW);
        this.published < last;
        this.published++
      )
        this.#session.client!.publish(`${this.prefix}/${this.published % TOPICS}`, String(this.published), 2);
      expect(await waitUntil(() => this.acknowledged === this.published, PATIENTLY.timeout, 2)).toBe(true);
    }
  }
}

/** The workers of one shared subscription, and what they have received. */
class Crew {
  readonly workers: KeptSession[] = [];
  readonly received = new Set<number>();
  /** The number of messages after which a worker stops reading, which leaves later ones unacknowledged. */
  stallsAfter = Number.POSITIVE_INFINITY;
  readonly name: string;
  readonly feed: Feed;
  readonly #site: Site;
  readonly #qos: 1 | 2;
  readonly #isOrdered: boolean;
  readonly #newest = new Map<number, number>();

  constructor(site: Site, name: string, feed: Feed, qos: 1 | 2, isOrdered: boolean) {
    this.#site = site;
    this.name = name;
    this.feed = feed;
    this.#qos = qos;
    this.#isOrdered = isOrdered;
  }

  /** Starts an ordered and an unordered crew with a worker for each account. */
  static async pair(site: Site, feed: Feed, qos: 1 | 2, accounts: readonly Account[]): Promise<Crew[]> {
    const crews = [false, true].map(
      (it) => new Crew(site, `${it ? "keyed" : "turns"}-${qos}`, feed, qos, it),
    );
    const { http } = await site.cluster.leader();
    await post(http, `/shares?name=keyed-${qos}`, { order: "topic" }, site.admin.account, "PUT");
    for (const crew of crews) for (const account of accounts) await crew.add(account);
    return crews;
  }

  async add(account: Account): Promise<KeptSession> {
    const at = this.workers.length;
    const onMessage = (payload: string) => {
      this.#note(Number(payload));
      if (this.received.size >= this.stallsAfter) this.workers[at]?.client?.stall(true);
    };
    const worker = await this.#site.connect(
      `${this.name}-${at}`,
      account,
      { onMessage },
      at % 2 === 0 ? 4 : 5,
    );
    this.workers.push(worker);
    expect(await worker.client!.subscribe([`$share/${this.name}/${this.feed.prefix}/#`], this.#qos)).toEqual([
      this.#qos,
    ]);
    return worker;
  }

  #note(number: number): void {
    const { violations } = this.#site;
    if (this.received.has(number)) {
      if (this.#qos === 2) violations.push(`${this.name} got ${number} twice`);
      return;
    }
    const newest = this.#newest.get(number % TOPICS) ?? -1;
    if (this.#isOrdered && number < newest) violations.push(`${this.name} got ${number} after ${newest}`);
    this.#newest.set(number % TOPICS, number);
    this.received.add(number);
  }
}

async function expectAllDelivered(site: Site, crews: readonly Crew[]): Promise<void> {
  const missing = () =>
    Object.fromEntries(crews.map((it) => [it.name, it.feed.published - it.received.size]));
  await expect.poll(missing, PATIENTLY).toEqual(Object.fromEntries(crews.map(({ name }) => [name, 0])));
  const done = { backlog: 0, inFlight: 0, drops: { total: 0 } };
  await expect
    .poll(() => site.groups(), PATIENTLY)
    .toMatchObject(Object.fromEntries(crews.map(({ name }) => [name, done])));
  expect(site.violations.slice(0, 10)).toEqual([]);
}

it.each(["stop", "kill"] as const)(
  "the queues that 1.3.0 stored are delivered whole after a %s",
  async (end) => {
    const site = await Site.start(1);
    const [worker, suspended] = [await site.reader("worker"), await site.reader("suspended")];
    const [readings, orders, alerts] = [
      await Feed.open(site, "readings"),
      await Feed.open(site, "orders"),
      await Feed.open(site, "alerts"),
    ];
    const crews = [
      ...(await Crew.pair(site, readings, 1, [worker, worker])),
      ...(await Crew.pair(site, orders, 2, [worker, worker])),
    ];

    // 1.3.0 suspends the subscription of a worker that may no longer read. One is in a group with others, and one alone.
    const alone = new Crew(site, "alone", alerts, 1, false);
    const returning = [await crews[1]!.add(suspended), await alone.add(suspended)];
    site.takeOffline(returning);
    await site.revoke(suspended);

    for (const crew of crews) crew.stallsAfter = 100;
    await readings.publish(100_000);
    await orders.publish(5_000);
    const before = await site.groups();
    expect(before["keyed-1"]?.offline).toBe(0);
    for (const { name, feed } of crews) {
      expect(before[name]?.inFlight).toBeGreaterThan(0);
      expect(before[name]?.backlog).toBeGreaterThan(feed.published - 3_000);
    }

    // The stalled workers stay connected until their node ends.
    const workers = crews.flatMap((crew) => crew.workers);
    for (const session of workers) site.offline.add(session);
    await site.restart(site.cluster.nodes[0]!, CURRENT, end);
    site.takeOffline(workers);
    await expect.poll(() => site.isUpgraded, PATIENTLY).toBe(true);
    await Promise.all([readings.publish(15_000), orders.publish(1_000)]);

    await site.admin.grant(suspended.name, ["read"], "#");
    for (const crew of crews) crew.stallsAfter = Number.POSITIVE_INFINITY;
    site.offline.clear();
    await expect
      .poll(() => site.groups(), PATIENTLY)
      .toMatchObject({ "keyed-1": { connected: 3 }, alone: { connected: 1 } });
    await Promise.all([readings.publish(5_000), orders.publish(1_000), alerts.publish(100)]);
    await expectAllDelivered(site, [...crews, alone]);
  },
);

/**
 * Returns the records of the groups, their members and their queues in a stopped node's state store. A group's main
 * record is encoded again, because 1.3.0 writes the same content in an older format while its counts are zero.
 */
async function groupRecordsOf({ place }: ClusterNode): Promise<string[]> {
  const store = new LmdbStateStore({ dir: join(place.dataDir, "groups", "0") });
  await store.open();
  const records = Array.from(store.load(), ({ key, value }) => ({ key, value: Buffer.from(value) }));
  await store.close();
  const out = new RecordBatch();
  for (const group of Machine.load(records).shares.byNumber.values()) writeGroup(out, group as SharedGroup);
  const mains = new Map(
    out.take().flatMap(({ key, value }) => (/^g\/[^/]+$/.test(key) ? [[key, value]] : [])),
  );
  return records
    .filter(({ key }) => /^[gmq]\//.test(key))
    .map(({ key, value }) => `${key} ${Buffer.from(mains.get(key) ?? value).toString("hex")}`);
}

it("old and new members keep equal groups through a rolling upgrade, a rollback and the switch to version 12", async () => {
  const site = await Site.start(3);
  const { cluster } = site;
  const [first, second, third] = cluster.nodes as [ClusterNode, ClusterNode, ClusterNode];
  const [worker, visitor] = [await site.reader("worker"), await site.reader("visitor")];
  const feed = await Feed.open(site, "readings");
  const accounts = [worker, worker, worker];
  const crews = [
    ...(await Crew.pair(site, feed, 1, accounts)),
    ...(await Crew.pair(site, feed, 2, accounts)),
  ];
  const workers = crews.flatMap((crew) => crew.workers);
  // Nothing checks what this group receives. Its workers come and go, which only has to give equal states.
  const visited = new Crew(site, "visited", feed, 1, false);
  const visitors = [await visited.add(worker), await visited.add(visitor)];

  /** Publishes while one worker after another loses its connection, until `step` has finished. */
  let turn = 0;
  const underTraffic = async (step: () => Promise<unknown>): Promise<void> => {
    let isDone = false;
    const traffic = (async () => {
      for (let rounds = 0; !isDone || rounds < workers.length; rounds++) {
        await Promise.all([feed.publish(50), delay(100)]);
        workers[turn++ % workers.length]!.hop(turn % 5 === 0);
      }
    })();
    await step().finally(() => {
      isDone = true;
    });
    await traffic;
  };
  const visit = async (): Promise<void> => {
    await site.revoke(visitor);
    for (const qos of [0, 1, 2] as const) {
      const client = await openClient((await cluster.leader()).mqtt, {
        clientId: `visitor-${qos}`,
        login: worker,
        ackDelayMs: () => 200,
      });
      await client.subscribe(["$share/visited/readings/#", "$share/brief/readings/#"], qos);
      const published = feed.published;
      await expect.poll(() => feed.published, PATIENTLY).toBeGreaterThan(published + 100);
      if (qos === 1) client.unsubscribe(["$share/visited/readings/#"]);
      client.disconnect();
    }
    await post(
      (await cluster.leader()).http,
      "/access/grants",
      { to: visitor.name, rights: ["read"], filter: "#" },
      site.admin.account,
    );
  };
  /** Lets the queues fill, stops the cluster, and compares what its members have stored. */
  const expectEqualGroups = async (): Promise<void> => {
    site.takeOffline([...workers, ...visitors]);
    await feed.publish(1_000);
    const connected = async () => {
      // A worker that was in the middle of connecting has missed the first break.
      site.takeOffline([...workers, ...visitors]);
      return Object.values(await site.groups()).filter((group) => group?.connected > 0);
    };
    await expect.poll(connected, PATIENTLY).toEqual([]);
    expect(await cluster.waitUntilEqual(PATIENTLY.timeout)).toBeNull();
    await Promise.all(cluster.nodes.map((node) => node.stop()));
    const [records, ...others] = await Promise.all(cluster.nodes.map(groupRecordsOf));
    expect(records!.length).toBeGreaterThan(workers.length + crews.length);
    expect(others).toEqual([records, records]);
    await Promise.all(cluster.nodes.map((node) => node.start()));
    site.offline.clear();
  };

  for (const node of [first, second, third]) {
    await underTraffic(async () => {
      await site.restart(node, AT_OLD_VERSION, node === second ? "kill" : "stop");
      await visit();
    });
    if (node !== third) await expectEqualGroups();
  }
  // After a kill, 1.3.0 has to replay the log that this build wrote.
  await underTraffic(async () => {
    await site.restart(first, old, "kill");
    await visit();
  });
  await expectEqualGroups();
  await underTraffic(async () => {
    for (const node of [second, third]) await site.restart(node, old);
  });
  await expectAllDelivered(site, crews);
  expect(site.isUpgraded).toBe(false);

  // Two groups have a queue at the switch, and the workers of the other two are running.
  site.takeOffline([crews[1]!, crews[2]!].flatMap((crew) => crew.workers));
  await feed.publish(12_000);
  await underTraffic(async () => {
    for (const node of cluster.nodes) await site.restart(node, CURRENT);
    await expect.poll(() => site.isUpgraded, PATIENTLY).toBe(true);
    site.offline.clear();
    await visit();
  });
  await expectEqualGroups();
  await expectAllDelivered(site, crews);
});
