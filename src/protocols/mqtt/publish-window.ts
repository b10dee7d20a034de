/**
 * Tracks a client's publishes, and a persistent session's PUBREL packets, while they wait for commit.
 * Acknowledgements are sent in order of arrival (MQTT-4.6.0-2 to 4.6.0-4), and all that result from one log
 * entry share one write.
 */

import type { CommandResult, Failed } from "../../state-machine/effects.ts";
import {
  ACK_BYTES_MAX,
  ACK_BYTES_MIN,
  type AckType,
  encodeAckWithProperties,
  writeAck,
} from "./packets/acknowledgement.ts";
import { PacketType, type ProtocolLevel } from "./packets/protocol.ts";
import type { MessageFault } from "./packets/publish.ts";
import { Reason } from "./packets/reason-codes.ts";

/** The details of a received message that are needed to reject and log it. */
export interface ReceivedMessage {
  /** The packet type with which the message is acknowledged, or 0 at QoS 0. */
  readonly type: AckType | 0;
  readonly packetId: number;
  readonly topic: string;
  readonly payloadBytes: number;
}

/** The contents of the acknowledgement for a rejected or conditional publish. */
export interface PublishAck {
  readonly reason: Reason;
  /** The Reason String, or "" to send none. */
  readonly reasonString: string;
  readonly userProperty?: readonly [name: string, value: string];
}

/**
 * The response to a packet that has failed. "refused" means none, because the connection closes and the client has to
 * resend the packet.
 */
export type Rejection = PublishAck | "refused";

/** The result of a command. A dead letter may have one of MQTT's own error codes. */
type PublishResult =
  | CommandResult
  | { readonly kind: "dead-lettered"; readonly code: MessageFault["code"]; readonly reason: string };

export interface PublishWindowOwner {
  readonly level: ProtocolLevel;
  readonly publishesMax: number;
  /**
   * Called when one of the client's PUBLISH or PUBREL packets has been committed or rejected. The callback
   * should schedule `flush`, which produces the acknowledgements.
   */
  onSettled(): void;
  /** Called when a packet's command has failed. */
  onFailed(message: ReceivedMessage, failed: Failed): Rejection;
  /** Called when a message was stored as a dead letter, because its publisher cannot be told of a refusal. */
  onDeadLettered(message: ReceivedMessage, fault: MessageFault): void;
}

export interface SettledPublishes {
  /** The encoded PUBACK, PUBREC and PUBCOMP packets, or `null` if there are none to send. */
  readonly acknowledgements: Buffer | null;
  /** The number of messages that were published. `bytes` is the total size of their payloads. */
  readonly messages: number;
  readonly bytes: number;
}

/**
 * The state of a received packet:
 *
 * - "open": its command has no result yet.
 * - "published": it published a new message.
 * - "answered": it is acknowledged, but published no new message.
 * - "refused": it is not acknowledged (see `Rejection`).
 */
type Outcome = "open" | "published" | "answered" | "refused";

/**
 * A received packet that awaits its acknowledgement. The packets form a linked list from oldest to newest,
 * which uses no memory for an idle client.
 */
interface Waiting extends ReceivedMessage {
  outcome: Outcome;
  /** The reason code and properties of the acknowledgement, or `null` for a plain success. */
  ack: PublishAck | null;
  /** The next repeat of this QoS 2 PUBLISH, which gets the same response. */
  repeat: Waiting | null;
  next: Waiting | null;
}

export class PublishWindow {
  readonly #owner: PublishWindowOwner;
  #oldest: Waiting | null = null;
  #newest: Waiting | null = null;
  #packets = 0;
  /**
   * The topics on which one of the client's publishes failed and was left unacknowledged, to make the client
   * resend it. Its later publishes to these topics are left unacknowledged too. The client then resends them
   * all, in their original order.
   */
  #resentTopics: Set<string> | null = null;

  constructor(owner: PublishWindowOwner) {
    this.#owner = owner;
  }

  /** Whether no packets are waiting for commit. */
  get isEmpty(): boolean {
    return this.#packets === 0;
  }

  /** Whether the limit on pending packets is reached, so that reading from the client should pause. */
  get isFull(): boolean {
    return this.#packets >= this.#owner.publishesMax;
  }

  /** Whether the pending packets are down to half their limit, so that reading from the client may resume. */
  get hasCapacity(): boolean {
    return this.#packets <= this.#owner.publishesMax / 2;
  }

  /**
   * Adds a packet that will be acknowledged with the packet type `type` (0 at QoS 0). Returns the callback
   * for its command's result. `topic` is omitted for PUBREL.
   */
  open(
    type: AckType | 0,
    packetId: number,
    payloadBytes: number,
    topic = "",
  ): (result: PublishResult, ack?: PublishAck) => void {
    const packet = this.#add(type, packetId, payloadBytes, topic);
    return (result, ack) => this.#settle(packet, result, ack);
  }

  /**
   * Queues the acknowledgement of a packet that needs no commit. It is still sent after those of earlier
   * packets.
   */
  ack(type: AckType, packetId: number, ack: PublishAck): void {
    const packet = this.#add(type, packetId, 0, "");
    packet.outcome = "answered";
    packet.ack = ack;
    this.#owner.onSettled();
  }

