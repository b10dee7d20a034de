/** The loads of a busy neighbour. This program runs one of them as fast as the broker allows, in its own process. */
import { once } from "node:events";
import type { Account } from "../../lib/accounts.ts";
import { HttpConnection, type Request } from "../../lib/http-client.ts";
import { serveCommands } from "../../lib/loader.ts";
import { PACKET_IDS, PUBACK, PUBLISH, publishPacket } from "../../lib/mqtt-packets.ts";
import { connectMqtt } from "../../lib/mqtt-socket.ts";
import type { Address } from "../../lib/server.ts";
import { delay } from "../../lib/support.ts";
import { LOADS, type Load, type LoadName, type LoadReport } from "./catalogue.ts";

interface Target {
  readonly load: LoadName;
  readonly mqtt: Address;
  readonly http: Address;
  readonly account?: Account | undefined;
  readonly qos: 0 | 1;
}

const WRITE_BYTES = 64 * 1024;
const RETAINED = 20_000;
const NDJSON = { "content-type": "application/x-ndjson" };
const RETRY_MS = 100;

const report: { -readonly [Field in keyof LoadReport]: number } = { done: 0, failures: 0 };

async function floodOverMqtt({ mqtt, account, qos }: Target, bytes: number, nth: number): Promise<void> {
  const payload = Buffer.alloc(bytes, "x");
  const count = Math.max(1, Math.floor(WRITE_BYTES / bytes));
  const { socket } = await connectMqtt({
    ...{ ...mqtt, account, clientId: `busy-${nth}` },
    onPacket(firstByte) {
      if (firstByte >> 4 === PUBACK) report.done += 1;
    },
    onClose: () => undefined,
  });
  const closed = once(socket, "close");
  const packetOf = (id: number): Buffer =>
    publishPacket(`busy/${nth}`, payload, qos === 0 ? undefined : 1 + (id % PACKET_IDS));
  const packetsFrom = (first: number): Buffer =>
    Buffer.concat(Array.from({ length: count }, (_, at) => packetOf(first + at)));
  let packets = packetsFrom(0);
  for (let sent = count; !socket.destroyed; sent += count) {
    await Promise.race([new Promise((resolve) => socket.write(packets, resolve)), closed]);
    if (qos === 1) packets = packetsFrom(sent);
  }
  throw new Error("the connection was closed");
}

async function repeatRequest({ http, account }: Target, messages: number, request: Request): Promise<void> {
  const connection = new HttpConnection({ ...http, login: account }, 120_000);
  try {
    while ((await connection.ask(...request)).status < 300) report.done += messages;
  } finally {
    connection.close();
  }
  throw new Error("a request was refused");
}

async function readRetained({ mqtt, account }: Target, nth: number): Promise<void> {
  let missing = RETAINED;
  const { promise, resolve, reject } = settleable();
  const { socket, subscribe } = await connectMqtt({
    ...{ ...mqtt, account, clientId: `busy-${nth}` },
    onPacket(firstByte) {
      if (firstByte >> 4 !== PUBLISH) return;
      report.done += 1;
      missing -= 1;
      if (missing === 0) resolve();
    },
    onClose: reject,
  });
  await Promise.all([subscribe("kept/#", 0), promise]).finally(() => socket.destroy());
}

function settleable(): { promise: Promise<void>; resolve: () => void; reject: (error: unknown) => void } {
  const ends = { resolve: (): void => undefined, reject: (_error: unknown): void => undefined };
  const promise = new Promise<void>((resolve, reject) => Object.assign(ends, { resolve, reject }));
  return { ...ends, promise };
}

/** Stores the retained messages, which are also the history that a load reads. */
async function store({ mqtt, account }: Target): Promise<void> {
  const { promise, resolve, reject } = settleable();
  let missing = RETAINED;
  const onPacket = (): void => {
    missing -= 1;
    if (missing === 0) resolve();
  };
  const { socket } = await connectMqtt({ ...mqtt, account, clientId: "filler", onPacket, onClose: reject });
  for (let at = 0; at < RETAINED; at += 1) {
    const packet = publishPacket(`kept/${at}`, Buffer.alloc(64, "x"), at + 1);
    // The lowest bit of the first byte is the retain flag.
    packet.writeUInt8(packet.readUInt8(0) | 1, 0);
    socket.write(packet);
  }
  await promise;
  socket.destroy();
}

function workOf(target: Target, load: Load): (nth: number) => Promise<void> {
  if (load.kind === "mqtt") return (nth) => floodOverMqtt(target, load.bytes, nth);
  if (load.kind === "retained") return (nth) => readRetained(target, nth);
  if (load.kind === "history")
    return () => repeatRequest(target, 1_000, ["GET", "/messages?topic=kept/%23&limit=1000"]);
  const body = Buffer.from(`${"1".repeat(load.bytes / load.lines - 1)}\n`.repeat(load.lines));
  return (nth) => repeatRequest(target, load.lines, ["POST", `/topics/busy%2F${nth}/messages`, body, NDJSON]);
}

serveCommands({
  async start(target: Target) {
    const load: Load = LOADS[target.load];
    if (load.kind === "retained" || load.kind === "history") await store(target);
    const work = workOf(target, load);
    const repeat = async (nth: number): Promise<never> => {
      for (;;)
        await work(nth).catch(() => {
          report.failures += 1;
          return delay(RETRY_MS);
        });
    };
    for (let nth = 0; nth < load.connections; nth += 1) void repeat(nth);
  },
  report: () => report,
});
