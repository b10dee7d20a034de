/**
 * `npm run campaign presence -- [--grace 3] [--only tabs,mqtt,kill-follower,kill-leader,freeze]`: event streams and MQTT 5 clients hold
 * presences at three nodes, which are killed and frozen. Each topic must have exactly the expected events on every node, and no
 * presence may end before its grace is over by this program's own clock.
 */
import mqtt, { type MqttClient } from "mqtt";
import { Cluster } from "../../lib/cluster.js";
import type { ClusterNode } from "../../lib/cluster-node.js";
import { JSON_BODY } from "../../lib/consumer-api.js";
import { askOnce } from "../../lib/http-client.js";
import { Options } from "../../lib/options.js";
import { eventsOf, openTab, payloadsOf } from "../../lib/presence.js";
import { delay, runMain, setDeadline, temporaryDirectory, waitUntil } from "../../lib/support.js";
import { LoopbackTerrain } from "../../lib/terrain.js";

const PRESENT = "arrives";
const ENDED = "arrives, ends";
const PATIENCE_MS = 30_000;
const POLL_MS = 50;
/** A grace counts in the log's time, which a follower learns a commit late. */
const CLOCK_SLACK_MS = 250;
/** After a grace, this much longer is watched for an end that must not come. */
const WATCH_MS = 1_500;
/** A frozen node is taken for dead, thawed and back within this. */
const FREEZE_SECONDS = 10;

class Trial {
  readonly cluster: Cluster;
  readonly grace: number;
  /** The events that each topic has to have in the end. */
  readonly #expected = new Map<string, string>();
  isPassed = true;

  constructor(cluster: Cluster, grace: number) {
    this.cluster = cluster;
    this.grace = grace;
  }

  say(isRight: boolean, line: string): void {
    console.log(`  ${isRight ? "ok  " : "FAIL"} ${line}`);
    this.isPassed &&= isRight;
  }

  /** Waits until the topic has these events; throws if it does not. */
  async reaches({ http }: ClusterNode, topic: string, expected: string): Promise<void> {
    let events = "";
    const isReached = async (): Promise<boolean> => {
      // A read fails during an election.
      events = await eventsOf(http, topic).catch(() => events);
      return events === expected;
    };
    if (!(await waitUntil(isReached, PATIENCE_MS + 1_000 * this.grace, POLL_MS)))
      throw new Error(`FAIL: ${topic} has [${events}], not [${expected}]`);
    this.#expected.set(topic, expected);
  }

  /** `sinceMs` is when its last holder went. */
  async ends(node: ClusterNode, topic: string, sinceMs: number, what: string): Promise<void> {
    await this.reaches(node, topic, ENDED);
    const ms = performance.now() - sinceMs;
    this.say(ms >= 1_000 * this.grace - CLOCK_SLACK_MS, `${what}: ends after ${Math.round(ms)} ms`);
  }

  async stays({ http }: ClusterNode, topic: string, what: string): Promise<void> {
    const events = await eventsOf(http, topic);
    this.say(events === PRESENT, `${what}: [${events}]`);
  }

  /** Closes the last holder of a presence. */
  async closes(node: ClusterNode, topic: string, close: () => unknown, what: string): Promise<void> {
    const sinceMs = performance.now();
    await close();
    await this.ends(node, topic, sinceMs, what);
  }

  async announced({ http }: ClusterNode, clientId: string, expected: string): Promise<void> {
    const said = (await payloadsOf(http, `$clients/${clientId}`))
      .map((payload) => JSON.parse(payload) as { connected: boolean; node: string; reason: string | null })
      .map(({ connected, node, reason }) => (connected ? `connected at ${node}` : `gone: ${reason}`))
      .join(", ");
    this.say(said === expected, `$clients/${clientId}: [${said}]`);
  }

  connect(node: ClusterNode, clientId: string, topic: string): Promise<MqttClient> {
    const userProperties = { "jangada-presence": topic, "jangada-grace": String(this.grace) };
    const options = {
      clientId,
      protocolVersion: 5,
      reconnectPeriod: 0,
      properties: { userProperties },
    } as const;
    // The connection breaks with its node.
    return mqtt
      .connectAsync({ ...node.mqtt, ...options })
      .then((client) => client.on("error", () => undefined));
  }

  other(node: ClusterNode): ClusterNode {
    return this.cluster.nodes.find((one) => one !== node) ?? node;
  }

  /** No event has come since, and all nodes agree. */
  async compareAll(): Promise<void> {
    const unequal = await this.cluster.waitUntilEqual(PATIENCE_MS);
    if (unequal !== null) this.say(false, unequal);
    for (const { id, http } of this.cluster.nodes) {
      const wrong: string[] = [];
      for (const [topic, expected] of this.#expected) {
        const events = await eventsOf(http, topic);
        if (events !== expected) wrong.push(`${topic} has [${events}]`);
      }
      const right = `${this.#expected.size} topics have their events and no more`;
      this.say(wrong.length === 0, `node ${id}: ${wrong.join("; ") || right}`);
    }
  }
}

