/**
 * A load generator that publishes a backlog to many topics, and drains it with workers. It takes these commands:
 *
 *   fill  FillArgs  -> null
 *   drain DrainArgs -> Sample
 */

import { randomBytes } from "node:crypto";
import type { Socket } from "node:net";
import { jetstream } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import type { Account } from "../../lib/accounts.ts";
import { serveCommands } from "../../lib/loader.ts";
import { openBatchPublisher } from "../../lib/mqtt-socket.ts";
import type { Address } from "../../lib/server.ts";
import { inParallel, waitUntil } from "../../lib/support.ts";
import { mqttWorker, natsWorker, type OnPayload, type WorkerTerms } from "../clients/backlog-workers.ts";
import { cpuMeter } from "../clients/meter.ts";
import type { Sample } from "../report.ts";
import type { Backlog, Crew } from "../stores/store.ts";

export interface FillArgs extends Address, Backlog {
  readonly protocol: "mqtt" | "nats";
  readonly account?: Account | undefined;
}

export interface DrainArgs extends FillArgs, WorkerTerms, Crew {
  readonly pids: readonly number[];
}

const FILL_BYTES = 2 ** 22;
const FILL_MESSAGES = 2_000;
const SILENCE_MS = 60_000;

/** The messages that have arrived. Message N is on topic N modulo the number of topics. */
class Tally {
  received = 0;
  repeated = 0;
  reordered = 0;
  /** The topics of which any message has arrived, and those of which all have. */
  begunTopics = 0;
  completeTopics = 0;
  readonly #seen: Uint8Array;
  readonly #counts: Uint32Array;

  constructor({ messages, topics }: Backlog) {
    this.#seen = new Uint8Array(messages);
    this.#counts = new Uint32Array(topics);
  }

  readonly add = (payload: Buffer): void => {
    const message = payload.readUInt32BE(0);
    if (this.#seen[message] === 1) {
      this.repeated += 1;
      return;
    }
    const topics = this.#counts.length;
    const earlier = this.#counts[message % topics] ?? 0;
    this.#seen[message] = 1;
    this.#counts[message % topics] = earlier + 1;
    this.received += 1;
    if (earlier !== Math.floor(message / topics)) this.reordered += 1;
    if (earlier === 0) this.begunTopics += 1;
    if ((earlier + 1) * topics === this.#seen.length) this.completeTopics += 1;
  };

  /** Waits until `isDone` returns true. Rejects if messages stop arriving before that. */
  async until(isDone: () => boolean): Promise<void> {
    for (let before = -1; this.received > before;) {
      before = this.received;
      if (await waitUntil(isDone, SILENCE_MS, 5)) return;
    }
    throw new Error(`no more than ${this.received} messages arrive`);
  }
}

async function fill(args: FillArgs): Promise<void> {
  const { stream, messages, topics, payloadBytes } = args;
  const window = Math.min(FILL_MESSAGES, Math.ceil(FILL_BYTES / payloadBytes));
  const payloadOf = (message: number): Buffer => {
    const payload = randomBytes(payloadBytes);
    payload.writeUInt32BE(message);
    return payload;
  };
  if (args.protocol === "nats") {
    const client = await connect({ servers: `${args.host}:${args.port}`, noAsyncTraces: true });
    const publisher = jetstream(client, { timeout: SILENCE_MS });
    await inParallel(
      messages,
      window,
      async (at) => void (await publisher.publish(`${stream}.${at % topics}`, payloadOf(at))),
    );
    return await client.close();
  }
  const publisher = await openBatchPublisher(args, "publisher");
  for (let at = 0; at < messages; at++)
    if (publisher.add(`${stream}/${at % topics}`, payloadOf(at)) === window) await publisher.flush(window);
  await publisher.flush();
  publisher.close();
}

async function drain(args: DrainArgs): Promise<Sample> {
  const tally = new Tally(args);
  const start = async (index: number, onPayload?: OnPayload): Promise<Socket> =>
    args.protocol === "nats"
      ? natsWorker(args, index, onPayload)
      : (await mqttWorker(args, index, onPayload)).socket;
  const permitted = args.topics - Number(args.isDenied);
  const isComplete = (): boolean => tally.completeTopics >= permitted;
  const [server, load, startMs] = [cpuMeter(args.pids), cpuMeter([process.pid]), performance.now()];
  const stalled = args.hasStalled ? await start(0) : undefined;
  const sockets: Socket[] = [];
  for (let index = Number(args.hasStalled); index < args.workers; index++)
    sockets.push(await start(index, tally.add));
  // The topics of a stalled worker wait for it, so the time is taken when the other topics are complete.
  await tally.until(
    stalled ? () => tally.completeTopics > 0 && tally.completeTopics === tally.begunTopics : isComplete,
  );
  const seconds = (performance.now() - startMs) / 1000;
  const figures = {
    rate: tally.received / seconds,
    cpuEach: (server() / tally.received) * 1e6,
    serverCpu: server() / seconds,
    loadCpu: load() / seconds,
  };
  stalled?.destroy();
  await tally.until(isComplete);
  // The workers close in order, so that their last acknowledgements are not lost.
  await Promise.all(sockets.map((socket) => new Promise((resolve) => socket.end().once("close", resolve))));
  if (tally.begunTopics > permitted) return { proof: "A DENIED MESSAGE ARRIVED" };
  if (args.isOrdered && tally.reordered > 0) return { proof: "OUT OF ORDER" };
  return { ...figures, proof: tally.repeated > 0 ? `${tally.repeated} DOUBLED` : "ok" };
}

serveCommands({ fill, drain });
