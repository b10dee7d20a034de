/**
 * The subscribers of the HTTP benchmark: SSE streams that mostly just count bytes. A few are parsed, to check that
 * messages arrive without loss and in the same order.
 *
 *   connect {host, port, path, count, samples}   until every stream has a 200 response
 *   begin {base}                                 resets the counts; payload numbers below `base` do not count
 *   begin {base, schedule, unmeasured}           and times the deliveries after the first `unmeasured` messages
 *   report {} -> SseDrainReport
 */
import { once } from "node:events";
import { type ClientRequest, request } from "node:http";
import { connect as connectHttp2 } from "node:http2";
import type { Readable } from "node:stream";
import { createParser } from "eventsource-parser";
import { drainSocket } from "../../lib/drain-socket.ts";
import { serveCommands } from "../../lib/loader.ts";
import type { Address } from "../../lib/server.ts";
import { LatencyHistogram } from "../../lib/statistics.ts";
import { inParallel } from "../../lib/support.ts";
import { dial } from "../../lib/tls.ts";
import { drainHttp2 } from "../clients/drain-http2.ts";
import { type Latency, latencyOf } from "../clients/meter.ts";
import { dueMs, machineMs, type Schedule } from "../clients/schedule.ts";
import { type SequenceReport, SequenceTally, sequenceIn } from "../clients/sequence.ts";

export interface SseDrainReport {
  /** The bytes read by the streams that are not parsed. `drainedStreams` is their number. */
  readonly drainedBytes: number;
  readonly drainedStreams: number;
  /** The total bytes read by the parsed streams. */
  readonly sampledBytes: number;
  readonly samples: readonly SequenceReport[];
  /** The number of streams that the server closed. */
  readonly closed: number;
  /** The latency on the parsed streams, if the messages were published on a schedule. */
  readonly latency?: Latency;
}

interface BeginArgs {
  readonly base: number;
  readonly schedule?: Schedule;
  readonly unmeasured?: number;
}

interface ConnectArgs extends Address {
  readonly path: string;
  readonly count: number;
  readonly samples: number;
  /** The number of streams on each HTTP/2 connection. Without it, the streams use HTTP/1.1. */
  readonly http2Streams?: number;
}

const CONNECTS_AT_ONCE = 50;
const tallies: SequenceTally[] = [];
const sampledRequests: ClientRequest[] = [];
let drainedBytes = 0;
let drainedStreams = 0;
let sampledBytesBefore = 0;
let sampledHttp2Bytes = 0;
let closed = 0;
let begun: BeginArgs = { base: 0 };
const latencies = new LatencyHistogram();

function hear(tally: SequenceTally, sequence: number): void {
  const { base, schedule, unmeasured = 0 } = begun;
  tally.add(sequence);
  if (schedule !== undefined && sequence >= base + unmeasured)
    latencies.add(machineMs() - dueMs(schedule, sequence - base));
}

function sampledBytesNow(): number {
  return sampledRequests.reduce((sum, sampled) => sum + (sampled.socket?.bytesRead ?? 0), sampledHttp2Bytes);
}

function readStream(response: Readable, tally: SequenceTally): void {
  const parser = createParser({ onEvent: (event) => hear(tally, sequenceIn(event.data)) });
  response.setEncoding("utf8");
  response.on("data", (text: string) => parser.feed(text));
  response.once("close", () => {
    closed += 1;
  });
}

function openSampled(args: ConnectArgs): Promise<void> {
  return new Promise((resolve, reject) => {
    const { host, port, path } = args;
    const opened = request({
      host,
      port,
      path,
      headers: { accept: "text/event-stream" },
      createConnection: () => dial(args),
    });
    opened.once("error", reject);
    opened.once("response", (response) => {
      if (response.statusCode !== 200) return reject(new Error(`stream answered ${response.statusCode}`));
      const tally = new SequenceTally();
      tallies.push(tally);
      sampledRequests.push(opened);
      readStream(response, tally);
      resolve();
    });
    opened.end();
  });
}

function openDrained(args: ConnectArgs): Promise<void> {
  const head = `GET ${args.path} HTTP/1.1\r\nHost: ${args.host}:${args.port}\r\nAccept: text/event-stream\r\n\r\n`;
  return new Promise((resolve, reject) => {
    let answered = false;
    const onBytes = (buffer: Buffer, length: number): void => {
      drainedBytes += length;
      if (answered) return;
      answered = true;
      const status = buffer.toString("latin1", 0, Math.min(length, 12));
      if (status !== "HTTP/1.1 200") reject(new Error(`stream answered ${status}`));
      drainedStreams += 1;
      resolve();
    };
    const onClose = (): void => {
      closed += 1;
    };
    drainSocket(args, { onBytes, onClose }).then((socket) => socket.write(head), reject);
  });
}

/** The HTTP/2 flow-control window, which is as large as a browser's. */
const SAMPLED_WINDOW_BYTES = 6 * 2 ** 20;

async function openSampledHttp2(args: ConnectArgs): Promise<void> {
  const session = connectHttp2(`https://${args.host}:${args.port}`, {
    createConnection: () => dial(args, { ALPNProtocols: ["h2"] }),
    settings: { initialWindowSize: SAMPLED_WINDOW_BYTES },
  });
  await once(session, "connect");
  session.on("error", () => undefined).setLocalWindowSize(SAMPLED_WINDOW_BYTES);
  const stream = session.request({ ":path": args.path, accept: "text/event-stream" });
  const [{ ":status": status }] = await once(stream, "response");
  if (status !== 200) throw new Error(`stream answered ${status}`);
  const tally = new SequenceTally();
  tallies.push(tally);
  readStream(stream, tally);
  // Ignore errors, because a failed stream is also counted as closed. The events contain only ASCII.
  stream
    .on("error", () => undefined)
    .on("data", (text: string) => {
      sampledHttp2Bytes += text.length;
    });
}

async function openDrainedHttp2(args: ConnectArgs, streams: number): Promise<void> {
  await drainHttp2(args, args.path, streams, {
    onBytes: (length) => {
      drainedBytes += length;
    },
    onClose: () => {
      closed += 1;
    },
  });
  drainedStreams += streams;
}

/** Opens all streams. A server may write in connection order, so the parsed ones are spread evenly among them. */
function connect(args: ConnectArgs): Promise<unknown> {
  const { count, http2Streams } = args;
  const [samples, each] = [Math.min(args.samples, count), http2Streams ?? 1];
  const connections = samples + Math.ceil((count - samples) / each);
  const step = (connections - 1) / Math.max(samples - 1, 1);
  const sampled = new Set(Array.from({ length: samples }, (_, nth) => Math.round(nth * step)));
  let unopened = count - samples;
  return inParallel(connections, CONNECTS_AT_ONCE, (at) => {
    if (sampled.has(at)) return http2Streams === undefined ? openSampled(args) : openSampledHttp2(args);
    const streams = Math.min(each, unopened);
    unopened -= streams;
    return http2Streams === undefined ? openDrained(args) : openDrainedHttp2(args, streams);
  });
}

serveCommands({
  connect,
  begin: (args: BeginArgs) => {
    begun = args;
    latencies.clear();
    for (const tally of tallies) tally.begin(args.base);
    drainedBytes = 0;
    sampledBytesBefore = sampledBytesNow();
  },
  report: (): SseDrainReport => ({
    drainedBytes,
    drainedStreams,
    sampledBytes: sampledBytesNow() - sampledBytesBefore,
    samples: tallies.map((tally) => tally.report()),
    closed,
    ...(latencies.count > 0 && { latency: latencyOf(latencies) }),
  }),
});
