/**
 * A minimal durable MQTT broker, as a baseline for the cost of Node and the disk. It group-commits publishes, then
 * acknowledges and forwards them unchanged. It has no sessions, checks or retries. It supports only QoS 1, filters
 * that are a topic or its parent with "/#", and one shared subscription, which gets every message. FLOOR_LOG names the
 * file that it uses as a circular log. Prints {"msg":"ready","mqtt":"host:port"}.
 */
import { constants, fstatSync, openSync, write } from "node:fs";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { PacketReader, PUBLISH, packet, pubackPacket, readPublish } from "../../lib/mqtt-packets.ts";

const CONNECT = 1;
const SUBSCRIBE = 8;
const CONNACK = Buffer.from([0x20, 2, 0, 0]);
/** A SUBACK that grants QoS 1 for packet identifier 1. */
const SUBACK = Buffer.from([0x90, 3, 0, 1, 1]);

interface Publish {
  readonly from: Socket;
  readonly topic: string;
  readonly packetId: number;
  readonly bytes: Buffer;
}

const log = openSync(process.env["FLOOR_LOG"] ?? "", constants.O_WRONLY | constants.O_DSYNC);
const logBytes = fstatSync(log).size;
const byFilter = new Map<string, Socket[]>();
const share: Socket[] = [];
let unwritten: Publish[] = [];
let isBusy = false;
let logEnd = 0;
let shared = 0;

function passOn({ from, topic, packetId, bytes }: Publish): void {
  from.write(pubackPacket(packetId));
  if (share.length > 0) share[shared++ % share.length]?.write(bytes);
  const readers = byFilter.get(topic) ?? byFilter.get(`${topic.slice(0, topic.lastIndexOf("/"))}/#`);
  for (const reader of readers ?? []) reader.write(bytes);
}

function commit(): void {
  const group = unwritten;
  isBusy = group.length > 0;
  if (!isBusy) return;
  unwritten = [];
  const bytes = Buffer.concat(group.map((publish) => publish.bytes));
  if (logEnd + bytes.length > logBytes) logEnd = 0;
  write(log, bytes, 0, bytes.length, logEnd, (error, written) => {
    if (error !== null || written < bytes.length) throw error ?? new Error("the log took only a part");
    logEnd += written;
    group.forEach(passOn);
    commit();
  });
}

function subscribe(socket: Socket, body: Buffer): void {
  const filter = body.toString("utf8", 4, 4 + body.readUInt16BE(2));
  if (filter.startsWith("$share/")) share.push(socket);
  else if (byFilter.get(filter)?.push(socket) === undefined) byFilter.set(filter, [socket]);
  socket.write(SUBACK);
}

function take(socket: Socket, firstByte: number, body: Buffer): void {
  const type = firstByte >> 4;
  if (type === CONNECT) socket.write(CONNACK);
  else if (type === SUBSCRIBE) subscribe(socket, body);
  else if (type === PUBLISH) {
    const { topic, packetId } = readPublish(firstByte, body);
    unwritten.push({ from: socket, topic, packetId, bytes: packet(firstByte, body) });
    if (!isBusy) setImmediate(commit);
    isBusy = true;
  }
}

const ignore = (): void => undefined;
const server = createServer({ noDelay: true }, (socket) => {
  const reader = new PacketReader((firstByte, body) => take(socket, firstByte, body));
  socket.on("data", (chunk: Buffer) => reader.feed(chunk)).on("error", ignore);
});
server.listen({ port: 0, host: "127.0.0.1", backlog: 4_096 }, () => {
  console.log(JSON.stringify({ msg: "ready", mqtt: `127.0.0.1:${(server.address() as AddressInfo).port}` }));
});