async function tabs(trial: Trial): Promise<void> {
  const { cluster, grace } = trial;
  const topic = "online/tabs";
  const reader = cluster.node(3);
  const first = await openTab(cluster.node(1).http, topic, grace);
  const second = await openTab(cluster.node(2).http, topic, grace);
  await trial.reaches(reader, topic, PRESENT);
  first.close();
  await delay(1_000 * grace + WATCH_MS);
  await trial.stays(reader, topic, "one of two tabs at two nodes is closed");
  await trial.closes(reader, topic, () => second.close(), "the last tab is closed");
}

async function device(trial: Trial): Promise<void> {
  const { cluster, grace } = trial;
  const topic = "online/mqtt";
  const reader = cluster.node(3);
  const client = await trial.connect(cluster.node(1), "phone", topic);
  await trial.reaches(reader, topic, PRESENT);
  (await openTab(cluster.node(2).http, topic, grace)).close();
  await delay(1_000 * grace + WATCH_MS);
  await trial.stays(reader, topic, "a tab comes and goes beside an MQTT 5 client");
  await trial.closes(reader, topic, () => client.endAsync(), "the client disconnects");
  await trial.announced(reader, "phone", "connected at 1, gone: disconnected");
}

async function kill(trial: Trial, name: string, victim: ClusterNode): Promise<void> {
  const { grace } = trial;
  const other = trial.other(victim);
  const topics = [`online/${name}/gone`, `online/${name}/back`, `online/${name}/mqtt`] as const;
  const [gone, back, ofDevice] = topics;
  for (const topic of [gone, gone, back]) await openTab(victim.http, topic, grace);
  await trial.connect(victim, name, ofDevice);
  for (const topic of topics) await trial.reaches(other, topic, PRESENT);
  const killedMs = performance.now();
  await victim.kill();
  const returned = await openTab(other.http, back, grace);
  await Promise.all([
    trial.ends(other, gone, killedMs, `two tabs at the killed node ${victim.id}`),
    trial.ends(other, ofDevice, killedMs, "an MQTT 5 client there"),
  ]);
  await victim.start();
  await delay(WATCH_MS);
  await trial.stays(other, back, `a page that is back at node ${other.id} in time`);
  await trial.announced(other, name, `connected at ${victim.id}, gone: node_down`);
  await trial.closes(other, back, () => returned.close(), "that page is closed");
}

async function freeze(trial: Trial): Promise<void> {
  const { cluster, grace } = trial;
  const victim = await cluster.follower();
  const other = trial.other(victim);
  const [short, long] = ["online/freeze/short", "online/freeze/long"];
  const longGrace = grace + FREEZE_SECONDS;
  await openTab(victim.http, short, grace);
  await openTab(victim.http, long, longGrace);
  for (const topic of [short, long]) await trial.reaches(other, topic, PRESENT);
  const frozenMs = performance.now();
  victim.pause();
  await trial.ends(other, short, frozenMs, `a tab at the frozen node ${victim.id}`);
  const longIsOver = delay(1_000 * FREEZE_SECONDS + WATCH_MS);
  const thawedMs = performance.now();
  victim.resume();
  await trial.reaches(other, short, `${ENDED}, ${PRESENT}`);
  trial.say(
    true,
    `the same stream arrives again ${Math.round(performance.now() - thawedMs)} ms after the thaw`,
  );
  await longIsOver;
  await trial.stays(other, long, `a tab there with a grace of ${longGrace} s, when that is over`);
}

const SCENARIOS = {
  tabs,
  mqtt: device,
  "kill-follower": async (trial: Trial) => kill(trial, "follower", await trial.cluster.follower()),
  "kill-leader": async (trial: Trial) => kill(trial, "leader", await trial.cluster.leader()),
  freeze,
};
const NAMES = Object.keys(SCENARIOS) as (keyof typeof SCENARIOS)[];

/** A new cluster refuses this until it has adopted the behaviour. */
async function announceClients({ http }: ClusterNode): Promise<void> {
  const isOn = async (): Promise<boolean> =>
    (await askOnce(http, "PUT", "/presence/clients", '{"enabled":true}', JSON_BODY)).status === 200;
  if (!(await waitUntil(isOn, PATIENCE_MS, POLL_MS))) throw new Error("$clients/ cannot be turned on");
}

async function main(): Promise<number> {
  const given = new Options(["grace", "only"]);
  const grace = given.number("grace", 3, 2);
  const chosen = given.words("only", NAMES);
  setDeadline(600_000 + 20_000 * grace, "presence");
  const terrain = new LoopbackTerrain(temporaryDirectory("presence"));
  const cluster = await Cluster.start({ size: 3, terrain });
  const trial = new Trial(cluster, grace);
  try {
    await announceClients(await cluster.leader());
    for (const name of chosen) {
      console.log(`${name}, with a grace of ${grace} s`);
      await SCENARIOS[name](trial);
    }
    console.log("in the end");
    await trial.compareAll();
  } finally {
    await cluster.close();
  }
  console.log(trial.isPassed ? "PASS" : "FAIL");
  return trial.isPassed ? 0 : 1;
}

runMain(main);
