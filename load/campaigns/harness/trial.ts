/** Runs publishers and event streams on all nodes of a cluster during a campaign. When the load is stopped, it checks every node. */

import { monitorEventLoopDelay } from "node:perf_hooks";
import type { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import type { Address } from "../../lib/server.ts";
import { delay } from "../../lib/support.ts";
import { Campaign, waitForMore } from "./campaign.ts";
import type { Stored, StoredTopics } from "./checker.ts";
import { Follower, type ResumingStream } from "./follower.ts";
import { History } from "./history.ts";
import { checkStores, checkStreams, readStore } from "./inspect.ts";
import { httpPublisher, mqttPublisher, type Publisher } from "./publishers.ts";
import { type Stall, StallMeter } from "./stall-meter.ts";

export const LOAD_TOPICS = ["faults/a", "faults/b", "faults/c/deep/er", "faults/praça"];
const FILTER = "faults/#";
const EXACT_TOPIC = "faults/praça";
const BATCH_SIZE = 5;
const MQTT_WINDOW = 5;
const RECONNECT_MS = 50;
const REFUSED_PAUSE_MS = 50;
/** A node responds to every publish within 10 s, so all publishers should have stopped well before this timeout. */
const STOP_TIMEOUT_MS = 30_000;
const EQUAL_TIMEOUT_MS = 60_000;

export interface TrialOptions {
  readonly cluster: Cluster;
  readonly log: (line: string) => void;
  /** The pause between a response and the same publisher's next publish. */
  readonly pauseMs: number;
}

interface Writer {
  readonly publisher: Publisher;
  readonly home: number;
}

interface Audience {
  readonly follower: Follower;
  readonly home: number;
}

export class Trial extends Campaign {
  readonly cluster: Cluster;
  readonly history: History;
  readonly #options: TrialOptions;
  readonly #meter = new StallMeter();
  /** The node that each publisher is connected to. */
  readonly #whereabouts = new Map<string, number>();
  #writers: Writer[] = [];
  #followers: Audience[] = [];
  /** The records read so far, by node id and topic. */
  readonly #stores = new Map<number, Map<string, Stored[]>>();
  readonly #extraTopics = new Map<string, number>();
  #load: Promise<void>[] = [];
  #publishing = false;
  readonly #ownDelay = monitorEventLoopDelay({ resolution: 10 });
  #ownDelayMs = 0;

  constructor(options: TrialOptions) {
    super(options.log);
    this.#options = options;
    this.cluster = options.cluster;
    this.history = new History(({ publisher }) => {
      const node = this.#whereabouts.get(publisher);
      if (node !== undefined) this.#meter.acknowledged(performance.now(), node);
    });
  }

  /** The running edges, or the running members if the cluster has no edges. */
  get #running(): readonly ClusterNode[] {
    return this.cluster.servers.filter(({ running }) => running);
  }

  /** The streams that are open at this node or edge. */
  streamsAt({ http }: ClusterNode): readonly ResumingStream[] {
    return this.#followers.map(({ follower }) => follower.stream).filter(({ address }) => address === http);
  }

  /** The number of connections that all streams have opened. */
  get streamsOpened(): number {
    return this.#followers.reduce((sum, { follower }) => sum + follower.stream.opened, 0);
  }

  /** Adds subscribers and publishers at a node that has none yet. */
  async attend(node: ClusterNode): Promise<void> {
    const shift = this.#running.indexOf(node);
    const addressAt = (failures: number): Address | undefined => {
      const running = this.#running;
      return running[(shift + failures) % running.length]?.http;
    };
    // A late subscriber replays from the start, so that all streams can be compared.
    const replays = this.history.attempted > 0;
    for (const filter of [FILTER, EXACT_TOPIC]) {
      const follower = new Follower(
        `subscriber of ${filter} at ${node.id}`,
        filter,
        addressAt,
        this.report,
        replays,
      );
      await follower.stream.open();
      this.#followers.push({ follower, home: node.id });
    }
    const publishers = [
      httpPublisher(`http-${node.id}a`, node.id),
      httpPublisher(`http-${node.id}b`, node.id + 1),
      httpPublisher(`batch-${node.id}`, node.id, BATCH_SIZE),
      mqttPublisher(`mqtt-${node.id}`, node.id, MQTT_WINDOW),
    ];
    const writers = publishers.map((publisher) => ({ publisher, home: node.id }));
    this.#writers.push(...writers);
    if (this.#publishing) this.#load.push(...writers.map((writer) => this.#roam(writer)));
  }

  /** Adds a scenario's own topic to the checks. It is read in pages of `pageLimit` records. */
  include(topic: string, pageLimit: number): void {
    this.#extraTopics.set(topic, pageLimit);
  }

  /** Starts all publishers. Each uses its own node, and moves to the next when its connection ends. */
  startLoad(): void {
    if (this.#publishing) throw new Error("the load is on already");
    this.#publishing = true;
    this.#load = this.#writers.map((writer) => this.#roam(writer));
  }

  async #roam({ publisher, home }: Writer): Promise<void> {
    const goOn = (): boolean => this.#publishing;
    const plan = {
      ...{ history: this.history, topics: LOAD_TOPICS, goOn },
      ...{ pauseMs: this.#options.pauseMs, refusedPauseMs: REFUSED_PAUSE_MS },
    };
    let node = this.cluster.servers.find(({ id }) => id === home) ?? this.#next(home);
    while (this.#publishing) {
      if (node !== undefined) {
        this.#whereabouts.set(publisher.name, node.id);
        await publisher.run(node, plan);
        this.#whereabouts.delete(publisher.name);
      }
      if (!this.#publishing) return;
      await delay(RECONNECT_MS);
      node = this.#next(node?.id ?? home);
    }
  }

  /** The running node with the next higher id, or else the first one. */
  #next(id: number): ClusterNode | undefined {
    const running = this.#running;
    return running.find((node) => node.id > id) ?? running[0];
  }

  /** Stops the load, and waits until every publish has a response or has lost its connection. */
  async stopLoad(): Promise<void> {
    this.#publishing = false;
    const load = Promise.all(this.#load);
    const timer = delay(STOP_TIMEOUT_MS).then(() => "late");
    if ((await Promise.race([load, timer])) === "late") {
      const names = [...this.#whereabouts].map(([name, node]) => `${name} at node ${node}`);
      this.report("stuck", `unanswered after ${STOP_TIMEOUT_MS} ms: ${names.join(", ")}`);
      await load;
    }
  }

  /** Starts measuring the longest time without an acknowledgement, in the cluster and at each of `nodes`. */
  beginStall(nodes: readonly ClusterNode[]): void {
    this.#meter.begin(
      performance.now(),
      nodes.map(({ id }) => id),
    );
    this.#ownDelay.reset();
    this.#ownDelay.enable();
  }

  endStall(): Stall {
    this.#ownDelay.disable();
    this.#ownDelayMs = Math.max(this.#ownDelayMs, this.#ownDelay.max / 1e6);
    return this.#meter.end(performance.now());
  }

  /** The longest event loop delay of this process while it measured. It limits the accuracy of the stall times. */
  get ownDelayMs(): number {
    return this.#ownDelayMs;
  }

  /** Waits for more acknowledgements, by default for enough to show that the cluster works. */
  async waitForAcknowledged(count = 200, timeoutMs = 60_000): Promise<void> {
    await waitForMore(count, [["acknowledged", () => this.history.acknowledgedCount]], timeoutMs);
  }

  /** Checks that every node, edge and subscriber has each message once, in one order. Needs all nodes running and no load. */
  async check(when: string): Promise<void> {
    const behind = await this.cluster.waitUntilEqual(EQUAL_TIMEOUT_MS);
    if (behind !== null) {
      this.report("stuck", `${when}: ${behind}`);
      return;
    }
    const stores = new Map<number, StoredTopics>();
    for (const { id, http } of [...this.cluster.nodes, ...this.cluster.edges]) {
      const store = this.#stores.getOrInsert(id, new Map());
      for (const [topic, pageLimit] of this.#extraTopics) await readStore(http, [topic], store, pageLimit);
      stores.set(id, await readStore(http, LOAD_TOPICS, store));
    }
    this.reportAll(when, checkStores(this.history, stores));
    const [first] = stores.values();
    const followed = new Map(LOAD_TOPICS.map((topic) => [topic, first?.get(topic) ?? []]));
    const followers = this.#followers.map(({ follower }) => follower);
    this.reportAll(when, await checkStreams(this.history, followers, followed));
    this.#dismiss();
  }

  /** Closes the publishers and subscribers of removed nodes. Call it after those clients have been checked. */
  #dismiss(): void {
    const belongs = ({ home }: { readonly home: number }): boolean =>
      this.cluster.servers.some(({ id }) => id === home);
    this.#writers = this.#writers.filter(belongs);
    for (const { follower } of this.#followers.filter((one) => !belongs(one))) follower.stream.stop();
    this.#followers = this.#followers.filter(belongs);
  }

  /** Makes the next check read every node from its first message. */
  forgetReadings(): void {
    this.#stores.clear();
  }

  /** Stops the clients and the nodes. */
  async close(): Promise<void> {
    this.#publishing = false;
    for (const { follower } of this.#followers) follower.stream.stop();
    await this.cluster.close();
    await Promise.all(this.#load);
  }
}
