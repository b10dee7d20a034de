/**
 * A queue, a webhook and a bridge have unfinished work from before the first fault until after the last, or throughout
 * an upgrade. Only then do the worker, the endpoint and the remote broker return, and all of that work must be done.
 */
import { strict as assert } from "node:assert";
import { join } from "node:path";
import type { Acknowledged, Pulled, PulledJob } from "../../../lib/consumer-api.ts";
import { startServer } from "../../../lib/server.ts";
import { freePort } from "../../../lib/support.ts";
import { PATIENCE_MS, until, untilEqual } from "../../harness/campaign.ts";
import { allOf, type Feature, type Stage } from "../stage.ts";
import { expectWaited } from "../timetable.ts";
import { addWebhook } from "./webhook.ts";

const TOPICS = 100;
/** The number of jobs in each topic. In total, that is more jobs than the replicated state holds at once. */
const EACH = 60;
const REST_SECONDS = 45;
/** A lease that outlasts the run. */
const LEASE_SECONDS = 43_200;

/** During a long outage of a webhook's endpoint, the delay between retries grows to this. */
const RETRY_MS_MAX = 300_000;

const numbered = (name: string, count: number): string[] =>
  Array.from({ length: count }, (_, nth) => `"${name} ${nth}"`);

async function publishBacklog(stage: Stage, root: string): Promise<void> {
  for (let nth = 0; nth < TOPICS; nth += 1)
    await stage.publishAll(`${root}/${nth}`, numbered(`${nth}`, EACH));
}

export async function begin(stage: Stage): Promise<Feature> {
  const checks = await Promise.all([queue(stage), webhook(stage), bridge(stage)]);
  return allOf(checks.map((check) => ({ work: () => ({}), check })));
}

/** Sets up a queue with a leased job, a job that waits for a retry, and a dead letter. A backlog waits behind them. */
async function queue(stage: Stage): Promise<() => Promise<void>> {
  const [path, root] = ["/consumers/waiting-queue", "backlogs/queue"];
  const pull = async (max: number): Promise<readonly PulledJob[]> =>
    (await stage.manage<Pulled>("POST", `${path}/pull?max=${max}&wait=2`)).messages;
  const answer = async (body: object): Promise<void> =>
    assert.deepEqual((await stage.manage<Acknowledged>("POST", `${path}/ack`, body)).stale, []);
  await stage.manage("PUT", path, { filters: [`${root}/#`], order: "topic", ackWaitSeconds: LEASE_SECONDS });
  // Without this rule, the other workloads would evict the dead letter before it is redriven.
  await stage.manage("PUT", "/retention?filter=$dead/waiting-queue", { age: "forever", bytes: "64KiB" });
  for (const name of ["leased", "resting", "dead"])
    await stage.publishAll(`${root}/${name}`, numbered(name, 2));
  const [leased, resting, dead] = (await pull(3)).map(({ receipt }) => receipt);
  const restedMs = performance.now();
  await answer({ retry: [{ receipt: resting, afterSeconds: REST_SECONDS }], dead: [dead] });
  await publishBacklog(stage, root);
  const total = TOPICS * EACH + 6;
  return async () => {
    await stage.expectConsumer(path, { open: 1, dead: 1, done: 0 });
    await answer({ done: [leased] });
    const next = new Map(["leased", "dead"].map((name) => [`${root}/${name}`, 1]));
    let left = total - 2;
    await until("the queue is empty", async () => {
      const jobs = await pull(1_000);
      for (const { topic, offset, attempt, payload } of jobs) {
        const hasRested = payload === '"resting 0"';
        if (hasRested) expectWaited(stage.report, "a job came again", restedMs, 1_000 * REST_SECONDS);
        if (offset !== (next.get(topic) ?? 0) || attempt !== (hasRested ? 2 : 1))
          stage.report("reordered", `the job ${payload} came out of turn, as attempt ${attempt}`);
        next.set(topic, offset + 1);
      }
      if (jobs.length > 0) await answer({ done: jobs.map(({ receipt }) => receipt) });
      left -= jobs.length;
      return left <= 0;
    });
    await stage.manage("POST", `${path}/redrive`);
    const redriven = await pull(1_000);
    assert.equal(String(redriven.map(({ payload }) => payload)), '"dead 0"');
    await answer({ done: redriven.map(({ receipt }) => receipt) });
    await stage.expectConsumer(path, { lag: 0, dead: 0, lost: 0, done: total });
  };
}

