/**
 * The least that an MQTT server on Node's sockets can do: it accepts every CONNECT and SUBSCRIBE, and acknowledges a PUBLISH of QoS 1 after
 * one synchronous durable write to the file FLOOR_LOG. It checks, keeps and delivers nothing. Prints {"msg":"ready","mqtt":"host:port"}.
 */
import { constants, openSync, writeSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { PacketReader, PUBLISH, pubackPacket, readPublish } from "../lib/mqtt-packets.js";

const CONNECT = 1;
const SUBSCRIBE = 8;
const CONNACK = Buffer.from([0x20, 2, 0, 0]);
/** For packet identifier 1, at QoS 1. */
const SUBACK = Buffer.from([0x90, 3, 0, 1, 1]);

const log = openSync(process.env["FLOOR_LOG"] ?? "/dev/null", constants.O_WRONLY | constants.O_DSYNC);
let written = 0;

function answerTo(firstByte: number, body: Buffer): Buffer | null {
  const type = firstByte >> 4;
  if (type === CONNECT) return CONNACK;
  if (type === SUBSCRIBE) return SUBACK;
  if (type !== PUBLISH) return null;
  written += writeSync(log, body, 0, body.length, written);
  return pubackPacket(readPublish(firstByte, body).packetId);
}

const ignore = (): void => undefined;
const server = createServer({ noDelay: true }, (socket) => {
  const reader = new PacketReader((firstByte, body) => {
    const answer = answerTo(firstByte, body);
    if (answer !== null) socket.write(answer);
  });
  socket.on("data", (chunk: Buffer) => reader.feed(chunk)).on("error", ignore);
});
server.listen({ port: 0, host: "127.0.0.1", backlog: 4_096 }, () => {
  console.log(JSON.stringify({ msg: "ready", mqtt: `127.0.0.1:${(server.address() as AddressInfo).port}` }));
});
