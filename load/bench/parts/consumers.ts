/** Measures how fast a consumer's workers finish jobs, compared with NATS JetStream. */
import { delay } from "../../lib/support.ts";
import type { FillArgs, WorkArgs, WorkReport } from "../loaders/jobs.ts";
import { CPU, type Sample } from "../report.ts";
import {
  contest,
  MARGIN_MS,
  type Measure,
  PAYLOAD_BYTES,
  type Part,
  type Settings,
  warmUpFor,
  warmUpMsOf,
  withLoader,
} from "../rounds.ts";
import { jangadaQueue } from "../stores/jangada.ts";
import { natsQueue } from "../stores/nats.ts";
import type { Queue } from "../stores/store.ts";

/** The rate that sizes the first backlog, in jobs a second. */
const ASSUMED_RATE = 4_000;
/** Each backlog is this much larger than the previous rate suggests, so that a single backlog usually lasts the whole run. */
const HEADROOM = 1.1;
/** The timeout for each job of a backlog. */
const JOB_MS_MAX = 5;
/** A pause after filling a backlog, during which the servers finish writing and compacting. */
const SETTLE_MS = 500;
let runs = 0;

/**
 * Drains backlogs until the workers have been busy for at least `seconds`. Each backlog is sized from the rate
 * of the one before, because a fixed size would give a faster server a shorter run.
 */
async function drainFor(
  seconds: number,
  expectedRate: number,
  drain: (jobs: number) => Promise<WorkReport>,
): Promise<Sample & { readonly rate: number }> {
  const total = { jobs: 0, seconds: 0, server: 0, load: 0 };
  let rate = expectedRate;
  let proof = "ok";
  while (total.seconds < seconds && proof === "ok") {
    const jobs = Math.ceil(rate * Math.max(1, seconds - total.seconds) * HEADROOM);
    const report = await drain(jobs);
    total.jobs += jobs;
    total.seconds += report.seconds;
    total.server += report.serverCpuSeconds;
    total.load += report.loadCpuSeconds;
    rate = jobs / report.seconds;
    proof = report.proof;
  }
  return {
    rate: total.jobs / total.seconds,
    cpuEach: (total.server / total.jobs) * 1e6,
    serverCpu: total.server / total.seconds,
    loadCpu: total.load / total.seconds,
    proof,
  };
}

export function working({ seconds }: Settings, workers: number, readsAhead: boolean): Measure<Queue> {
  return (queue, group) =>
    withLoader("jobs", undefined, async (loader) => {
      const drain = async (jobs: number): Promise<WorkReport> => {
        const channel = `run-${runs++}`;
        const load = { protocol: queue.protocol, channel, jobs, payloadBytes: PAYLOAD_BYTES };
        const timeoutMs = MARGIN_MS + jobs * JOB_MS_MAX;
        await loader.ask("fill", { ...load, ...(await queue.route(channel)) } satisfies FillArgs, timeoutMs);
        await delay(SETTLE_MS);
        const leader = await queue.addConsumer(channel);
        const args: WorkArgs = { ...load, ...leader, workers, readsAhead, pids: group.pids };
        const report = await loader.ask<WorkReport>("work", args, timeoutMs);
        return report.proof === "ok" ? { ...report, proof: await queue.prove(channel, jobs) } : report;
      };
      const warmUp = await drainFor(warmUpFor(group, warmUpMsOf(seconds)) / 1000, ASSUMED_RATE, drain);
      return warmUp.proof === "ok" ? drainFor(seconds, warmUp.rate, drain) : { proof: warmUp.proof };
    });
}

export const pulling: Part = {
  title: "Workers on three nodes",
  columns: { rate: "jobs/s", cpuEach: "CPU time each", ...CPU },
  note: [
    "Workers connected to the consumer's leader drain a backlog in batches of 100, on all cores. NATS has a stream and a durable consumer of three replicas in files, explicit acknowledgements, and every write synced.",
    "Both servers commit a delivery before they send it, and an acknowledgement before they confirm it.",
    "Jangada's worker uses Node's HTTP client: it waits for its pull, then for the response to one acknowledgement of the batch. The NATS worker uses the NATS client for Node: it waits for fetch(), calls ack() for 99 messages, and waits for ackAck() of the last.",
    "Reading ahead, Jangada's worker sends the next pull concurrently with the acknowledgement and waits for both; the NATS worker calls consume() with 200 messages and a threshold of 100, and waits only for the very last acknowledgement.",
    "Proof: each job came once, and the server counts all as acknowledged.",
  ].join(" "),
  page: {
    title: "Jobs",
    text: `One worker takes 100-byte jobs from a backlog on three nodes, in batches of 100. It requests the next batch while it
acknowledges the last. Both servers replicate deliveries and acknowledgements. The worker uses HTTP for Jangada, and the
official Node.js client for NATS JetStream.`,
    columns: { rate: "jobs/s", cpuEach: "CPU time per job", loadCpu: "worker CPU" },
    headlines: [{ figure: "rate" }],
  },
  run(settings) {
    const readingAhead = ["1 worker, reading ahead", working(settings, 1, true)] as const;
    return contest(settings, {
      contestants: [...jangadaQueue(settings), natsQueue()],
      works: settings.isPage
        ? [readingAhead]
        : [
            ["1 worker", working(settings, 1, false)],
            readingAhead,
            ["4 workers", working(settings, 4, false)],
          ],
    });
  },
};
