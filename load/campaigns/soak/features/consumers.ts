/** Tests job consumers. Each job must be finished or become one dead letter. No acknowledged job may return, and no lease may end early. */

import {
  type Acknowledged,
  type ConsumerView,
  JSON_BODY,
  type Pulled,
  type PulledJob,
} from "../../../lib/consumer-api.ts";
import { delay, inParallel, waitUntil } from "../../../lib/support.ts";
import { PATIENCE_MS } from "../../harness/campaign.ts";
import { Ledger, type Note, natureOf } from "../jobs-ledger.ts";
import { type Feature, isPassing, jsonOf, type Request, type Stage } from "../stage.ts";
import { expectWaited } from "../timetable.ts";

const PATH = "/consumers/jobs";

/** All leases of a job together outlast any fault, so a good job never runs out of attempts. */
const SETTINGS = { ackWaitSeconds: 3, maxAttempts: 10, backoffSeconds: [1] } as const;
const WORKERS = 3;
/** The fraction of first attempts that a worker abandons without an acknowledgement, as if it had been killed. */
const DROPPED = 0.03;
/** The size of the backlog. The replicated state cannot hold this many jobs, so a new leader has to load the rest from the store. */
const BACKLOG = { batches: 12, jobs: 1_000 } as const;

export async function begin(stage: Stage): Promise<Feature> {
  await stage.manage("PUT", PATH, { ...SETTINGS, filters: ["consumers/#"], as: stage.login.name });
  await stage.grant(stage.login.name, ["read"], "$dead/jobs");
  const letters: number[] = [];
  const compareMembers = await stage.follow("$dead/jobs", (payload) => letters.push(Number(payload)));
  let published = 0;
  stage.repeat(200, async (job) => {
    await stage.publish(`consumers/${job % 3}`, String(job));
    published += 1;
  });
  const ledger = new Ledger();
  const leases = new Map<string, number>();
  for (let worker = 0; worker < WORKERS; worker++) stage.repeat(800, () => work(stage, ledger, leases));
  const check = async (): Promise<void> => {
    const view = (node = stage.anyNode(stage.site.edge)): Promise<ConsumerView> =>
      stage.ask(["GET", PATH], () => node.http);
    const isDrained = async (): Promise<boolean> => {
      await work(stage, ledger, leases, BACKLOG.jobs);
      const { done, dead } = await view();
      return done + dead >= published && letters.length >= dead;
    };
    // This takes many pulls, because a job whose lease has expired is offered alone and not in a batch.
    await inParallel(WORKERS, WORKERS, async () => void (await waitUntil(isDrained, PATIENCE_MS)));
    // Wait for two lease periods. If an acknowledgement had failed to end a lease, the job would be offered again in that time.
    await delay(2_000 * SETTINGS.ackWaitSeconds);
    await work(stage, ledger, leases);
    for (const node of stage.site.cluster.nodes) {
      const outcome = { published, letters, maxAttempts: SETTINGS.maxAttempts, counts: await view(node) };
      for (const { kind, detail } of ledger.judge(outcome)) stage.report(kind, `node ${node.id}: ${detail}`);
    }
    await compareMembers();
  };
  return {
    work: () => ({ "jobs acknowledged": ledger.count("acknowledged") }),
    figures: () => ({ "dead letters": letters.length, "jobs offered again": ledger.offeredAgain }),
    check,
    async close() {
      for (let batch = 0; batch < BACKLOG.batches; batch++)
        await stage.publishAll(
          `consumers/${batch}`,
          Array.from({ length: BACKLOG.jobs }, () => published++),
        );
      for (let kill = 0; kill < 2; kill++)
        await Promise.all([work(stage, ledger, leases, BACKLOG.jobs), stage.killLeader()]);
      await check();
    },
  };
}

/** Pulls jobs once, and acknowledges them. `leases` records, for each job and attempt, when the pull that got it began. */
async function work(stage: Stage, ledger: Ledger, leases: Map<string, number>, max = 5): Promise<void> {
  const pull: Request = ["POST", `${PATH}/pull?max=${max}&wait=1`];
  const note = (kind: Note["kind"], jobs: readonly PulledJob[], atMs = performance.now()): void =>
    ledger.add({ kind, atMs, leases: jobs.map(({ payload, attempt }) => [Number(payload), attempt]) });
  const sentMs = performance.now();
  const answer = await stage.tryAt(stage.http(), pull);
  if (isPassing(answer)) return;
  const { messages } = jsonOf<Pulled>(pull, answer);
  note("pulled", messages, sentMs);
  const good = messages.filter(
    ({ payload, attempt }) =>
      natureOf(Number(payload)) === "good" && (attempt > 1 || !stage.goesOn || stage.random() > DROPPED),
  );
  const failing = messages.filter(({ payload }) => natureOf(Number(payload)) === "failing");
  for (const job of messages) {
    const formerMs = leases.get(`${job.payload}/${job.attempt - 1}`);
    const seconds = failing.includes(job) ? SETTINGS.backoffSeconds[0] : SETTINGS.ackWaitSeconds;
    if (formerMs !== undefined)
      expectWaited(stage.report, `job ${job.payload} came again`, formerMs, seconds * 1000);
    leases.set(`${job.payload}/${job.attempt}`, sentMs);
  }
  if (good.length + failing.length === 0) return;
  note("worked", good);
  const [done, retry] = [good, failing].map((jobs) => jobs.map(({ receipt }) => receipt));
  const { stale } = await stage.ask<Acknowledged>([
    "POST",
    `${PATH}/ack`,
    JSON.stringify({ done, retry }),
    JSON_BODY,
  ]);
  note(
    "acknowledged",
    good.filter(({ receipt }) => !stale.includes(receipt)),
  );
}
