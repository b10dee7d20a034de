/** A fleet of MQTT 3.1.1 clients spread over the nodes. Pairs at QoS 1 have persistent sessions. */
import type { Socket } from "node:net";
import { PACKET_IDS, PUBACK, PUBLISH, pubackPacket, publishPacket } from "../../../lib/mqtt-packets.ts";
import { connectMqtt, type MqttOptions, type MqttSocket } from "../../../lib/mqtt-socket.ts";
import type { Address } from "../../../lib/server.ts";
import { numberedPayload, readSequence, SEQUENCE_AT, writeSequence } from "../../clients/sequence.ts";
import {
  BYSTANDER_SEQUENCE,
  type Clients,
  FIRST_SEQUENCE,
  FLEET_PAYLOAD_BYTES,
  type FleetEvents,
  nodeAt,
  type Plan,
} from "./plan.ts";

const ACKNOWLEDGEMENTS_PER_TURN = 16;
const PAYLOAD = Buffer.from(numberedPayload(BYSTANDER_SEQUENCE, FLEET_PAYLOAD_BYTES));

const qosOf = (firstByte: number): number => (firstByte >> 1) & 3;

/** A publisher's packet is built once, and copied for each message. */
function stamped(template: Buffer, count: number, sequence: number): Buffer {
  const bytes = Buffer.from(template);
  const payloadAt = bytes.length - FLEET_PAYLOAD_BYTES;
  if (qosOf(bytes.readUInt8(0)) > 0) bytes.writeUInt16BE((count % PACKET_IDS) + 1, payloadAt - 2);
  writeSequence(bytes, payloadAt + SEQUENCE_AT, sequence);
  return bytes;
}

/**
 * Defers PUBACKs so that reading comes first. A broadcast reaches thousands of subscribers at once, and a write after
 * each read would add the load generator's own time to the latency of all later reads.
 */
class LateAcknowledgements {
  readonly #due: (readonly [Socket, number])[] = [];
  #next = 0;

  add(socket: Socket, packetId: number): void {
    if (this.#due.push([socket, packetId]) === 1) setImmediate(this.#sendSome);
  }

  readonly #sendSome = (): void => {
    const some = this.#due.slice(this.#next, this.#next + ACKNOWLEDGEMENTS_PER_TURN);
    for (const [socket, packetId] of some) socket.write(pubackPacket(packetId));
    this.#next += some.length;
    if (this.#next < this.#due.length) setImmediate(this.#sendSome);
    else [this.#due.length, this.#next] = [0, 0];
  };
}

export class MqttClients implements Clients {
  readonly count: number;
  readonly #plan: Plan;
  readonly #nodes: readonly Address[];
  readonly #events: FleetEvents;
  readonly #late = new LateAcknowledgements();
  readonly #publishers: ({ readonly socket: Socket; readonly template: Buffer } | undefined)[];

  constructor(plan: Plan, nodes: readonly Address[], events: FleetEvents) {
    this.count = plan.publishers + plan.subscribers;
    this.#plan = plan;
    this.#nodes = nodes;
    this.#events = events;
    this.#publishers = Array.from({ length: plan.publishers });
  }

  async joinBystander(): Promise<() => void> {
    const { socket } = await this.#connect(0, "bystander", undefined, true);
    const template = publishPacket("bystander/state", PAYLOAD, 1);
    let sent = 0;
    return () => socket.write(stamped(template, sent++, BYSTANDER_SEQUENCE));
  }

  join(client: number): Promise<void> {
    const { publishers } = this.#plan;
    return client < publishers ? this.#joinPublisher(client) : this.#joinSubscriber(client - publishers);
  }

  publish(message: number): void {
    const { publishers } = this.#plan;
    const publisher = this.#publishers[message % publishers];
    const count = Math.floor(message / publishers);
    publisher?.socket.write(stamped(publisher.template, count, FIRST_SEQUENCE + message));
  }

  #connect(
    place: number,
    clientId: string,
    onPacket?: MqttOptions["onPacket"],
    isClean = this.#plan.shape !== "pairs" || this.#plan.isQos0 === true,
  ): Promise<MqttSocket> {
    const { host, port, localAddress } = nodeAt(this.#nodes, place);
    return connectMqtt({ host, port, localAddress, clientId, isClean, onPacket, onClose: this.#onClose });
  }

  readonly #onClose = (): void => this.#events.onFailure("a connection was closed");

  readonly #onAnswer = (firstByte: number): void => {
    if (firstByte >> 4 === PUBACK) this.#events.onAcknowledged();
  };

  async #joinPublisher(at: number): Promise<void> {
    const { socket } = await this.#connect(at, `publisher-${at}`, this.#onAnswer);
    const topic = this.#plan.shape === "broadcast" ? "fleet/all" : `fleet/${at}/state`;
    this.#publishers[at] = {
      socket,
      template: publishPacket(topic, PAYLOAD, this.#plan.isQos0 ? undefined : 1),
    };
  }

  async #joinSubscriber(at: number): Promise<void> {
    const { shape, isQos0 } = this.#plan;
    const qos = isQos0 ? 0 : 1;
    const onPacket = (firstByte: number, body: Buffer, answers: Buffer[]): void => {
      if (firstByte >> 4 !== PUBLISH) return;
      const payloadAt = body.length - FLEET_PAYLOAD_BYTES;
      const packetId = body.readUInt16BE(payloadAt - 2);
      if (qosOf(firstByte) !== qos) this.#events.onFailure(`a delivery was not at QoS ${qos}`);
      else if (qos === 1 && shape === "broadcast") this.#late.add(socket, packetId);
      else if (qos === 1) answers.push(pubackPacket(packetId));
      this.#events.onDelivered(at, readSequence(body, payloadAt + SEQUENCE_AT));
    };
    // In a cluster, the subscriber connects to a different node than its publisher.
    const { socket, subscribe } = await this.#connect(at + 1, `subscriber-${at}`, onPacket);
    await subscribe(
      shape === "pairs" ? `fleet/${at}/#` : shape === "share" ? "$share/all/fleet/#" : "fleet/all",
      qos,
    );
  }
}
