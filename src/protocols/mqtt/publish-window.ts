/**
 * A client's publishes, and a kept session's PUBRELs, that wait for commit. Their acknowledgements keep the order of arrival (MQTT-4.6.0-2 to
 * 4.6.0-4), and all that one log entry settles share one write.
 */
import type { CommandResult } from "../../state-machine/effects.js";
import { ACK_BYTES_MAX, type AckType, encodeAckWithProperties, writeAck } from "./packets/acknowledgement.js";
import type { ProtocolLevel } from "./packets/protocol.js";
import { Reason } from "./packets/reason-codes.js";

/** The facts needed to refuse and log a message. */
export interface ReceivedMessage {
  /** The type of its acknowledgement; 0 at QoS 0. */
  readonly type: AckType | 0;
  readonly packetId: number;
  readonly topic: string;
  readonly payloadBytes: number;
}

/** How a publish is refused, or a conditional one is answered. */
export interface PublishAnswer {
  readonly reason: Reason;
  /** "" for none. */
  readonly reasonString: string;
  readonly userProperty?: readonly [name: string, value: string];
}

export interface PublishWindowOptions {
  readonly level: ProtocolLevel;
  readonly publishesMax: number;
  readonly bytesMax: number;
  /** A packet was settled: the owner should call `flush` soon. */
  readonly onSettled: () => void;
  /** A packet's command failed. Returns the answer; `null` for none. */
  readonly onFailed: (
    message: ReceivedMessage,
    failed: Extract<CommandResult, { kind: "failed" }>,
  ) => PublishAnswer | null;
}

export interface Settled {
  /** PUBACKs, PUBRECs and PUBCOMPs, or `null` when there is none to send. */
  readonly acknowledgements: Buffer | null;
  /** Messages and payload bytes that were published. */
  readonly messages: number;
  readonly bytes: number;
}

/** "answered": acknowledged, but no new message was published. "refused": not answered. */
type Outcome = "open" | "published" | "answered" | "refused";

/** A packet in a list that is linked from the oldest to the newest, so that an idle client holds nothing. */
interface Waiting extends ReceivedMessage {
  outcome: Outcome;
  /** `null` for plain success. */
  answer: PublishAnswer | null;
  next: Waiting | null;
}

export class PublishWindow {
  readonly #options: PublishWindowOptions;
  #oldest: Waiting | null = null;
  #newest: Waiting | null = null;
  #packets = 0;
  #payloadBytes = 0;
  /** The topics of messages that the client has to send again. It must repeat their successors too, or those would end up older. */
  #resentTopics: Set<string> | null = null;

  constructor(options: PublishWindowOptions) {
    this.#options = options;
  }

  /** Nothing waits for commit. */
  get isEmpty(): boolean {
    return this.#packets === 0;
  }

  /** Past a ceiling: the client should not be read. */
  get isFull(): boolean {
    const { publishesMax, bytesMax } = this.#options;
    return this.#packets >= publishesMax || this.#payloadBytes >= bytesMax;
  }

  /** At most half full: reading may resume. */
  get hasRoom(): boolean {
    const { publishesMax, bytesMax } = this.#options;
    return this.#packets <= publishesMax / 2 && this.#payloadBytes <= bytesMax / 2;
  }

  /** Adds a packet to be answered with `type` (0 at QoS 0). Returns the callback for its command. PUBREL has no topic. */
  open(
    type: AckType | 0,
    packetId: number,
    payloadBytes: number,
    topic = "",
  ): (result: CommandResult, answer?: PublishAnswer) => void {
    const packet = this.#add(type, packetId, payloadBytes, topic);
    return (result, answer) => this.#settle(packet, result, answer);
  }

  /** Adds a packet that needs no commit; its answer still waits for the earlier ones. */
  answer(type: AckType, packetId: number, answer: PublishAnswer | null = null): void {
    const packet = this.#add(type, packetId, 0, "");
    packet.outcome = "answered";
    packet.answer = answer;
    this.#options.onSettled();
  }

  /** Removes the settled packets before the oldest open one. */
  flush(): Settled {
    const first = this.#oldest;
    let packet = first;
    let acknowledged = 0;
    let messages = 0;
    let bytes = 0;
    for (; packet !== null && packet.outcome !== "open"; packet = packet.next) {
      this.#packets -= 1;
      this.#payloadBytes -= packet.payloadBytes;
      if (this.#resentTopics?.has(packet.topic)) packet.outcome = "refused";
      if (packet.type !== 0 && packet.outcome !== "refused") acknowledged += 1;
      else if (packet.type !== 0) this.#resentTopics = (this.#resentTopics ?? new Set()).add(packet.topic);
      if (packet.outcome !== "published") continue;
      messages += 1;
      bytes += packet.payloadBytes;
    }
    this.#oldest = packet;
    if (packet === null) this.#newest = null;
    const acknowledgements = acknowledged === 0 ? null : this.#acknowledgements(first, acknowledged);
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
      answer: null,
      next: null,
    };
    if (this.#newest === null) this.#oldest = packet;
    else this.#newest.next = packet;
    this.#newest = packet;
    this.#packets += 1;
    this.#payloadBytes += payloadBytes;
    return packet;
  }

  #settle(packet: Waiting, result: CommandResult, answer: PublishAnswer | undefined): void {
    if (answer !== undefined) {
      packet.answer = answer;
      packet.outcome = result.kind === "failed" ? "answered" : "published";
    } else if (result.kind === "failed") {
      const { type, packetId, topic, payloadBytes } = packet;
      packet.answer = this.#options.onFailed({ type, packetId, topic, payloadBytes }, result);
      packet.outcome = packet.answer === null ? "refused" : "answered";
    } else {
      const isNew = (result.kind === "published" || result.kind === "delayed") && !result.replayed;
      packet.outcome = isNew ? "published" : "answered";
    }
    this.#options.onSettled();
  }

  /** Encodes the `count` answers of the packets from `first` up to the oldest that still waits. */
  #acknowledgements(first: Waiting | null, count: number): Buffer {
    const { level } = this.#options;
    const parts: Buffer[] = [];
    let bytes = Buffer.allocUnsafe(count * ACK_BYTES_MAX);
    let at = 0;
    for (let packet = first; packet !== null && packet !== this.#oldest; packet = packet.next) {
      const { type, packetId, outcome, answer } = packet;
      if (type === 0 || outcome === "refused") continue;
      if (answer === null || (answer.reasonString === "" && answer.userProperty === undefined)) {
        at = writeAck(bytes, at, level, type, packetId, answer?.reason ?? Reason.Success);
        continue;
      }
      parts.push(
        bytes.subarray(0, at),
        encodeAckWithProperties(type, packetId, answer.reason, answer.reasonString, answer.userProperty),
      );
      bytes = bytes.subarray(at);
      at = 0;
    }
    const rest = bytes.subarray(0, at);
    return parts.length === 0 ? rest : Buffer.concat([...parts, rest]);
  }
}

/** Unlinks the packets before `end`: a callback that is still held would keep all later ones alive. */
function forget(first: Waiting | null, end: Waiting | null): void {
  for (let packet = first; packet !== null && packet !== end; ) {
    const { next } = packet;
    packet.next = null;
    packet.answer = null;
    packet = next;
  }
}
