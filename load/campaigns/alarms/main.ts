/**
 * `npm run campaign alarms -- [--devices 2000] [--only FAULTS] [--seed N]`: devices report to three nodes over MQTT, under one fault after
 * another (faults.ts). Exactly the planted silences and excesses (plants.ts) must be raised and cleared, once each and never early.
 */
import { askJson, withJson } from "../../lib/ask-cluster.js";
import { Cluster } from "../../lib/cluster.js";
import type { ClusterNode } from "../../lib/cluster-node.js";
import { askOnce, type HistoryRecord } from "../../lib/http-client.js";
import { Options } from "../../lib/options.js";
import { bodyOf } from "../../lib/retained-api.js";
import type { SseStream } from "../../lib/sse-stream.js";
import { percentile } from "../../lib/statistics.js";
import { delay, inParallel, runMain, seededRandom, setDeadline, waitUntil } from "../../lib/support.js";
import { formatMs, formatNumber } from "../../lib/table.js";
import { LoopbackTerrain } from "../../lib/terrain.js";
import { Campaign, inDirectory, pick } from "../harness/campaign.js";
import { ResumingStream } from "../harness/follower.js";
import { RelayTerrain } from "../soak/relay-terrain.js";
import { Device } from "./device.js";
import { FAULTS, type Scene } from "./faults.js";
import { type Change, type Holdings, Ledger } from "./ledger.js";
import { COLD, PATIENCE_MS, Plants, RULES, SILENT_MS } from "./plants.js";

type Fault = keyof typeof FAULTS;

const ALARMS = "topic=$alarms/%23";
const CALM_MS = 2 * SILENT_MS;
/** Of so many devices, one reports only on change. */
const ON_CHANGE = 5;

async function idsAt({ http }: ClusterNode, route: string, nextName: string): Promise<string[]> {
  const ids: string[] = [];
  for (let from = ""; ; ) {
    const page = bodyOf<{ messages: HistoryRecord[]; next: string | null }>(
      await askOnce(http, "GET", `${route}?${ALARMS}&limit=1000${from}`),
      200,
    );
    ids.push(...page.messages.map(({ id }) => id));
    if (page.next === null) return ids;
    from = `&${nextName}=${encodeURIComponent(page.next)}`;
  }
}

class Trial implements Scene {
  readonly directory: string;
  readonly cluster: Cluster;
  readonly devices: readonly Device[];
  readonly ledger = new Ledger();
  readonly campaign = new Campaign(console.log);
  readonly report = this.campaign.report;
  readonly #random: () => number;
  readonly #plants: Plants;
  #connection: SseStream | undefined;
  #isHeld = false;

  constructor(directory: string, cluster: Cluster, count: number, random: () => number) {
    this.directory = directory;
    this.cluster = cluster;
    this.devices = Array.from(
      { length: count },
      (_, number) => new Device(number, number % ON_CHANGE !== 0, cluster.nodes, random),
    );
    this.#random = random;
    this.#plants = new Plants(this.ledger, random);
  }

  async run(faults: readonly Fault[]): Promise<void> {
    const { cluster, devices, ledger } = this;
    // One rule is older than its topics, and the other finds them.
    await askJson(cluster, "/alarms/quiet", withJson("PUT", RULES.quiet));
    const subscriber = await this.#subscribe();
    await inParallel(devices.length, 100, async (at) => {
      await devices[at]?.change(COLD);
      void devices[at]?.run();
    });
    await askJson(cluster, "/alarms/warm", withJson("PUT", RULES.warm));
    this.#plants.begin(devices);
    await delay(CALM_MS);
    const { lateMs } = ledger;
    const late = (share: number): string => formatMs(percentile(lateMs, share));
    console.log(`calm: ${lateMs.length} raised, late by ${late(0.5)} in the median and ${late(1)} at most`);
    for (const fault of faults) await this.#strike(fault);
    await this.#plants.end();
    // A wait that a decoy has wrongly left behind would end in this time.
    await delay(SILENT_MS);
    await this.#judge();
    const reports = devices.reduce((sum, device) => sum + device.reports, 0);
    console.log(`devices: ${formatNumber(reports)} reports; subscriber: ${subscriber.opened} connections`);
  }