/** Sets up a webhook that has delivered one message and has one dead letter. Its endpoint then goes down. */
async function webhook(stage: Stage): Promise<() => Promise<void>> {
  const [path, root] = ["/consumers/waiting-webhook", "backlogs/webhook"];
  const receiver = await addWebhook(stage, path, { filters: [`${root}/#`], maxAttempts: 1 });
  receiver.statusFor = ({ topic }) => (topic === `${root}/refused` ? 500 : 204);
  await receiver.start();
  for (const name of ["taken", "refused"]) await stage.publish(`${root}/${name}`, name);
  await stage.expectConsumer(path, { done: 1, dead: 1 }).finally(() => receiver.stop());
  await publishBacklog(stage, root);
  await stage.expectConsumer(path, { state: "down" });
  return async () => {
    await receiver.start();
    await until("the webhook tries again", () => receiver.ids.size > 1, RETRY_MS_MAX + PATIENCE_MS);
    await stage.expectConsumer(path, { lag: 0, dead: 1, lost: 0 });
    // The webhook keeps its `maxAttempts`, so a single 500 response must make a dead letter and not be taken for an outage.
    await stage.publish(`${root}/refused`, "refused again");
    await stage.expectConsumer(path, { lag: 0, dead: 2 });
    if (receiver.ids.size !== TOPICS * EACH + 1 || Object.values(receiver.faults).some(Boolean))
      stage.report("wrong_answer", `${receiver.ids.size} pushes, with ${JSON.stringify(receiver.faults)}`);
  };
}

/** Sets up a bridge that has carried one message in each direction. The remote broker then goes down. */
async function bridge(stage: Stage): Promise<() => Promise<void>> {
  const [path, up, down] = ["/consumers/waiting-bridge", "backlogs/up", "backlogs/down"];
  const dataDir = join(stage.site.directory, "absent-broker");
  const options = { dataDir, httpPort: await freePort(), mqttPort: await freePort() };
  let far = await startServer(options);
  stage.cleanUps.push(() => far.child.stop());
  // These are sets, because a bridge may deliver a message twice.
  const [sentUp, sentDown] = [new Set<string>(), new Set<string>()];
  const arrived = (): string[][] => [[...sentUp], [...sentDown]];
  await stage.follow(down, (payload) => sentDown.add(payload));
  await stage.follow(
    up,
    (payload) => sentUp.add(payload),
    () => far.http,
  );
  await stage.manage("PUT", path, {
    filters: [up],
    in: [down],
    to: `mqtt://${far.mqtt.host}:${far.mqtt.port}`,
  });
  await stage.publish(up, "first");
  await stage.expectConsumer(path, { done: 1 });
  await stage.publish(down, "first", "", () => far.http);
  await untilEqual("the bridged messages", arrived, [["first"], ["first"]]);
  await far.child.stop("SIGKILL");
  const backlog = numbered("up", TOPICS * EACH);
  for (let at = 0; at < backlog.length; at += 1_000)
    await stage.publishAll(up, backlog.slice(at, at + 1_000));
  return async () => {
    far = await startServer(options);
    await stage.publish(down, "second", "", () => far.http);
    await stage.expectConsumer(path, { lag: 0, dead: 0, lost: 0 });
    await until("the backlog has crossed", () => sentUp.size > backlog.length && sentDown.size > 1);
    if (String(arrived()) !== String(["first", ...backlog, "first", "second"]))
      stage.report("reordered", "the bridge's backlog did not cross in order");
  };
}
