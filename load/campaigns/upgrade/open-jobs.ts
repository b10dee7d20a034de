import { askJson, publishBatch, recordsOf, withJson } from "../../lib/ask-cluster.ts";
import { Cluster } from "../../lib/cluster.ts";
import type { Acknowledged, ConsumerView, Pulled, PulledJob } from "../../lib/consumer-api.ts";
import { freePort, temporaryDirectory, waitUntil } from "../../lib/support.ts";
import { LoopbackTestbed } from "../../lib/testbed.ts";
import { Receiver } from "../harness/webhook-receiver.ts";
import type { Feature } from "./feature.ts";

const TOPICS = 100;
/** The number of jobs in each topic. In total, that is more jobs than the older build can hold in its replicated state at once. */
const EACH = 60;
const REST_SECONDS = 45;
const PATIENCE_MS = 180_000;
const POLL_MS = 200;

const viewOf = (cluster: Cluster, name: string): Promise<ConsumerView> =>
  askJson(cluster, `/consumers/${name}`);
const numbered = (name: string, count: number): string[] =>
  Array.from({ length: count }, (_, nth) => `${name} ${nth}`);

async function publishBacklog(cluster: Cluster, root: string): Promise<void> {
  for (let nth = 0; nth < TOPICS; nth += 1)
    await publishBatch(cluster, `${root}/${nth}`, numbered(`${nth}`, EACH));
}

/** Waits until the consumer shows these field values. Rejects after a timeout. */
async function reach(cluster: Cluster, name: string, wanted: Partial<ConsumerView>): Promise<void> {
  let view: ConsumerView | undefined;
  const isReached = async (): Promise<boolean> => {
    view = await viewOf(cluster, name);
    return JSON.stringify({ ...view, ...wanted }) === JSON.stringify(view);
  };
  if (!(await waitUntil(isReached, PATIENCE_MS, POLL_MS)))
    throw new Error(`${name} should show ${JSON.stringify(wanted)}, but shows ${JSON.stringify(view)}`);
}

/** Sets up a queue with a leased job, a job that waits for a retry, and a dead letter. More jobs and a backlog wait behind them. */
async function queue(cluster: Cluster): Promise<Feature> {
  const path = "/consumers/chores";
  const pull = async (max: number): Promise<readonly PulledJob[]> =>
    (await askJson<Pulled>(cluster, `${path}/pull?max=${max}&wait=2`, { method: "POST" })).messages;
  const answer = async (body: object): Promise<void> => {
    const { stale } = await askJson<Acknowledged>(cluster, `${path}/ack`, withJson("POST", body));
    if (stale.length > 0) throw new Error(`${stale.length} receipts of the queue were stale`);
  };
  await askJson(
    cluster,
    path,
    withJson("PUT", { filters: ["chores/#"], order: "topic", ackWaitSeconds: 3_600 }),
  );
  for (const name of ["leased", "resting", "dead"])
    await publishBatch(cluster, `chores/${name}`, numbered(name, 2));
  const [leased, resting, dead] = (await pull(3)).map(({ receipt }) => receipt);
  const dueMs = performance.now() + REST_SECONDS * 1_000;
  await answer({ retry: [{ receipt: resting, afterSeconds: REST_SECONDS }], dead: [dead] });
  await publishBacklog(cluster, "chores");
  await reach(cluster, "chores", { open: 1, dead: 1 });
  const total = TOPICS * EACH + 6;
  const check = async (): Promise<string> => {
    await reach(cluster, "chores", { open: 1, dead: 1, done: 0 });
    await answer({ done: [leased] });
    const next = new Map([
      ["chores/leased", 1],
      ["chores/dead", 1],
    ]);
    let left = total - 2;
    const work = async (): Promise<boolean> => {
      const jobs = await pull(1_000);
      for (const { topic, offset, attempt, payload } of jobs) {
        const hasRested = payload === "resting 0";
        const isEarly = hasRested && performance.now() < dueMs - 1_000;
        if (offset !== (next.get(topic) ?? 0) || attempt !== (hasRested ? 2 : 1) || isEarly)
          throw new Error(`the job "${payload}" came out of turn, as attempt ${attempt}`);
        next.set(topic, offset + 1);
      }
      if (jobs.length > 0) await answer({ done: jobs.map(({ receipt }) => receipt) });
      left -= jobs.length;
      return left <= 0;
    };
    await waitUntil(work, PATIENCE_MS, 1);
    await askJson(cluster, `${path}/redrive`, { method: "POST" });
    const redriven = await pull(1_000);
    if (String(redriven.map(({ payload }) => payload)) !== "dead 0")
      throw new Error(`the redrive brought ${JSON.stringify(redriven)}`);
    await answer({ done: redriven.map(({ receipt }) => receipt) });
    await reach(cluster, "chores", { lag: 0, dead: 0, lost: 0, done: total });
    return `a queue finished ${total} jobs`;
  };
  return { check };
}

