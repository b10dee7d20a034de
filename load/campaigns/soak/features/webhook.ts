/** A webhook endpoint that is sometimes down. It must get every message, signed and with a stable id, and each topic's messages in order. */

import { freePort, inParallel } from "../../../lib/support.ts";
import { until } from "../../harness/campaign.ts";
import { Numbering } from "../../harness/deliveries.ts";
import { Receiver } from "../../harness/webhook-receiver.ts";
import type { Feature, Stage } from "../stage.ts";

const PATH = "/consumers/webhook";
const TOPICS = 3;
const OUTAGE = { everyMs: 40_000, lastsMs: 1_000 } as const;

/** The sizes of this feature's final scenario, which runs after the main load. */
const SIZES = { backlog: 50_000, batch: 5_000, refused: 50, flowing: 200 } as const;
/** The statuses with which the endpoint refuses a message. A node could mistake each of them for an outage of the endpoint. */
const REFUSALS = [400, 401, 403, 404, 500, 504] as const;
const DELAY_MS_MAX = 5_000;

/** Adds a webhook, and resolves with its endpoint, which is not listening yet. */
export async function addWebhook(stage: Stage, path: string, settings: object): Promise<Receiver> {
  const port = await freePort();
  await stage.manage("PUT", path, { ...settings, to: `http://127.0.0.1:${port}/hook`, as: stage.login.name });
  // Get the secret by rotating it, because a retried PUT would not show the secret again.
  const { secret } = await stage.manage<{ secret: string }>("POST", `${path}/rotate`, {});
  return new Receiver(port, secret);
}

export async function begin(stage: Stage): Promise<Feature> {
  const receiver = await addWebhook(stage, PATH, { filters: ["webhook/+"] });
  await receiver.start();
  let published = 0;
  stage.repeat(300, async (number) => {
    await stage.publish(`webhook/${number % TOPICS}`, String(number));
    published += 1;
  });
  stage.repeat(OUTAGE.everyMs, async () => {
    receiver.stop();
    await stage.rest(OUTAGE.lastsMs);
    await receiver.start();
  });
  return {
    work: () => ({ messages: receiver.ids.size }),
    figures: () => ({ repeats: receiver.repeats }),
    async close() {
      // With only one attempt allowed, a dead letter reveals any attempt that was wrongly counted during an outage or a kill.
      await shareOneWebhook(stage, "once", { maxAttempts: 1 });
      await shareOneWebhook(stage, "defaults", {});
    },
    async check() {
      await stage.expectConsumer(PATH, { state: "active", done: published, lag: 0, dead: 0, lost: 0 });
      const ids = new Set(receiver.ids.values()).size;
      if (ids !== published) stage.report("missing", `${ids} ids for ${published} messages`);
      // A deposed leader may repeat a message after later ones, so the order is that of the first arrivals.
      const topics = Array.from({ length: TOPICS }, (_, at) => new Numbering(`webhook/${at}`, stage.report));
      for (const number of Array.from(receiver.ids.keys(), Number))
        topics[number % TOPICS]?.take(Math.floor(number / TOPICS));
      for (const fault of ["unsigned", "with a changed id"] as const)
        if (receiver.faults[fault] > 0)
          stage.report("wrong_answer", `${receiver.faults[fault]} pushes ${fault}`);
    },
  };
}

/**
 * One topic has a large backlog, and the endpoint always refuses some other topics. The member that pushes is killed
 * before, during and after an outage of the endpoint. The backlog and the remaining topics must be delivered in order,
 * without using up attempts. Only the refused topics may have dead letters.
 */
async function shareOneWebhook(stage: Stage, name: string, retries: { maxAttempts?: number }): Promise<void> {
  const [path, root] = [`/consumers/${name}`, `webhook/${name}`];
  const receiver = await addWebhook(stage, path, { ...retries, filters: [`${root}/#`] });
  const isRefused = (topic = ""): boolean => topic.startsWith(`${root}/refused/`);
  let [imported, flows] = [0, 0];
  receiver.statusFor = ({ topic, offset, payload }) => {
    if (topic === `${root}/backlog`) imported = offset + 1;
    return isRefused(topic) ? (REFUSALS[Number(payload) % REFUSALS.length] ?? 400) : 204;
  };
  await receiver.start();
  for (let from = 0; from < SIZES.backlog; from += SIZES.batch)
    await stage.publishAll(
      `${root}/backlog`,
      Array.from({ length: SIZES.batch }, (_, nth) => from + nth),
    );
  await inParallel(SIZES.refused, 10, (nth) => stage.publishAll(`${root}/refused/${nth}`, [nth]));
  /** Publishes to each topic that the endpoint accepts. Resolves with a function that reports whether all those messages have arrived. */
  const flow = async (): Promise<() => boolean> => {
    const payloads = Array.from({ length: SIZES.flowing }, () => `flow-${flows++}`);
    await inParallel(SIZES.flowing, 10, (nth) => stage.publish(`${root}/${nth}`, String(payloads[nth])));
    return () => payloads.every((payload) => receiver.ids.has(payload));
  };
  const expectFlowAfterKill = async (): Promise<void> => {
    const [hasArrived] = await Promise.all([flow(), stage.killLeader()]);
    const before = imported;
    await until("the messages of an election have arrived", hasArrived);
    await until("new messages have arrived", await flow(), DELAY_MS_MAX * stage.throttle.stretch);
    await until("the backlog advances", () => imported > before || imported === SIZES.backlog);
  };
  await expectFlowAfterKill();
  receiver.stop();
  const hasArrived = await flow();
  await stage.expectConsumer(path, { state: "down" });
  await stage.killLeader();
  await receiver.start();
  await expectFlowAfterKill();
  await until("the messages of the outage have arrived", hasArrived);
  // Count the dead letters only if `maxAttempts` is set, because the default retries take minutes to end in dead letters.
  await stage.expectConsumer(path, { lost: 0, ...(retries.maxAttempts && { dead: SIZES.refused }) });
  for (const { payload, userProperties } of await stage.newest(`$dead/${name}`, 1_000))
    if (!isRefused(new Map(userProperties).get("jangada-topic")))
      stage.report("wrong_answer", `${payload} was never refused, but is a dead letter of ${name}`);
  for (const [fault, count] of Object.entries(receiver.faults))
    if (count > 0) stage.report("wrong_answer", `${count} pushes of ${name} ${fault}`);
  await stage.remove(path);
  receiver.stop();
}