  async holdDuring(action: () => Promise<void>): Promise<void> {
    this.#isHeld = true;
    this.#connection?.close();
    await this.#plants.holdDuring(action);
    this.#isHeld = false;
  }

  async #subscribe(): Promise<ResumingStream> {
    const stream = new ResumingStream({
      path: `/stream?${ALARMS}&from=earliest`,
      addressAt: () => (this.#isHeld ? undefined : pick(this.cluster.nodes, this.#random).http),
      onOpen: (connection) => {
        this.#connection = connection;
        if (this.#isHeld) connection.close();
      },
      onEvent: ({ event = "message", id = "", data }) => {
        if (event !== "message") return this.report("gap", `event ${event}: ${data}`);
        const { topic, payload = "" } = JSON.parse(data) as HistoryRecord;
        const { state, value } = JSON.parse(payload) as Change;
        this.ledger.take(topic, { id, state, value, atMs: performance.now() });
      },
      onRefused: (detail) => this.report("gap", detail),
    });
    await stream.open();
    return stream;
  }

  /** Waits for the alarms that the fault has held back, so that the next one strikes while alarms become due. */
  async #strike(fault: Fault): Promise<void> {
    const { devices, ledger } = this;
    const [moves, came] = [devices.map((device) => device.moves), ledger.came.length];
    await FAULTS[fault](this);
    const healedMs = performance.now();
    if (!(await waitUntil(() => ledger.hasAllBefore(healedMs), PATIENCE_MS, 100)))
      throw new Error(`alarms are still missing ${PATIENCE_MS} ms after ${fault}`);
    const moved = devices.filter((device, at) => device.moves !== moves[at]).length;
    const seconds = ((performance.now() - healedMs) / 1000).toFixed(1);
    console.log(
      `${fault}: ${moved} devices moved, ${ledger.came.length - came} raised or cleared; all had come ${seconds} s after it healed`,
    );
  }

  async #judge(): Promise<void> {
    const { cluster, ledger } = this;
    const holdings = new Map<number, Holdings>();
    for (const node of cluster.nodes) {
      // This read comes first, because it waits until the node is up to date.
      const retained = await idsAt(node, "/retained", "cursor");
      const history = await idsAt(node, "/messages", "after");
      holdings.set(node.id, { history, retained });
      console.log(`node ${node.id}: ${history.length} messages, ${retained.length} retained`);
    }
    this.campaign.reportAll("at the end", ledger.judge(holdings));
    const raised = ledger.came.filter(({ state }) => state === "raised").length;
    const planted = Array.from(this.#plants.counts, ([kind, count]) => `${kind} ${count}`);
    console.log(`planted: ${planted.sort().join(", ")}`);
    console.log(
      `raised ${raised}, cleared ${ledger.came.length - raised}, left raised ${ledger.raised.length}`,
    );
    if (raised === 0) this.report("stuck", "no alarm was raised, so nothing was tried: raise --devices");
  }
}

runMain(async () => {
  const given = new Options(["devices", "only", "seed"]);
  const devices = given.number("devices", 2_000);
  const faults = given.words("only", Object.keys(FAULTS) as Fault[]);
  const seed = given.seed();
  setDeadline(1_800_000, "alarms");
  console.log(`alarms: ${formatNumber(devices)} devices, --seed ${seed}`);
  const { violations } = await inDirectory("alarms", async (directory) => {
    const terrain = new RelayTerrain(new LoopbackTerrain(directory));
    const trial = new Trial(
      directory,
      await Cluster.start({ size: 3, terrain }),
      devices,
      seededRandom(seed),
    );
    await trial.campaign.step(() => trial.run(faults));
    await trial.cluster.close();
    return trial.campaign;
  });
  console.log(`violations ${violations.length}`);
  return violations.length === 0 ? 0 : 1;
});
