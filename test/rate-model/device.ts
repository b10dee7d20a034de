/** An MQTT client that carries out one device's part of a program. */
import {
  CONNACK,
  PUBACK,
  PUBCOMP,
  PUBLISH,
  PUBREC,
  PUBREL,
  readPublish,
  SUBACK,
} from "../../load/lib/mqtt-packets.ts";
import type { Cancel, Clock } from "../../src/base/runtime/clock.ts";
import type { ConnectionRecord, History, Message } from "./history.ts";
import { Link } from "./link.ts";
import type { ModelNode } from "./node.ts";
import { ackPacket, commandTopic, connectPacket, DISCONNECT, PINGREQ, subscribePacket } from "./packets.ts";
import type { Burst, Device, Visit } from "./program.ts";

/** The packet id of every SUBSCRIBE. Publishes use the lower ones. */
const SUBSCRIBE_ID = 65_535;

export class ModelDevice {
  isFinished = false;
  readonly #plan: Device;
  readonly #nodes: readonly ModelNode[];
  readonly #history: History;
  readonly #clock: Clock;
  /** The messages that await PUBACK or PUBREC, by packet id. */
  readonly #unacknowledged = new Map<number, Message>();
  /** The packet ids that await PUBCOMP. */
  readonly #unreleased = new Set<number>();
  #visits = 0;
  #messages = 0;
  #timers: Cancel[] = [];

  constructor(plan: Device, nodes: readonly ModelNode[], history: History, clock: Clock) {
    this.#plan = plan;
    this.#nodes = nodes;
    this.#history = history;
    this.#clock = clock;
    this.#planNext();
  }

  #planNext(): void {
    const visit = this.#plan.visits[this.#visits++];
    if (visit === undefined) this.isFinished = true;
    else this.#clock.after(visit.afterMs, () => this.#connect(visit));
  }

  #connect(visit: Visit): void {
    const device = this.#plan;
    if (this.#history.shutdown !== undefined) return;
    const name = `${device.name}.${this.#visits}`;
    const record: ConnectionRecord = {
      name,
      device,
      clientId: device.role === "evader" ? name : device.name,
      node: visit.node,
      begun: this.#history.note(
        name,
        `connects to node ${visit.node + 1}${visit.hasRebooted ? " after a reboot" : ""}`,
      ),
      publishes: [],
      requests: [],
      refusals: [],
      flushes: [],
      wills: [],
      lastSentMs: 0,
      notes: 0,
    };
    this.#history.connections.set(name, record);
    if (visit.hasRebooted) this.#messages = 0;
    if (visit.hasRebooted || device.resends === "never") {
      this.#unacknowledged.clear();
      this.#unreleased.clear();
    }
    const link: Link = new Link(record, this.#history, this.#clock, {
      received: (first, body) => this.#received(link, visit, first, body),
      closed: () => this.#leave(link, "closed by the server"),
    });
    this.#nodes[visit.node]?.server.attach(link.stream, name);
    link.request("CONNECT", connectPacket(record));
    if (device.pipelines) this.#begin(link, visit);
  }

  #begin(link: Link, visit: Visit): void {
    const { keepAliveSeconds, resends, isPersistent } = this.#plan;
    if (!isPersistent) this.#unreleased.clear();
    link.send(
      Buffer.concat([
        ...[...this.#unreleased].map((packetId) => ackPacket(0x62, packetId)),
        ...[...this.#unacknowledged.values()].map((message) =>
          link.publishPacket(message, resends === "with DUP"),
        ),
      ]),
    );
    if (keepAliveSeconds > 0)
      this.#timers.push(this.#clock.every(1_000 * keepAliveSeconds, () => link.request("PINGREQ", PINGREQ)));
    let atMs = 0;
    const later = (afterMs: number, task: () => void): void => {
      atMs += afterMs;
      this.#timers.push(this.#clock.after(atMs, task));
    };
    for (const burst of visit.bursts) later(burst.afterMs, () => this.#publish(link, burst));
    if (visit.lingerMs > 0) later(0, () => link.request("PINGREQ", PINGREQ));
    if (visit.subscribes)
      later(0, () => link.request("SUBSCRIBE", subscribePacket(this.#plan, SUBSCRIBE_ID)));
    later(visit.lingerMs, () => {
      if (visit.end === "disconnect") link.send(DISCONNECT);
      if (visit.end !== "kick" || !this.#nodes[visit.node]?.kick(link.record))
        this.#leave(link, visit.end === "kick" ? "close" : visit.end);
    });
  }

  #publish(link: Link, { count, qos: levels, payloadBytes }: Burst): void {
    const packets = Array.from({ length: count }, (_, index) => {
      const number = ++this.#messages;
      const qos = levels[index % levels.length] ?? 0;
      const message = {
        number,
        qos,
        packetId: 1 + ((number - 1) % (SUBSCRIBE_ID - 1)),
        payloadBytes,
        publishes: [],
      };
      if (qos > 0) this.#unacknowledged.set(message.packetId, message);
      return link.publishPacket(message, false);
    });
    link.send(Buffer.concat(packets));
  }

  #received(link: Link, visit: Visit, first: number, body: Buffer): void {
    switch (first >> 4) {
      case CONNACK:
        if (body[1] === 0 && !this.#plan.pipelines) this.#begin(link, visit);
        break;
      case PUBACK:
        this.#unacknowledged.delete(body.readUInt16BE(0));
        break;
      case PUBREC: {
        const packetId = body.readUInt16BE(0);
        this.#unacknowledged.delete(packetId);
        if ((body[2] ?? 0) >= 0x80) break;
        this.#unreleased.add(packetId);
        link.send(ackPacket(0x62, packetId));
        break;
      }
      case PUBCOMP:
        this.#unreleased.delete(body.readUInt16BE(0));
        break;
      case SUBACK:
        this.#nodes[visit.node]?.sendCommand(commandTopic(this.#plan));
        break;
      case PUBLISH:
        link.request("PUBREC", ackPacket(0x50, readPublish(first, body).packetId));
        break;
      case PUBREL:
        link.send(ackPacket(0x70, body.readUInt16BE(0)));
        break;
    }
  }

  #leave(link: Link, how: string): void {
    link.leave(how);
    for (const cancel of this.#timers.splice(0)) cancel();
    this.#planNext();
  }
}
