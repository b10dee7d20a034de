/** Workers that pull jobs at any node. Each job is done or becomes one dead letter, an acknowledgement is final, and a lease lasts its time. */
import {
  type Acknowledged,
  type ConsumerView,
  JSON_BODY,
  type Pulled,
  type PulledJob,
} from "../../../lib/consumer-api.js";
import { waitUntil } from "../../../lib/support.js";
import { Ledger, type Note, natureOf } from "../../jobs/ledger.js";
import {
  type Feature,
  isPassing,
  jsonOf,
  PATIENCE_MS,
  RETRY_MS,
  type Request,
  type Stage,
} from "../stage.js";
import { expectWaited } from "../timetable.js";

const PATH = "/consumers/jobs";
const PULL: Request = ["POST", `${PATH}/pull?max=5&wait=1`];
/** All leases of a job together outlast any fault, so a good job never runs out of attempts. */
const SETTINGS = { ackWaitSeconds: 3, maxAttempts: 10, backoffSeconds: [1] } as const;
const WORKERS = 3;

export async function begin(stage: Stage): Promise<Feature> {
  await stage.manage("PUT", PATH, { ...SETTINGS, filters: ["consumers/#"], as: stage.login.name });
  await stage.grant(stage.login.name, ["read"], "$dead/jobs");
  const letters: number[] = [];
  await stage.follow("$dead/jobs", (payload) => letters.push(Number(payload)));
  let published = 0;
  stage.repeat(200, async (job) => {
    await stage.publish(`consumers/${job % 3}`, String(job));
    published += 1;
  });
  const ledger = new Ledger();
  const leases = new Map<string, number>();
  for (let worker = 0; worker < WORKERS; worker++) stage.repeat(800, () => work(stage, ledger, leases));
  return {
    work: () => ({ "jobs acknowledged": ledger.count("acknowledged") }),
    figures: () => ({ "dead letters": letters.length, "jobs offered again": ledger.offeredAgain }),
    async check() {
      const view = (): Promise<ConsumerView> => stage.manage("GET", PATH);
      const isDrained = async (): Promise<boolean> => {
        await work(stage, ledger, leases);
        const { done, dead } = await view();
        return done + dead >= published && letters.length >= dead;
      };
      await waitUntil(isDrained, PATIENCE_MS, RETRY_MS);
      const outcome = { published, letters, maxAttempts: SETTINGS.maxAttempts, counts: await view() };
      for (const { kind, detail } of ledger.judge(outcome)) stage.report(kind, detail);
    },
  };
}

/** One pull and its acknowledgement. `leases` has the start of the pull that got each job and attempt. */
async function work(stage: Stage, ledger: Ledger, leases: Map<string, number>): Promise<void> {
  const note = (kind: Note["kind"], jobs: readonly PulledJob[], atMs = performance.now()): void =>
    ledger.add({ kind, atMs, leases: jobs.map(({ payload, attempt }) => [Number(payload), attempt]) });
  const sentMs = performance.now();
  const answer = await stage.tryAt(stage.http(), PULL);
  if (isPassing(answer)) return;
  const { messages } = jsonOf<Pulled>(PULL, answer);
  note("pulled", messages, sentMs);
  const good = messages.filter(({ payload }) => natureOf(Number(payload)) === "good");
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
