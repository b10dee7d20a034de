/**
 * A load generator whose clients each update one value repeatedly with compare-and-swap. It encodes MQTT, HTTP and NATS
 * by hand, because different client libraries would take different amounts of CPU time from the servers. It takes this
 * command:
 *
 *   run ConditionalArgs -> ConditionalReport
 */

import { drainSocket } from "../../lib/drain-socket.ts";
import { serveCommands } from "../../lib/loader.ts";
import {
  CONNACK,
  connectPacket,
  NO_PROPERTIES,
  PacketReader,
  PUBACK,
  packet,
  text,
} from "../../lib/mqtt-packets.ts";
import { CONFLICT, MQTT_CONFLICT } from "../../lib/retained-api.ts";
import type { Address } from "../../lib/server.ts";
import { LatencyHistogram } from "../../lib/statistics.ts";
import { AnswerReader, statusOf } from "../clients/http-answers.ts";
import { type Metered, meter, type Timing } from "../clients/meter.ts";
import { numberedPayload, WARM_UP_BASE } from "../clients/sequence.ts";
import type { Buckets } from "../stores/store.ts";

export interface ConditionalArgs extends Address, Timing {
  readonly protocol: Buckets["protocol"];
  readonly bucket: string;
  readonly writers: number;
  readonly payloadBytes: number;
}

export interface ConditionalReport {
  readonly figures: Metered;
  /** The number of acknowledged writes, including the warm-up. */
  readonly acknowledged: number;
}

/** The new version, or `null` for an unmet condition. */
type Outcome = string | null;

interface Wire {
  readonly greeting: Buffer | string;
  /** Encodes a conditional write. With the version `null`, it requires that no value exists. */
  encode(version: string | null, payload: string): Buffer | string;
  /** Parses received bytes. Throws for a response that is neither a success nor a conflict. */
  feed(bytes: Buffer): void;
}

type WireOf = (
  bucket: string,
  key: number,
  events: { onOutcome(outcome: Outcome): void; send(text: string): void },
) => Wire;

function versionIn(answer: string, pattern: RegExp): string {
  const version = pattern.exec(answer)?.[1];
  if (version === undefined) throw new Error(`a write was answered with ${JSON.stringify(answer)}`);
  return version;
}

const http: WireOf = (bucket, key, { onOutcome }) => {
  const head = `POST /topic/messages?topic=${bucket}/${key}&retain=true HTTP/1.1\r\nHost: localhost`;
  const reader = new AnswerReader();
  return {
    greeting: "",
    encode: (version, payload) =>
      `${head}\r\n${version === null ? "If-None-Match: *" : `If-Match: "${version}"`}\r\nContent-Length: ${payload.length}\r\n\r\n${payload}`,
    feed(bytes) {
      for (const answer of reader.take(bytes.toString("latin1")))
        onOutcome(statusOf(answer) === CONFLICT ? null : versionIn(answer, /"id":"([^"]+)"/));
    },
  };
};

const RETAINED_AT_QOS_1 = 0x33;
const USER_PROPERTY = 0x26;

/** Writes over MQTT 5 with a clean session. The packet identifier is always 1. */
const mqtt: WireOf = (bucket, key, { onOutcome }) => {
  const head = Buffer.concat([text(`${bucket}/${key}`), Buffer.of(0, 1)]);
  const [ifMatch, ifNoneMatch] = [text("jangada-if-match"), text("jangada-if-none-match")];
  const reader = new PacketReader((firstByte, body) => {
    if (firstByte >> 4 === CONNACK && body[1] === 0) return;
    const isConflict = firstByte >> 4 === PUBACK && body[2] === MQTT_CONFLICT;
    onOutcome(isConflict ? null : versionIn(body.toString("latin1"), /jangada-version..([\w-]+)/s));
  });
  return {
    greeting: connectPacket(`${bucket}-${key}`, true, undefined, NO_PROPERTIES),
    encode(version, payload) {
      const [name, value] = [version === null ? ifNoneMatch : ifMatch, text(version ?? "*")];
      const properties = Buffer.from([1 + name.length + value.length, USER_PROPERTY]);
      return packet(RETAINED_AT_QOS_1, head, properties, name, value, Buffer.from(payload));
    },
    feed: (bytes) => reader.feed(bytes),
  };
};

const NATS_CONFLICT = '"err_code":10071';
/** NATS may return this error for a key just after it has acknowledged the previous write. The write then has to be sent again. */
const NATS_KEY_BUSY = '"err_code":10164';

/** Sends the same frames as `update(key, value, revision)` of the NATS key-value clients. */
const nats: WireOf = (bucket, key, { onOutcome, send }) => {
  const inbox = `_INBOX.${bucket}.${key}`;
  let [rest, sent] = ["", ""];
  return {
    greeting: `CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\nSUB ${inbox} 1\r\n`,
    encode(version, payload) {
      const headers = `NATS/1.0\r\nNats-Expected-Last-Subject-Sequence: ${version ?? 0}\r\n\r\n`;
      sent = `HPUB $KV.${bucket}.${key} ${inbox} ${headers.length} ${headers.length + payload.length}\r\n${headers}${payload}\r\n`;
      return sent;
    },
    feed(bytes) {
      const lines = (rest + bytes.toString("latin1")).split("\r\n");
      rest = lines.pop() ?? "";
      for (const line of lines) {
        if (line === "PING") send("PONG\r\n");
        else if (line.includes(NATS_KEY_BUSY)) send(sent);
        else if (!/^(MSG|INFO) /.test(line))
          onOutcome(line.includes(NATS_CONFLICT) ? null : versionIn(line, /"seq": ?([1-9]\d*)/));
      }
    },
  };
};

type Write = (...write: Parameters<Wire["encode"]>) => Promise<Outcome>;

async function connect(args: ConditionalArgs, key: number): Promise<Write> {
  let waiting: { resolve(outcome: Outcome): void; reject(error: unknown): void } | undefined;
  const wire: Wire = { http, mqtt, nats }[args.protocol](args.bucket, key, {
    onOutcome: (outcome) => waiting?.resolve(outcome),
    send: (line) => void socket.write(line),
  });
  const socket = await drainSocket(args, {
    onBytes(buffer, length) {
      try {
        wire.feed(buffer.subarray(0, length));
      } catch (error) {
        waiting?.reject(error);
      }
    },
    onClose: () => waiting?.reject(new Error("the connection closed")),
  });
  socket.setNoDelay().write(wire.greeting);
  return (version, payload) =>
    new Promise((resolve, reject) => {
      waiting = { resolve, reject };
      socket.write(wire.encode(version, payload));
    });
}

async function run(args: ConditionalArgs): Promise<ConditionalReport> {
  const writers = await Promise.all(Array.from({ length: args.writers }, (_, key) => connect(args, key)));
  const latencies = new LatencyHistogram();
  let acknowledged = 0;
  let goesOn = true;
  const keepWriting = async (write: Write): Promise<void> => {
    let stale: Outcome = null;
    for (let version: Outcome = null; goesOn; acknowledged++) {
      const sentAtMs = performance.now();
      stale = version;
      version = await write(version, numberedPayload(WARM_UP_BASE + acknowledged, args.payloadBytes));
      if (version === null) throw new Error("the current version was refused");
      latencies.add(performance.now() - sentAtMs);
    }
    if ((await write(stale, "stale")) !== null) throw new Error("a stale version was accepted");
  };
  const metered = meter(args, () => acknowledged, latencies).finally(() => {
    goesOn = false;
  });
  await Promise.all(writers.map(keepWriting));
  return { figures: await metered, acknowledged };
}

serveCommands({ run });
