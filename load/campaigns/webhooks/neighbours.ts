/**
 * A thousand topics share one webhook. One has a large backlog, fifty are always refused, the endpoint has an outage, and the leader
 * is killed. The other topics must flow throughout and in order, the backlog must advance, and only the fifty may have dead letters.
 */
import { askJson, publishBatch, recordsOf, withJson } from "../../lib/ask-cluster.js";
import type { Cluster } from "../../lib/cluster.js";
import { peakResidentMib } from "../../lib/machine.js";
import { delay, freePort, waitUntil } from "../../lib/support.js";
import { Receiver } from "./receiver.js";
import { CONSUMER, killPusher, PATIENCE_MS, type Shown, tell } from "./stage.js";

const REFUSED = 50;
const FLOWING = 949;
const BACKLOG_TOPIC = "orders/import";
const REFUSED_PREFIX = "orders/refused/";
/** Each refused topic gets one of these, which once meant that the endpoint was down, or 400 or 500. */
const REFUSALS = [400, 401, 403, 404, 500, 504] as const;
const BATCH = 5_000;
const PUBLISH_EVERY_MS = 10;
/** Each flowing topic gets a message in this time. */
const CALM_MS = 12_000;
const DELAY_MS_MAX = 5_000;
/** For an election, or for the messages that have gathered in an outage. */
const RECOVERY_MS = 10_000;
const POLL_MS = 500;

export interface Plan {
  readonly backlog: number;
  readonly outageMs: number;
  /** With 0, the webhook has the default settings. */
  readonly backoffSeconds: number;
}

/** The messages of the flowing topics, and how long each has taken. */
class Flow {
  readonly #sentMs: number[] = [];
  readonly #receivedMs = new Map<number, number>();
  readonly #troubles: (readonly [fromMs: number, toMs: number])[] = [];
  #isOver = false;

  get missing(): number {
    return this.#sentMs.length - this.#receivedMs.size;
  }

  async run(cluster: Cluster): Promise<void> {
    const publishes: Promise<void>[] = [];
    while (!this.#isOver) {
      const nth = this.#sentMs.push(performance.now()) - 1;
      publishes.push(publishBatch(cluster, `orders/flowing/${nth % FLOWING}`, [String(nth)]));
      await delay(PUBLISH_EVERY_MS);
    }
    await Promise.all(publishes);
  }

  stop(): void {
    this.#isOver = true;
  }

  receive(nth: number): void {
    if (!this.#receivedMs.has(nth)) this.#receivedMs.set(nth, performance.now());
  }

  /** The time of the trouble, and `afterMs` more, does not count as a delay. */
  async excuse(trouble: () => Promise<unknown>, afterMs: number): Promise<void> {
    const fromMs = performance.now();
    await trouble();
    await delay(afterMs);
    this.#troubles.push([fromMs, performance.now()]);
  }

  /** Prints the delays, and returns the longest. */
  report(): number {
    const calm: number[] = [];
    let [longestMs, countedMs] = [0, 0];
    for (const [nth, receivedMs] of this.#receivedMs) {
      const sentMs = this.#sentMs[nth] ?? 0;
      const overlaps = this.#troubles.map(([from, to]) => Math.min(to, receivedMs) - Math.max(from, sentMs));
      const excusedMs = overlaps.reduce((sum, ms) => sum + Math.max(0, ms), 0);
      if (excusedMs === 0) calm.push(receivedMs - sentMs);
      longestMs = Math.max(longestMs, receivedMs - sentMs);
      countedMs = Math.max(countedMs, receivedMs - sentMs - excusedMs);
    }
    calm.sort((one, other) => one - other);
    const at = (share: number): number => Math.round(calm[Math.floor(share * calm.length)] ?? Number.NaN);
    console.log(`flowing topics: ${this.#receivedMs.size} of ${this.#sentMs.length} messages`);
    console.log(
      `  outside the outage and the election: ${calm.length}, median ${at(0.5)} ms, p99 ${at(0.99)} ms, longest ${Math.round(countedMs)} ms`,
    );
    console.log(`  the longest of all took ${Math.round(longestMs)} ms`);
    return countedMs;
  }
}

/** Notes each node's largest resident memory so far. A kill makes the system forget it. */
function notePeaks({ running }: Cluster, peaks: Map<number, number>): void {
  for (const { id, child } of running)
    peaks.set(id, Math.max(peaks.get(id) ?? 0, peakResidentMib(child.pid)));
}

/** Makes the webhook, with the backlog and the refused messages before all others. Resolves with its secret. */
async function prepare(cluster: Cluster, port: number, { backlog, backoffSeconds }: Plan): Promise<string> {
  const retries = backoffSeconds > 0 ? { backoffSeconds: [backoffSeconds] } : {};
  const settings = { filters: ["orders/#"], to: `http://127.0.0.1:${port}/hook`, ...retries };
  const { secret } = await askJson<{ secret: string }>(cluster, CONSUMER, withJson("PUT", settings));
  await askJson(cluster, CONSUMER, withJson("PATCH", { paused: true }));
  for (let from = 0; from < backlog; from += BATCH) {
    const payloads = Array.from(
      { length: Math.min(BATCH, backlog - from) },
      (_, nth) => `import ${from + nth}`,
    );
    await publishBatch(cluster, BACKLOG_TOPIC, payloads);
  }
  for (let nth = 0; nth < REFUSED; nth += 1)
    await publishBatch(cluster, REFUSED_PREFIX + nth, [`${nth}`, `${nth}`]);
  return secret;
}

async function deadTopics(cluster: Cluster): Promise<ReadonlySet<string>> {
  const letters = await recordsOf(cluster, "$dead/crm");
  return new Set(letters.map(({ userProperties }) => new Map(userProperties).get("jangada-topic") ?? ""));
}

class Endpoint {
  readonly receiver: Receiver;
  /** How many messages of the backlog it has taken. */
  imported = 0;
  /** While set, every push gets this status. */
  failure: number | undefined;