/** Sets up a webhook that has delivered one message and has one dead letter. Its endpoint then goes down. */
async function webhook(cluster: Cluster): Promise<Feature> {
  const port = await freePort();
  const settings = { filters: ["hooks/#"], to: `http://127.0.0.1:${port}/hook`, maxAttempts: 1 };
  const { secret } = await askJson<{ secret: string }>(
    cluster,
    "/consumers/hooks",
    withJson("PUT", settings),
  );
  const receiver = new Receiver(port, secret);
  receiver.statusFor = ({ payload }) => (payload === "refused" ? 500 : 204);
  await receiver.start();
  for (const name of ["taken", "refused"]) await publishBatch(cluster, `hooks/${name}`, [name]);
  await reach(cluster, "hooks", { done: 1, dead: 1 }).finally(() => receiver.stop());
  await publishBacklog(cluster, "hooks");
  await reach(cluster, "hooks", { state: "down" });
  const check = async (): Promise<string> => {
    await reach(cluster, "hooks", { lag: 0, dead: 1, lost: 0 });
    // The webhook keeps its `maxAttempts`, so a single 500 response must make a dead letter and not be taken for an outage.
    await publishBatch(cluster, "hooks/refused", ["refused"]);
    await reach(cluster, "hooks", { lag: 0, dead: 2 });
    if (receiver.ids.size !== TOPICS * EACH + 1 || Object.values(receiver.faults).some(Boolean))
      throw new Error(
        `the webhook delivered ${receiver.ids.size} messages, with ${JSON.stringify(receiver.faults)}`,
      );
    return `a webhook delivered ${receiver.ids.size}`;
  };
  return { use: () => receiver.start(), check, close: () => receiver.stop() };
}

/** Sets up a bridge that has carried one message in each direction. The remote broker then goes down. */
async function bridge(cluster: Cluster): Promise<Feature> {
  const far = await Cluster.start({ size: 1, testbed: new LoopbackTestbed(temporaryDirectory("far")) });
  const broker = far.node(1);
  const settings = {
    filters: ["up/#"],
    in: ["down/#"],
    to: `mqtt://${broker.mqtt.host}:${broker.mqtt.port}`,
  };
  const arrive = async (at: Cluster, topic: string, payloads: readonly string[]): Promise<void> => {
    // Ignore duplicates, because a bridge may deliver a message twice.
    const stored = async (): Promise<string[]> => [
      ...new Set((await recordsOf(at, topic)).map(({ payload }) => payload ?? "")),
    ];
    await waitUntil(async () => (await stored()).length >= payloads.length, PATIENCE_MS, POLL_MS);
    const got = await stored();
    if (String(got) !== String(payloads))
      throw new Error(
        `the bridge brought ${got.length} of ${payloads.length} messages to ${topic}, or not in order`,
      );
  };
  await askJson(cluster, "/consumers/uplink", withJson("PUT", settings));
  await publishBatch(cluster, "up/a", ["first"]);
  await reach(cluster, "uplink", { done: 1 });
  await publishBatch(far, "down/a", ["first"]);
  await arrive(cluster, "down/a", ["first"]);
  await broker.kill();
  const backlog = numbered("up", TOPICS * EACH);
  await publishBatch(cluster, "up/a", backlog);
  const use = async (): Promise<void> => {
    await broker.start();
    await publishBatch(far, "down/a", ["second"]);
  };
  const check = async (): Promise<string> => {
    await reach(cluster, "uplink", { lag: 0, dead: 0, lost: 0 });
    await arrive(far, "up/a", ["first", ...backlog]);
    await arrive(cluster, "down/a", ["first", "second"]);
    return `a bridge carried ${backlog.length + 1} out and 2 in`;
  };
  return { use, check, close: () => far.close() };
}

/** The features that have unfinished work during the upgrade. The webhook's endpoint and the remote broker stay down until it is over. */
export const OPEN_JOBS = [webhook, bridge, queue];
