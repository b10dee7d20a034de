/**
 * QoS 2 from end to end: one publisher, one subscriber, each perhaps on a node of its own. A slot of the window is free again when the
 * publisher has PUBCOMP and the subscriber has the message and PUBREL for it; latency is from PUBLISH to that PUBREL, which is when an
 * application may have it.
 *
 *   run Qos2Args -> Qos2Report
 */
import type { Socket } from "node:net";
import { serveCommands } from "../../lib/loader.js";
import { PUBCOMP, PUBLISH, PUBREC, PUBREL, publishPacket, readPublish } from "../../lib/mqtt-packets.js";
import { connectMqtt } from "../../lib/mqtt-socket.js";
import type { Address } from "../../lib/server.js";
import { LatencyHistogram } from "../../lib/statistics.js";
import { waitUntil } from "../../lib/support.js";
import { type Metered, meter, type Timing } from "../clients/meter.js";
import {
  numberedPayload,
  readSequence,
  SEQUENCE_AT,
  SequenceTally,
  WARM_UP_BASE,
  writeSequence,
} from "../clients/sequence.js";

export interface Qos2Args extends Timing {
  readonly publisher: Address;
  readonly subscriber: Address;
  readonly topic: string;
  /** The most messages that are under way. */
  readonly window: number;
  readonly payloadBytes: number;
}

export interface Qos2Report {
  readonly figures: Metered;
  readonly published: number;
  readonly delivered: number;
  readonly doubled: number;
  readonly inOrder: boolean;
  readonly failure: string | null;
}

const DRAIN_MS = 15_000;
const PUBREL_FIRST = 0x62;

const answer = (first: number, packetId: number): Buffer =>
  Buffer.from([first, 2, packetId >> 8, packetId & 255]);

class Exchange {
  readonly latencies = new LatencyHistogram();
  readonly tally = new SequenceTally();
  readonly #args: Qos2Args;
  readonly #packet: Buffer;
  readonly #payloadAt: number;
  readonly #sequenceOf = new Map<number, number>();
  readonly #sentAtMs = new Map<number, number>();
  #publisher: Socket | undefined;
  #publishing = false;
  #acknowledged = 0;
  #last = -1;
  published = 0;
  delivered = 0;
  inOrder = true;
  failure: string | null = null;

  constructor(args: Qos2Args) {
    this.#args = args;
    this.#packet = publishPacket(
      args.topic,
      Buffer.from(numberedPayload(WARM_UP_BASE, args.payloadBytes)),
      1,
    );
    this.#packet[0] = 0x34;
    this.#payloadAt = this.#packet.length - args.payloadBytes;
    this.tally.begin(WARM_UP_BASE);
  }

  async open(): Promise<void> {
    const { publisher, subscriber, topic } = this.#args;
    const sessionOf = (role: string) => ({
      clientId: `${topic}-${role}`,
      isClean: false,
      onClose: (): void => {
        this.failure ??= `the ${role}'s connection closed`;
        this.#publishing = false;
      },
    });
    const [onDelivery, onAnswer] = [this.#onDelivery.bind(this), this.#onAnswer.bind(this)];
    const reader = await connectMqtt({ ...subscriber, ...sessionOf("subscriber"), onPacket: onDelivery });
    await reader.subscribe(topic, 2);
    const writer = await connectMqtt({ ...publisher, ...sessionOf("publisher"), onPacket: onAnswer });
    this.#publisher = writer.socket;
  }

  start(): void {
    this.#publishing = true;
    this.#fill();
  }

  async finish(): Promise<void> {
    this.#publishing = false;
    const isDone = (): boolean => this.delivered >= this.published && this.#acknowledged >= this.published;
    await waitUntil(() => isDone() || this.failure !== null, DRAIN_MS);
  }

  /** As many as there is room for, by the slower of the two ends; in one write. */
  #fill(): void {
    const underWay = this.published - Math.min(this.delivered, this.#acknowledged);
    const count = this.#args.window - underWay;
    if (!this.#publishing || count <= 0) return;
    const size = this.#packet.length;
    const bytes = Buffer.allocUnsafe(size * count);
    const nowMs = performance.now();
    for (let at = 0; at < count; at++) {
      const sequence = WARM_UP_BASE + this.published;
      this.#packet.copy(bytes, at * size);
      bytes.writeUInt16BE((this.published % 65_535) + 1, at * size + this.#payloadAt - 2);
      writeSequence(bytes, at * size + this.#payloadAt + SEQUENCE_AT, sequence);
      this.#sentAtMs.set(sequence, nowMs);
      this.published += 1;
    }
    this.#publisher?.write(bytes);
  }

  #onAnswer(firstByte: number, body: Buffer, answers: Buffer[]): void {
    const type = firstByte >> 4;
    if (type === PUBREC) answers.push(answer(PUBREL_FIRST, body.readUInt16BE(0)));
    if (type !== PUBCOMP) return;
    this.#acknowledged += 1;
    this.#fill();
  }

  #onDelivery(firstByte: number, body: Buffer, answers: Buffer[]): void {
    const type = firstByte >> 4;
    if (type === PUBLISH) {
      const { packetId, payloadAt } = readPublish(firstByte, body);
      this.#sequenceOf.set(packetId, readSequence(body, payloadAt + SEQUENCE_AT));
      answers.push(answer(PUBREC << 4, packetId));
    }
    if (type !== PUBREL) return;
    const packetId = body.readUInt16BE(0);
    answers.push(answer(PUBCOMP << 4, packetId));
    const sequence = this.#sequenceOf.get(packetId);
    if (sequence === undefined) return;
    this.#sequenceOf.delete(packetId);
    this.#release(sequence);
  }

  #release(sequence: number): void {
    this.latencies.add(performance.now() - (this.#sentAtMs.get(sequence) ?? 0));
    this.#sentAtMs.delete(sequence);
    this.tally.add(sequence);
    if (sequence < this.#last) this.inOrder = false;
    this.#last = sequence;
    this.delivered += 1;
    this.#fill();
  }
}

async function run(args: Qos2Args): Promise<Qos2Report> {
  const exchange = new Exchange(args);
  await exchange.open();
  exchange.start();
  const figures = await meter(args, () => exchange.delivered, exchange.latencies);
  await exchange.finish();
  const { published, delivered, inOrder, failure, tally } = exchange;
  const { doubled } = tally.report();
  return { figures, published, delivered, doubled, inOrder, failure };
}

serveCommands({ run });
