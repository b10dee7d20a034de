/**
 * Generates HTTP publishes where wrk is not installed. Each keep-alive connection has one request in flight. Requests
 * are encoded by hand, and only the status and length of a response are parsed.
 *
 *   run {host, port, path, connections, payloadBytes, base, measureMs} -> HttpLoadReport
 *   follow ScheduleArgs -> Answers      on a schedule, over as many connections as that takes
 */
import type { Socket } from "node:net";
import { drainSocket } from "../../lib/drain-socket.ts";
import { serveCommands } from "../../lib/loader.ts";
import { LatencyHistogram } from "../../lib/statistics.ts";
import { delay, waitUntil } from "../../lib/support.ts";
import { AnswerReader } from "../clients/http-answers.ts";
import { type PostRoute, postOf } from "../clients/post.ts";
import { follow, type Schedule } from "../clients/schedule.ts";
import { numberedPayload, writeSequence } from "../clients/sequence.ts";
import { Pool } from "./fleet/stream-clients.ts";

const ANSWER_MS_MAX = 30_000;

export interface HttpLoadArgs extends PostRoute {
  readonly connections: number;
  readonly payloadBytes: number;
  /** The sequence number of the first payload. */
  readonly base: number;
  readonly measureMs: number;
}

export interface HttpLoadReport {
  /** The number of 2xx responses during the run. `refused` counts all other responses. */
  readonly answered: number;
  readonly refused: number;
  /** The number of connections that failed, or that the server closed. */
  readonly disconnected: number;
  readonly seconds: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
}

async function run(args: HttpLoadArgs): Promise<HttpLoadReport> {
  const latencies = new LatencyHistogram();
  const template = Buffer.from(postOf(args, numberedPayload(args.base, args.payloadBytes)));
  const sequenceAt = template.lastIndexOf(String(args.base));
  const sockets: Socket[] = [];
  let [sequence, answered, refused, running] = [args.base, 0, 0, true];

  const openConnection = async (): Promise<() => void> => {
    const reader = new AnswerReader();
    let sentAtMs = 0;
    const send = (): void => {
      const bytes = Buffer.from(template);
      writeSequence(bytes, sequenceAt, sequence);
      sequence += 1;
      sentAtMs = performance.now();
      socket.write(bytes);
    };
    const onBytes = (buffer: Buffer, length: number): void => {
      for (const status of reader.feed(buffer.toString("latin1", 0, length))) {
        if (!running) return;
        latencies.add(performance.now() - sentAtMs);
        if (status >= 200 && status < 300) answered += 1;
        else refused += 1;
        send();
      }
    };
    const socket = await drainSocket(args, { onBytes, onClose: () => undefined });
    sockets.push(socket);
    return send;
  };

  // Open all connections first. Publishes sent during other handshakes would be counted but not timed.
  const senders = await Promise.all(Array.from({ length: args.connections }, openConnection));
  const startedAt = performance.now();
  for (const send of senders) send();
  await delay(args.measureMs);
  running = false;
  const seconds = (performance.now() - startedAt) / 1000;
  const disconnected = sockets.filter((socket) => socket.destroyed).length;
  for (const socket of sockets) socket.destroy();
  return {
    answered,
    refused,
    disconnected,
    seconds,
    p50Ms: latencies.percentile(0.5),
    p99Ms: latencies.percentile(0.99),
    p999Ms: latencies.percentile(0.999),
  };
}

export type ScheduleArgs = PostRoute &
  Pick<HttpLoadArgs, "payloadBytes" | "base"> & { readonly schedule: Schedule };
export type Answers = Pick<HttpLoadReport, "answered" | "refused" | "disconnected">;

/** Publishes on a schedule. A publish that gets no response counts as refused, whatever the cause. */
async function runScheduled(args: ScheduleArgs): Promise<Answers> {
  const { schedule, base, payloadBytes } = args;
  let [answered, failed] = [0, 0];
  const pool = new Pool([args], { onAcknowledged: () => answered++, onFailure: () => failed++ });
  await pool.open();
  await follow(schedule, (message) => pool.send(postOf(args, numberedPayload(base + message, payloadBytes))));
  await waitUntil(() => answered + failed >= schedule.messages, ANSWER_MS_MAX);
  return { answered, refused: schedule.messages - answered, disconnected: 0 };
}

serveCommands({ run, follow: runScheduled });
