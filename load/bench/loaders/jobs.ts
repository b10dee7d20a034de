/**
 * A load generator whose workers pull and acknowledge a backlog of jobs in batches. They use HTTP for Jangada, and the
 * NATS client library for JetStream. It takes these commands:
 *
 *   fill FillArgs -> null
 *   work WorkArgs -> WorkReport
 */
import { jetstream } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { BATCH_BODY, finish, pull } from "../../lib/consumer-api.ts";
import { HttpConnection, topicPath } from "../../lib/http-client.ts";
import { serveCommands } from "../../lib/loader.ts";
import type { Address } from "../../lib/server.ts";
import { inParallel } from "../../lib/support.ts";
import { cpuMeter } from "../clients/meter.ts";
import { MEASURED_BASE, numberedPayload, sequenceIn } from "../clients/sequence.ts";

export interface FillArgs extends Address {
  readonly protocol: "http" | "nats";
  /** The name of the topic or stream, and of its consumer. */
  readonly channel: string;
  readonly jobs: number;
  readonly payloadBytes: number;
}

export interface WorkArgs extends FillArgs {
  readonly workers: number;
  /** Whether a worker pulls the next batch without waiting for the response to its acknowledgements. */
  readonly readsAhead: boolean;
  readonly pids: readonly number[];
}

export interface WorkReport {
  readonly seconds: number;
  readonly serverCpuSeconds: number;
  readonly loadCpuSeconds: number;
  readonly proof: string;
}

const BATCH = 100;
const FILL_WINDOW = 1000;

/** The jobs that the workers have read. */
class Tally {
  #received = 0;
  #claimed = 0;
  readonly #seen: Uint8Array;

  constructor(jobs: number) {
    this.#seen = new Uint8Array(jobs);
  }

  get isComplete(): boolean {
    return this.#received >= this.#seen.length;
  }

  get proof(): string {
    const missing = this.#seen.filter((seen) => seen === 0).length;
    if (missing > 0) return `${missing} MISSING`;
    return this.#received === this.#seen.length ? "ok" : `${this.#received - this.#seen.length} DOUBLED`;
  }

  /** Returns how many jobs to pull. A worker never asks for more jobs than are left, so that its last pull does not block. */
  claim(): number {
    const count = Math.min(BATCH, this.#seen.length - this.#claimed);
    this.#claimed += count;
    return count;
  }

  /** Gives back the claimed jobs that a pull did not return. */
  releaseAll(count: number): void {
    this.#claimed -= count;
  }

  add(payload: string): void {
    this.#received += 1;
    this.#seen[sequenceIn(payload) - MEASURED_BASE] = 1;
  }
}

/** Connects a worker, and resolves with a function that processes jobs until none is left. */
type StartWorker = (args: WorkArgs, tally: Tally) => Promise<() => Promise<void>>;

const httpWorker: StartWorker = async (args, tally) => {
  const pulls = new HttpConnection(args);
  const acks = args.readsAhead ? new HttpConnection(args) : pulls;
  for (const connection of [pulls, acks]) await connection.ask("GET", "/readyz");
  return async () => {
    let answered: Promise<void> = Promise.resolve();
    for (let max = tally.claim(); max > 0; max = tally.claim()) {
      const [pulled] = await Promise.all([pull(pulls, args.channel, `max=${max}&wait=30`), answered]);
      if (pulled.messages.length === 0) throw new Error("a pull brought nothing");
      tally.releaseAll(max - pulled.messages.length);
      for (const { payload = "" } of pulled.messages) tally.add(payload);
      answered = finish(acks, args.channel, pulled);
      if (!args.readsAhead) await answered;
    }
    await answered;
  };
};

/** NATS commits a connection's acknowledgements in order, so this worker awaits only the last of a batch. */
const natsWorker: StartWorker = async ({ host, port, channel, readsAhead }, tally) => {
  const client = await connect({ servers: `${host}:${port}`, reconnect: false, noAsyncTraces: true });
  const consumer = await jetstream(client).consumers.get(channel, channel);
  const consume = async (): Promise<void> => {
    for await (const message of await consumer.consume({
      max_messages: 2 * BATCH,
      threshold_messages: BATCH,
    })) {
      tally.add(message.string());
      if (tally.isComplete) return void (await message.ackAck());
      message.ack();
    }
  };
  const fetchBatches = async (): Promise<void> => {
    for (let left = tally.claim(); left > 0; left = tally.claim()) {
      for await (const message of await consumer.fetch({ max_messages: left })) {
        tally.add(message.string());
        left -= 1;
        if (left > 0) message.ack();
        else await message.ackAck();
      }
      if (left > 0) throw new Error("a fetch ended early");
    }
  };
  return readsAhead ? consume : fetchBatches;
};

async function fill({ protocol, channel, jobs, payloadBytes, ...address }: FillArgs): Promise<void> {
  const payloadOf = (job: number): string => numberedPayload(MEASURED_BASE + job, payloadBytes);
  if (protocol === "nats") {
    const client = await connect({ servers: `${address.host}:${address.port}`, noAsyncTraces: true });
    const stream = jetstream(client, { timeout: 60_000 });
    await inParallel(jobs, FILL_WINDOW, async (job) => void (await stream.publish(channel, payloadOf(job))));
    return await client.close();
  }
  const connection = new HttpConnection(address);
  for (let first = 0; first < jobs; first += FILL_WINDOW) {
    const lines = Array.from({ length: Math.min(FILL_WINDOW, jobs - first) }, (_, at) =>
      payloadOf(first + at),
    );
    const answer = await connection.ask(
      "POST",
      `${topicPath(channel)}/messages`,
      lines.join("\n"),
      BATCH_BODY,
    );
    if (answer.status !== 201) throw new Error(`${answer.status} ${answer.body}`);
  }
  connection.close();
}

async function work(args: WorkArgs): Promise<WorkReport> {
  const tally = new Tally(args.jobs);
  const start = args.protocol === "http" ? httpWorker : natsWorker;
  const workers = await Promise.all(Array.from({ length: args.workers }, () => start(args, tally)));
  const [server, load, startedAt] = [cpuMeter(args.pids), cpuMeter([process.pid]), performance.now()];
  await Promise.all(workers.map((run) => run()));
  const seconds = (performance.now() - startedAt) / 1000;
  return {
    seconds,
    serverCpuSeconds: server(),
    loadCpuSeconds: load(),
    proof: tally.proof,
  };
}

serveCommands({ fill, work });
