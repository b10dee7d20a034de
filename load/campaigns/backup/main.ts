/** `npm run campaign backup` backs up three nodes under load, and restores them as one node and as five. It also recovers from two lost disks. */

import { strict as assert } from "node:assert";
import { open, rm } from "node:fs/promises";
import { join } from "node:path";
import { EventSource } from "eventsource";
import { connect, type MqttClient } from "mqtt";
import { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { runCommand } from "../../lib/commands.ts";
import { askOnce, topicPath } from "../../lib/http-client.ts";
import { noise } from "../../lib/noise.ts";
import { Options } from "../../lib/options.ts";
import { builtFile } from "../../lib/paths.ts";
import { runMain, seededRandom, setDeadline } from "../../lib/support.ts";
import { LoopbackTestbed, type Place } from "../../lib/testbed.ts";
import { Campaign, runCases, until, waitForMore } from "../harness/campaign.ts";
import type { Stored, StoredTopics } from "../harness/checker.ts";
import { History, keyInPayload } from "../harness/history.ts";
import { checkStores, readStore } from "../harness/inspect.ts";
import { httpPublisher, publishOne } from "../harness/publishers.ts";
import { beginAlarms } from "./alarms.ts";
import { PREFIX, Transactions } from "./transactions.ts";

const TOPIC = "orders";
const PATIENCE_MS = 60_000;
const MESSAGES = 500;
const FLIPS = 3;

/** Gives a new cluster the addresses of the old cluster, so that the clients find it. */
class SamePlaces extends LoopbackTestbed {
  readonly #places = new Map<number, Place>();

  override async place(id: number): Promise<Place> {
    const place = this.#places.get(id) ?? (await super.place(id));
    this.#places.set(id, place);
    return place;
  }
}

function urlOf({ http }: ClusterNode): string {
  return `http://${http.host}:${http.port}`;
}

/**
 * Two readers that use unmodified client libraries: an EventSource, and a persistent MQTT.js session that subscribes
 * only once. Both have seen messages that the restored cluster lacks.
 */
class Readers {
  readonly #source: EventSource;
  readonly #client: MqttClient;
  readonly #events: string[] = [];
  readonly #keys = new Set<string>();
  #gaps = 0;

  constructor(node: ClusterNode) {
    this.#source = new EventSource(`${urlOf(node)}${topicPath(TOPIC)}/stream?from=earliest`);
    this.#source.onmessage = ({ lastEventId, data }) =>
      this.#events.push(`${lastEventId} ${keyInPayload(data)}`);
    this.#source.addEventListener("gap", () => this.#gaps++);
    this.#client = connect({ ...node.mqtt, clientId: "kept", clean: false, resubscribe: false });
    this.#client
      .on("error", () => undefined)
      .on("message", (_, payload) => this.#keys.add(keyInPayload(String(payload))));
  }

  async subscribe(): Promise<void> {
    await this.#client.subscribeAsync(TOPIC, { qos: 1 });
  }

  /**
   * Checks that both readers have the new cluster's whole history. The event stream must have each message once and in
   * order. It must report a gap exactly if it saw messages that the restore lost.
   */
  async check(stored: readonly Stored[]): Promise<string> {
    const history = stored.map(({ id, key }) => `${id} ${key}`);
    await until("the EventSource has caught up", () => this.#events.at(-1) === history.at(-1));
    await until("the kept session has caught up", () => stored.every(({ key }) => this.#keys.has(key)));
    const kept = new Set(history);
    assert.deepEqual(
      this.#events.filter((event) => kept.has(event)),
      history,
    );
    assert.equal(
      new Set(this.#events.map((event) => event.split(" ")[0])).size,
      this.#events.length,
      "an id came twice",
    );
    const ahead = this.#events.length - history.length;
    assert.equal(this.#gaps, Math.sign(ahead), "gap events");
    return `the kept session and the EventSource went on (${ahead} messages ahead, gap events: ${this.#gaps})`;
  }

  close(): void {
    this.#source.close();
    this.#client.end(true);
  }
}

interface Scene {
  readonly directory: string;
  readonly history: History;
  /** Stops the publishers, and resolves when they have ended. */
  readonly stopLoad: () => Promise<unknown>;
  readonly readers: Readers;
  readonly transactions: Transactions;
  cluster: Cluster;
}

async function jangada(...args: string[]): Promise<string> {
  return (await runCommand(process.execPath, builtFile("jangada.js"), ...args)).trim();
}

function secondsSince(ms: number): string {
  return `${((performance.now() - ms) / 1000).toFixed(1)} s`;
}

function moreMessages({ history }: Scene): Promise<void> {
  return waitForMore(MESSAGES, [["acknowledged", () => history.acknowledgedCount]], PATIENCE_MS);
}

/** Lists a node's sessions, and the topics that stay unchanged during the campaign. */
async function inventoryAt({ http }: ClusterNode): Promise<string[]> {
  const list = async (what: string): Promise<Record<string, unknown>[]> =>
    JSON.parse((await askOnce(http, "GET", `/${what}`)).body)[what];
  const topics = (await list("topics")).filter(
    ({ name }) => name !== TOPIC && !String(name).includes(PREFIX),
  );
  return [
    ...topics.map(({ name, messages, bytes }) => `${name} ${messages} ${bytes}`),
    ...(await list("sessions")).map(({ clientId }) => `session ${clientId}`),
  ];
}

/** Checks that every node has the same sessions, topics and history, and that acknowledged messages kept their ids and offsets. */
async function check(
  { cluster, history, readers, transactions }: Scene,
  inventory: readonly string[],
): Promise<void> {
  for (const node of cluster.nodes) await publishOne(node.http, history, "new", TOPIC);
  assert.equal(await cluster.waitUntilEqual(PATIENCE_MS), null);
  assert(inventory.includes("session kept"));
  const stores = new Map<number, StoredTopics>();
  for (const node of cluster.nodes) {
    stores.set(node.id, await readStore(node.http, [TOPIC]));
    assert.deepEqual(await inventoryAt(node), inventory);
  }
  assert.deepEqual(checkStores(history, stores), []);
  console.log(
    `  nodes: ${cluster.nodes.length}, each with the same topics, sessions and ${history.acknowledgedCount} acknowledged ids`,
  );
  console.log(`  ${await readers.check(stores.get(1)?.get(TOPIC) ?? [])}`);
  console.log(`  ${await transactions.check(cluster)}`);
}

async function flipBits(path: string): Promise<void> {
  const file = await open(path, "r+");
  // A fixed seed still damages different fields in each run, because the contents of the backup differ.
  const random = seededRandom(1);
  for (let flip = 0; flip < FLIPS; flip++) {
    const at = Math.floor(random() * (await file.stat()).size);
    const { buffer } = await file.read(Buffer.alloc(1), 0, 1, at);
    await file.write(Buffer.of(buffer.readUInt8() ^ (1 << (at % 8))), 0, 1, at);
    await assert.rejects(jangada("backup", "verify", path), /backup_damaged/, `byte ${at}`);
    await file.write(buffer, 0, 1, at);
  }
  await file.close();
  console.log(`  verify told ${FLIPS} flipped bits`);
}

async function restore(scene: Scene, size: number, from: "leader" | "follower"): Promise<void> {
  const { cluster, history } = scene;
  const file = join(scene.directory, "backup");
  const source = await cluster[from]();
  const inventory = await inventoryAt(source);
  const checkAlarms = await beginAlarms(cluster);
  const term = (await source.status())?.term;
  const [promised, begunMs] = [history.acknowledgedCount, performance.now()];
  console.log(`  ${await jangada("backup", file, "--url", urlOf(source))}`);
  const meanwhile = `${secondsSince(begunMs)}, beside ${history.acknowledgedCount - promised} publishes`;
  await scene.transactions.goBeyondBackup(cluster);
  await moreMessages(scene);
  await scene.stopLoad();
  const failures = history.attempted - history.acknowledgedCount;
  assert.deepEqual({ term: (await source.status())?.term, failures }, { term, failures: 0 });
  console.log(`  from the ${from} in ${meanwhile}; no election, no failed publish`);
  await cluster.close();
  const downFromMs = Date.now();
  history.forgetAcknowledgedAfter(promised);
  await flipBits(file);
  for (const { place } of cluster.nodes) await rm(place.dataDir, { recursive: true });
  for (let id = 1; id <= size; id++)
    await jangada("restore", file, "--data-dir", (await cluster.testbed.place(id)).dataDir);
  const downToMs = Date.now();
  scene.cluster = await Cluster.start({ size, testbed: cluster.testbed });
  await check(scene, inventory);
  await checkAlarms(scene.cluster, downFromMs, downToMs);
}

async function recover(scene: Scene): Promise<void> {
  const { cluster, history } = scene;
  const survivor = cluster.node(1);
  const inventory = await inventoryAt(survivor);
  // Stop node 3, so that every commit needs the node that will survive. That node must then have every acknowledged message.
  await cluster.node(3).stop();
  await moreMessages(scene);
  await cluster.close();
  await scene.stopLoad();
  for (const id of [2, 3]) {
    await rm(cluster.node(id).place.dataDir, { recursive: true });
    cluster.forget(id);
  }
  const begunMs = performance.now();
  await jangada("recover", "--dry-run", "--data-dir", survivor.place.dataDir);
  console.log(
    (await jangada("recover", "--yes", "--data-dir", survivor.place.dataDir)).replace(/^/gm, "  > "),
  );
  await survivor.start();
  await publishOne(survivor.http, history, "recovered", TOPIC);
  console.log(`  first write ${secondsSince(begunMs)} after the first command`);
  await cluster.add();
  await cluster.add();
  await survivor.kill();
  await survivor.start();
  await check(scene, inventory);
}

const SCENARIOS = {
  one: (scene: Scene) => restore(scene, 1, "leader"),
  five: (scene: Scene) => restore(scene, 5, "follower"),
  recover,
};

async function play(
  directory: string,
  megabytes: number,
  scenario: (scene: Scene) => Promise<void>,
): Promise<void> {
  const cluster = await Cluster.start({ size: 3, testbed: new SamePlaces(directory) });
  const readers = new Readers(cluster.node(1));
  await readers.subscribe();
  for (let part = 0; part < megabytes * 4; part++) {
    const path = `${topicPath(`bulk/${part % 20}`)}/messages`;
    const { status, body } = await askOnce(cluster.node(1).http, "POST", path, noise(250_000));
    assert.equal(status, 201, body);
  }
  const transactions = await Transactions.begin(cluster);
  const history = new History();
  let goesOn = true;
  const plan = { history, topics: [TOPIC], goOn: () => goesOn };
  const load = [...cluster.nodes, ...cluster.nodes].map((node, at) =>
    httpPublisher(`http-${at}`, at).run(node, plan),
  );
  const stopLoad = (): Promise<unknown> => {
    goesOn = false;
    return Promise.all(load);
  };
  const scene: Scene = { directory, cluster, readers, transactions, history, stopLoad };
  try {
    await moreMessages(scene);
    await scenario(scene);
  } finally {
    readers.close();
    await scene.cluster.close();
  }
}

runMain(async () => {
  const options = new Options(["only", "megabytes"]);
  setDeadline(1_800_000, "the backup trial");
  return runCases(
    "backup",
    options.words("only", ["one", "five", "recover"] as const),
    async (name, directory) => {
      const campaign = new Campaign(console.log);
      await campaign.step(() => play(directory, options.number("megabytes", 200), SCENARIOS[name]));
      return campaign;
    },
  );
});
