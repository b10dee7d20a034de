/**
 * Checks the wills of many clients whose node, edge or worker process dies. The clients have no keep-alive. Each will
 * must be published once and soon, unless its client sent DISCONNECT before the fault. The presence of each event
 * stream at the dead process must go offline exactly once.
 */

import { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { askOnce } from "../../lib/http-client.ts";
import { eventsOf, openTab } from "../../lib/presence.ts";
import { delay, inParallel, waitUntil } from "../../lib/support.ts";
import type { Testbed } from "../../lib/testbed.ts";
import { Campaign, pick, untilEqual, type Violation } from "../harness/campaign.ts";
import { type Level, openClient, type StrictClient } from "../harness/strict-client.ts";
import { type Death, type Mortal, NODES } from "./deaths.ts";

export interface WillConditions {
  readonly testbed: Testbed;
  readonly rounds: number;
  readonly random: () => number;
  readonly log: (line: string) => void;
  /** The number of clients that are connected to the node when it dies. */
  readonly clients: number;
}

export interface WillsReport {
  readonly rounds: number;
  /** For each round, the time from the node's death to the first will. The next field has the time to the last will. */
  readonly firstMs: readonly number[];
  readonly lastMs: readonly number[];
  readonly wills: number;
  readonly violations: readonly Violation[];
}

/** How long to wait for possible duplicates. */
const QUIET_MS = 2_000;
const TIMEOUT_MS = 30_000;
const WIDTH = 50;
/** One in this many clients sends DISCONNECT before the fault. */
const POLITE_EACH = 20;
const TABS = 5;
const GRACE_SECONDS = 1;

/** Subscribes to all wills at one node, and records when each first came, and any duplicates. */
class Watcher {
  readonly heardAtMs = new Map<string, number>();
  readonly again: string[] = [];
  isConnected = true;

  async begin(node: ClusterNode, name: string, filter: string): Promise<void> {
    const onClose = (): void => {
      this.isConnected = false;
    };
    const onMessage = (payload: string): void => {
      if (this.heardAtMs.has(payload)) this.again.push(payload);
      else this.heardAtMs.set(payload, performance.now());
    };
    const client = await openClient(node.mqtt, { clientId: name }, { onClose, onMessage });
    await client.subscribe([filter], 1);
  }
}

/** Waits until a node knows that a client is gone. */
async function closed(node: ClusterNode, clientId: string): Promise<void> {
  const isClosed = async (): Promise<boolean> => {
    const { status, body } = await askOnce(node.http, "GET", `/sessions/${clientId}`);
    return status === 404 || JSON.parse(body).connected === false;
  };
  if (await waitUntil(isClosed, TIMEOUT_MS)) return;
  throw new Error(`${clientId} said goodbye, and is still connected`);
}

class WillsCourse extends Campaign {
  readonly firstMs: number[] = [];
  readonly lastMs: number[] = [];
  wills = 0;
  readonly #cluster: Cluster;
  readonly #conditions: WillConditions;
  readonly #mortal: Mortal;

  constructor(cluster: Cluster, conditions: WillConditions, mortal: Mortal) {
    super(conditions.log);
    this.#cluster = cluster;
    this.#conditions = conditions;
    this.#mortal = mortal;
  }

  async #connectAll(node: ClusterNode, round: number, count: number): Promise<StrictClient[]> {
    const clients: StrictClient[] = [];
    await inParallel(count, WIDTH, async (at) => {
      const level: Level = at % 2 === 0 ? 4 : 5;
      const will = { topic: `wills/${round}/${at % 7}`, payload: `will-${round}-${at}`, qos: 1 as const };
      // Every third client has a persistent session. Its will has to be published too.
      const options = { clientId: `mortal-${round}-${at}`, level, kept: at % 3 === 0, will };
      clients[at] = await openClient(node.mqtt, options);
    });
    return clients;
  }

  async round(number: number): Promise<string> {
    const { clients: count, random } = this.#conditions;
    await this.#mortal.prepare?.(this.#cluster);
    const { servers } = this.#cluster;
    const victim = pick(servers, random);
    const watchers: Watcher[] = [];
    for (const node of servers.filter((one) => one !== victim)) {
      const watcher = new Watcher();
      await watcher.begin(node, `watcher-${number}-${node.id}`, `wills/${number}/#`);
      watchers.push(watcher);
    }
    const clients = await this.#connectAll(victim, number, count);
    const polite = clients.filter((_, at) => at % POLITE_EACH === 0);
    for (const client of polite) client.disconnect();
    await waitUntil(() => polite.every((client) => !client.isOpen), TIMEOUT_MS);
    // DISCONNECT has no acknowledgement, so ask another node whether the cluster has recorded it.
    const survivor = servers.find((one) => one !== victim) ?? victim;
    for (let at = 0; at < count; at += POLITE_EACH) await closed(survivor, `mortal-${number}-${at}`);
    const due = count - polite.length;
    const topics = Array.from({ length: TABS }, (_, at) => `online/${number}/${at}`);
    const tabs = await Promise.all(topics.map((topic) => openTab(victim.http, topic, GRACE_SECONDS)));
    await this.#presences(survivor, topics, "arrives");
    const death = await this.#mortal.die(this.#cluster, victim, number);
    await waitUntil(() => watchers.every(({ heardAtMs }) => heardAtMs.size >= due), TIMEOUT_MS, 5);
    await this.#presences(survivor, topics, "arrives, ends");
    await death.undo();
    await this.#cluster.leader();
    // A client whose will was published must have lost its connection.
    const open = (): number => clients.filter(({ isOpen }) => isOpen).length;
    if (!(await waitUntil(() => open() === 0, TIMEOUT_MS)))
      this.report("stuck", `${open()} clients outlived their wills`);
    await delay(QUIET_MS);
    for (const watcher of watchers) this.#judge(watcher, due, death, number);
    await this.#presences(survivor, topics, death.keepsStreams ? "arrives, ends, arrives" : "arrives, ends");
    for (const tab of tabs) tab.close();
    this.wills += due;
    const [first, last] = [this.firstMs.at(-1) ?? Number.NaN, this.lastMs.at(-1) ?? Number.NaN];
    return `${death.told}, ${due} wills, the first after ${first.toFixed(0)} ms, the last after ${last.toFixed(0)} ms`;
  }

  /** Waits until each topic has exactly these events. */
  async #presences({ http }: ClusterNode, topics: readonly string[], expected: string): Promise<void> {
    for (const topic of topics) await untilEqual(topic, () => eventsOf(http, topic), expected, TIMEOUT_MS);
  }

  #judge(
    { heardAtMs, again, isConnected }: Watcher,
    due: number,
    { atMs, withinMs }: Death,
    round: number,
  ): void {
    if (!isConnected) this.report("disconnected", "a subscriber to the wills lost its connection");
    const times = [...heardAtMs.values()].map((ms) => ms - atMs);
    const last = Math.max(...times);
    this.firstMs.push(Math.min(...times));
    this.lastMs.push(last);
    const mine = [...heardAtMs.keys()].filter((payload) => payload.startsWith(`will-${round}-`));
    if (mine.length < due) this.report("missing", `${due - mine.length} of ${due} wills did not come`);
    const polite = mine.filter((payload) => Number(payload.split("-")[2]) % POLITE_EACH === 0);
    if (polite.length > 0) this.report("phantom", `${polite.join(", ")}: said goodbye, and left a will`);
    if (again.length > 0) this.report("doubled", `${again.slice(0, 5).join(", ")} came twice`);
    if (last > withinMs) this.report("late", `the last will came after ${last.toFixed(0)} ms`);
  }
}

export async function runWills(conditions: WillConditions, mortal = NODES): Promise<WillsReport> {
  const cluster = await Cluster.start({ ...mortal.cluster, testbed: conditions.testbed });
  const course = new WillsCourse(cluster, conditions, mortal);
  await course.run(conditions.rounds, (number) => course.round(number));
  await cluster.close();
  const { firstMs, lastMs, wills, violations, rounds } = course;
  return { rounds, firstMs, lastMs, wills, violations };
}
