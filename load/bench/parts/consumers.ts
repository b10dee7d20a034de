/** The rate of a consumer's workers, beside NATS JetStream. */
import { delay } from "../../lib/support.js";
import { formatNumber } from "../../lib/table.js";
import type { FillArgs, WorkArgs } from "../loaders/jobs.js";
import { CPU, type Sample } from "../report.js";
import { contest, MARGIN_MS, type Measure, PAYLOAD_BYTES, type Part, withLoader } from "../rounds.js";
import { jangadaQueue } from "../stores/jangada.js";
import { natsQueue } from "../stores/nats.js";
import type { Queue } from "../stores/store.js";

/** A backlog has this many jobs for each of `--seconds`. */
const JOBS_PER_SECOND = 30_000;
/** The slowest server that is waited for takes this long for a job. */
const JOB_MS_MAX = 5;
/** Servers still write and compact after a fill. */
const SETTLE_MS = 1_000;
let runs = 0;

function working(jobs: number, workers: number, readsAhead: boolean): Measure<Queue> {
  return async (queue, { pids }) => {
    const channel = `run-${runs++}`;
    const load = { protocol: queue.protocol, channel, jobs, payloadBytes: PAYLOAD_BYTES };
    const timeoutMs = MARGIN_MS + jobs * JOB_MS_MAX;
    const sample = await withLoader("jobs", undefined, async (loader) => {
      await loader.ask("fill", { ...load, ...(await queue.route(channel)) } satisfies FillArgs, timeoutMs);
      await delay(SETTLE_MS);
      const args: WorkArgs = { ...load, ...(await queue.addConsumer(channel)), workers, readsAhead, pids };
      return loader.ask<Sample>("work", args, timeoutMs);
    });
    return { ...sample, proof: sample.proof === "ok" ? await queue.prove(channel, jobs) : sample.proof };
  };
}

export const pulling: Part = {
  title: "Workers on three nodes",
  hasOwnTime: true,
  columns: { rate: "jobs/s", cpuEach: "CPU time each", ...CPU },
  note: [
    "Workers connected to the consumer's leader drain a backlog in batches of 100, on all cores. NATS has a stream and a durable consumer of three replicas in files, explicit acknowledgements, and every write synced.",
    "Both servers commit a delivery before they send it, and an acknowledgement before they confirm it.",
    "Jangada's worker uses Node's HTTP client: it waits for its pull, then for the response to one acknowledgement of the batch. The NATS worker uses the NATS client for Node: it waits for fetch(), calls ack() for 99 messages, and waits for ackAck() of the last.",
    "Reading ahead, Jangada's worker sends the next pull concurrently with the acknowledgement and waits for both; the NATS worker calls consume() with 200 messages and a threshold of 100, and waits only for the very last acknowledgement.",
    "Proof: each job came once, and the server counts all as acknowledged.",
  ].join(" "),
  run(settings) {
    const jobs = Math.ceil(settings.given.number("jobs", settings.seconds * JOBS_PER_SECOND));
    const backlog = `${formatNumber(jobs)} jobs`;
    return contest(settings, {
      // An older build may have no consumers.
      contestants: [...jangadaQueue({ ...settings, old: undefined }), natsQueue()],
      warmUp: working(jobs, 4, false),
      works: [
        [`${backlog}, 1 worker`, working(jobs, 1, false)],
        [`${backlog}, 1 worker, reading ahead`, working(jobs, 1, true)],
        [`${backlog}, 4 workers`, working(jobs, 4, false)],
      ],
    });
  },
};