  /**
   * Queues the PUBREC for a repeat of a QoS 2 PUBLISH. If the first one is still in the window, it may yet fail, so the
   * repeat gets the same response.
   */
  ackRepeat(packetId: number): void {
    let previous: Waiting | null = null;
    for (let packet = this.#oldest; packet !== null; packet = packet.next)
      if (packet.type === PacketType.Pubrec && packet.packetId === packetId) previous = packet;
    const repeat = this.#add(PacketType.Pubrec, packetId, 0, previous?.topic ?? "");
    repeat.outcome = "answered";
    if (previous !== null) previous.repeat = repeat;
    this.#owner.onSettled();
  }

  /**
   * Removes the completed packets from the front of the queue, and returns their acknowledgements and totals.
   */
  flush(): SettledPublishes {
    const first = this.#oldest;
    let packet = first;
    let ackBytes = 0;
    let messages = 0;
    let bytes = 0;
    for (; packet !== null && packet.outcome !== "open"; packet = packet.next) {
      this.#packets -= 1;
      if (this.#resentTopics?.has(packet.topic)) packet.outcome = "refused";
      if (packet.repeat !== null) shareResponse(packet.repeat, packet);
      if (packet.type !== 0 && packet.outcome !== "refused")
        ackBytes += packet.ack === null ? ACK_BYTES_MIN : ACK_BYTES_MAX;
      else if (packet.type !== 0) this.#resentTopics = (this.#resentTopics ?? new Set()).add(packet.topic);
      if (packet.outcome !== "published") continue;
      messages += 1;
      bytes += packet.payloadBytes;
    }
    this.#oldest = packet;
    if (packet === null) this.#newest = null;
    const acknowledgements = ackBytes === 0 ? null : this.#acknowledgements(first, ackBytes);
    forget(first, packet);
    return { acknowledgements, messages, bytes };
  }

  #add(type: AckType | 0, packetId: number, payloadBytes: number, topic: string): Waiting {
    const packet: Waiting = {
      type,
      packetId,
      topic,
      payloadBytes,
      outcome: "open",
      ack: null,
      repeat: null,
      next: null,
    };
    if (this.#newest === null) this.#oldest = packet;
    else this.#newest.next = packet;
    this.#newest = packet;
    this.#packets += 1;
    return packet;
  }

  #settle(packet: Waiting, result: PublishResult, ack: PublishAck | undefined): void {
    if (ack !== undefined) {
      packet.ack = ack;
      packet.outcome = result.kind === "failed" ? "answered" : "published";
    } else if (result.kind === "failed") {
      const { type, packetId, topic, payloadBytes } = packet;
      const rejection = this.#owner.onFailed({ type, packetId, topic, payloadBytes }, result);
      packet.ack = typeof rejection === "string" ? null : rejection;
      packet.outcome = typeof rejection === "string" ? rejection : "answered";
    } else {
      if (result.kind === "dead-lettered")
        this.#owner.onDeadLettered(packet, { code: result.code, detail: result.reason });
      const isNew = (result.kind === "published" || result.kind === "delayed") && !result.replayed;
      packet.outcome = isNew ? "published" : "answered";
    }
    this.#owner.onSettled();
  }

  /**
   * Encodes PUBACK, PUBREC and PUBCOMP packets into one buffer. It walks the list of received packets
   * from `first`, and stops at the first one that still awaits its commit. `ackBytes` must suffice for the
   * acknowledgements that have no properties.
   */
  #acknowledgements(first: Waiting | null, ackBytes: number): Buffer {
    const { level } = this.#owner;
    const parts: Buffer[] = [];
    let bytes = Buffer.allocUnsafe(ackBytes);
    let at = 0;
    for (let packet = first; packet !== null && packet !== this.#oldest; packet = packet.next) {
      const { type, packetId, outcome, ack } = packet;
      if (type === 0 || outcome === "refused") continue;
      if (ack === null || (ack.reasonString === "" && ack.userProperty === undefined)) {
        at = writeAck(bytes, at, level, type, packetId, ack?.reason ?? Reason.Success);
        continue;
      }
      parts.push(
        bytes.subarray(0, at),
        encodeAckWithProperties(type, packetId, ack.reason, ack.reasonString, ack.userProperty),
      );
      bytes = bytes.subarray(at);
      at = 0;
    }
    const rest = at === bytes.length ? bytes : bytes.subarray(0, at);
    return parts.length === 0 ? rest : Buffer.concat([...parts, rest]);
  }
}

function shareResponse(repeat: Waiting, { outcome, ack }: Waiting): void {
  repeat.ack = ack;
  repeat.outcome = outcome === "published" ? "answered" : outcome;
}

/**
 * Unlinks the packets from `first` up to `end`. A callback that still references one packet would otherwise
 * keep all later packets from being garbage collected.
 */
function forget(first: Waiting | null, end: Waiting | null): void {
  for (let packet = first; packet !== null && packet !== end;) {
    const { next } = packet;
    packet.next = null;
    packet.ack = null;
    packet.repeat = null;
    packet = next;
  }
}
