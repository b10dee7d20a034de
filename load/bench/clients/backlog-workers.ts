/**
 * Workers that acknowledge each message of a backlog, over MQTT or from a JetStream consumer. Neither uses a client
 * library, which would be the bottleneck, and both have at most 256 messages in flight.
 */
import type { Socket } from "node:net";
import type { Account } from "../../lib/accounts.ts";
import { drainSocket } from "../../lib/drain-socket.ts";
import { PUBLISH, pubackPacket, readPublish } from "../../lib/mqtt-packets.ts";
import { connectMqtt, type MqttSocket } from "../../lib/mqtt-socket.ts";
import type { Address } from "../../lib/server.ts";

export interface WorkerTerms extends Address {
  /** The name of the stream, and that of the consumer or share. */
  readonly stream: string;
  readonly group: string;
  readonly account?: Account | undefined;
}

/** Gets a buffer that is valid only during the call. A worker without it stalls, and acknowledges nothing. */
export type OnPayload = (payload: Buffer) => void;

const IN_FLIGHT = 256;
const PULL = IN_FLIGHT / 4;

/** Resumes a persistent session, which may have subscribed before. */
export function mqttWorker(terms: WorkerTerms, index: number, onPayload?: OnPayload): Promise<MqttSocket> {
  return connectMqtt({
    ...terms,
    clientId: `${terms.group}-${index}`,
    isClean: false,
    onClose: () => undefined,
    onPacket(firstByte, body, answers) {
      if (firstByte >> 4 !== PUBLISH || onPayload === undefined) return;
      const { payloadAt, packetId } = readPublish(firstByte, body);
      onPayload(body.subarray(payloadAt));
      answers.push(pubackPacket(packetId));
    },
  });
}

export async function natsWorker(terms: WorkerTerms, index: number, onPayload?: OnPayload): Promise<Socket> {
  const inbox = `inbox.${terms.group}.${index}`;
  const pull = (batch: number): string =>
    `PUB $JS.API.CONSUMER.MSG.NEXT.${terms.stream}.${terms.group} ${inbox} ${String(batch).length}\r\n${batch}\r\n`;
  let rest = Buffer.alloc(0);
  let received = 0;
  const onBytes = (buffer: Buffer, length: number): void => {
    const data =
      rest.length === 0 ? buffer.subarray(0, length) : Buffer.concat([rest, buffer.subarray(0, length)]);
    let answers = "";
    let at = 0;
    for (let end = data.indexOf("\r\n"); end >= 0; end = data.indexOf("\r\n", at)) {
      // A message begins with the line "MSG SUBJECT SID REPLY BYTES". A status has no reply subject.
      const [verb, , , ...more] = data.toString("latin1", at, end).split(" ");
      const next = verb === "MSG" ? end + Number(more.at(-1)) + 4 : end + 2;
      if (next > data.length) break;
      at = next;
      if (verb === "PING") answers += "PONG\r\n";
      if (verb !== "MSG" || more.length < 2 || onPayload === undefined) continue;
      onPayload(data.subarray(end + 2, next - 2));
      received += 1;
      answers += `PUB ${more[0]} 0\r\n\r\n${received % PULL === 0 ? pull(PULL) : ""}`;
    }
    rest = Buffer.from(data.subarray(at));
    if (answers !== "") socket.write(answers);
  };
  const socket = await drainSocket(terms, { onBytes, onClose: () => undefined });
  socket.write(`CONNECT {"verbose":false}\r\nSUB ${inbox} 1\r\n${pull(IN_FLIGHT)}`);
  return socket;
}