  constructor(port: number, secret: string, flow: Flow) {
    this.receiver = new Receiver(port, secret);
    this.receiver.statusFor = ({ topic, offset, payload }) => {
      if (this.failure !== undefined) return this.failure;
      if (topic.startsWith(REFUSED_PREFIX)) return REFUSALS[Number(payload) % REFUSALS.length] ?? 400;
      if (topic === BACKLOG_TOPIC) this.imported = offset + 1;
      else flow.receive(Number(payload));
      return 204;
    };
  }

  /** First it fails every push, and then it is gone. A webhook with a back-off of its own would count each 500. */
  async fail({ outageMs, backoffSeconds }: Plan): Promise<void> {
    tell("the endpoint fails");
    this.failure = backoffSeconds > 0 ? 503 : 500;
    await delay(outageMs / 2);
    this.receiver.stop();
    await delay(outageMs / 2);
    this.failure = undefined;
    await this.receiver.start();
    tell("the endpoint is back");
  }
}

export async function neighbours(cluster: Cluster, plan: Plan): Promise<boolean> {
  console.log(
    `${FLOWING} topics flow beside ${REFUSED} that are refused and one with a backlog of ${plan.backlog}`,
  );
  const peaks = new Map<number, number>();
  const port = await freePort();
  const flow = new Flow();
  const endpoint = new Endpoint(port, await prepare(cluster, port, plan), flow);
  await endpoint.receiver.start();
  await askJson(cluster, CONSUMER, withJson("PATCH", { paused: false }));
  tell("the backlog is stored, and the webhook begins");
  const flowing = flow.run(cluster);
  const advances: boolean[] = [];
  const calm = async (): Promise<void> => {
    const before = endpoint.imported;
    await delay(CALM_MS);
    advances.push(endpoint.imported > before || before === plan.backlog);
  };
  await calm();
  // The pause between tries doubles, so the last one may be as long as the outage.
  await flow.excuse(() => endpoint.fail(plan), plan.outageMs + RECOVERY_MS);
  await calm();
  notePeaks(cluster, peaks);
  await flow.excuse(() => killPusher(cluster, "while all topics flow"), RECOVERY_MS);
  await calm();
  await waitUntil(async () => (await deadTopics(cluster)).size >= REFUSED, PATIENCE_MS, 4 * POLL_MS);
  flow.stop();
  await flowing;
  await waitUntil(() => flow.missing === 0, DELAY_MS_MAX, POLL_MS);
  const dead = [...(await deadTopics(cluster))];
  const { lost, lag } = await askJson<Shown>(cluster, CONSUMER);
  endpoint.receiver.stop();
  console.log(
    `backlog: ${endpoint.imported} delivered; lag ${lag}; topics with dead letters: ${dead.length}`,
  );
  notePeaks(cluster, peaks);
  console.log(`peak resident memory of the nodes: ${[...peaks.values()].map(Math.round).join(", ")} MiB`);
  const { faults } = endpoint.receiver;
  const checks = {
    "every message of the flowing topics has arrived": flow.missing === 0 && lost === 0,
    [`none was delayed by more than ${DELAY_MS_MAX} ms`]: flow.report() <= DELAY_MS_MAX,
    "each topic came in order": faults["out of order"] === 0,
    "each push was signed, with a lasting id": faults.unsigned + faults["with a changed id"] === 0,
    "the backlog advanced before, between and after the troubles": advances.every(Boolean),
    "each refused topic has a dead letter, and no other":
      dead.length === REFUSED && dead.every((topic) => topic.startsWith(REFUSED_PREFIX)),
  };
  for (const [check, holds] of Object.entries(checks))
    console.log(`${holds ? "ok    " : "FAILED"}  ${check}`);
  return Object.values(checks).every(Boolean);
}
