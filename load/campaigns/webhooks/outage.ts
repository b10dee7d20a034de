/**
 * The receiver is down while messages keep coming. The pushing node is killed before the outage, in it, and while the backlog
 * drains. The receiver must get every message, signed and in order for each topic, and nothing may be dead.
 */
import { ask, askJson } from "../../lib/ask-cluster.js";
import type { Cluster } from "../../lib/cluster.js";
import { delay, freePort, inParallel, waitUntil } from "../../lib/support.js";
import { Receiver } from "./receiver.js";
import { CONSUMER, killPusher, PATIENCE_MS, type Shown, tell } from "./stage.js";

const TOPICS = 50;
const LANES = 32;
const RETRY_MS = 100;

function publish(cluster: Cluster, from: number, to: number): Promise<void> {
  return inParallel(to - from, LANES, async (at) => {
    const body = String(from + at);
    const init = { method: "POST", body, headers: { "idempotency-key": body } };
    await askJson(cluster, `/topic/messages?topic=orders/${at % TOPICS}`, init, at);
  });
}

async function isWhole(cluster: Cluster, receiver: Receiver, count: number): Promise<boolean> {
  const { ids, repeats, faults } = receiver;
  const distinct = new Set(ids.values()).size;
  const found = Object.entries(faults).map(([what, times]) => `${times} ${what}`);
  console.log(
    `receiver: ${ids.size} of ${count} with ${distinct} ids, ${repeats} repeats; ${found.join(", ")}`,
  );
  await waitUntil(async () => (await askJson<Shown>(cluster, CONSUMER)).lag === 0, 30_000, RETRY_MS);
  const { state, lag, done, dead, lost } = await askJson<Shown>(cluster, CONSUMER);
  const letters = await ask(cluster, "/topic/messages?topic=$dead/crm");
  if (letters.status !== 200 && letters.status !== 404) throw new Error(`$dead/crm: ${letters.body}`);
  const stored = (JSON.parse(letters.body) as { messages?: unknown[] }).messages?.length ?? 0;
  console.log(
    `consumer: ${state}, ${done} done, lag ${lag}, ${dead} dead, ${lost} lost; ${stored} in $dead/crm`,
  );
  const zeros = [lag, dead, lost, stored, ...Object.values(faults)];
  return state === "active" && [distinct, done].every((n) => n === count) && zeros.every((n) => n === 0);
}

export async function outage(cluster: Cluster, count: number, outageMs: number): Promise<boolean> {
  console.log(`${count} messages in ${TOPICS} topics; the receiver is down for ${outageMs / 1_000} s`);
  const port = await freePort();
  const { secret } = await askJson<{ secret: string }>(cluster, CONSUMER, {
    method: "PUT",
    headers: { "content-type": "application/json" },
    // With one attempt, any that an outage or a kill spent would make a dead letter.
    body: JSON.stringify({ filters: ["orders/#"], to: `http://127.0.0.1:${port}/hook`, maxAttempts: 1 }),
  });
  const receiver = new Receiver(port, secret);
  const received = (share: number): Promise<boolean> =>
    waitUntil(() => receiver.ids.size >= share * count, PATIENCE_MS, 1);
  await receiver.start();

  const half = Math.floor(count / 2);
  const firstHalf = publish(cluster, 0, half);
  // The new leader takes over while the killed node is still down, so the outage does not wait for its restart.
  const firstKill = received(0.05).then(() => killPusher(cluster, "before the outage"));
  await received(0.25);
  receiver.stop();
  tell(`the receiver is down, after ${receiver.ids.size} messages`);
  const secondKill = Promise.all([firstKill, delay(outageMs / 2)]).then(() =>
    killPusher(cluster, "in the outage"),
  );
  const [during] = await Promise.all([
    secondKill,
    firstHalf.then(() => publish(cluster, half, count)),
    delay(outageMs),
  ]);
  await receiver.start();
  tell(`the receiver is back; the last error was: ${during.lastError?.message}`);
  await received(0.5);
  const draining = await killPusher(cluster, "while the backlog drains");
  await received(1);
  tell(`the receiver has ${receiver.ids.size} messages`);

  const isTried = during.state === "down" && draining.lag > 0;
  if (!isTried) console.log("a kill came too early or too late: raise --messages and --seconds");
  const isGood = await isWhole(cluster, receiver, count);
  receiver.stop();
  return isGood && isTried;
}
