/**
 * One publisher and one subscriber at QoS 2, possibly on different nodes. A message is in flight until the publisher
 * has its PUBCOMP and the subscriber its PUBREL. Latency is measured from PUBLISH to that PUBREL.
 *
 *   run Qos2Args -> Qos2Report
 */

import { serveCommands } from "../../lib/loader.ts";
import { PACKET_IDS, PUBCOMP, PUBLISH, PUBREC, PUBREL, readPublish } from "../../lib/mqtt-packets.ts";
import { connectMqtt } from "../../lib/mqtt-socket.ts";
import type { Address } from "../../lib/server.ts";
import { LatencyHistogram } from "../../lib/statistics.ts";
import { waitUntil } from "../../lib/support.ts";
import { type Metered, meter, type Timing } from "../clients/meter.ts";
import { mqttSender, type Send } from "../clients/publisher.ts";
import { readSequence, SEQUENCE_AT, SequenceTally, WARM_UP_BASE } from "../clients/sequence.ts";

export interface Qos2Args extends Timing {
  readonly publisher: Address;
  readonly subscriber: Address;
  readonly topic: string;
  /** The maximum number of messages in flight. */
  readonly window: number;
  readonly payloadBytes: number;
}

export interface Qos2Report {
  readonly figures: Metered;
  readonly published: number;
  readonly delivered: number;
  readonly doubled: number;
  /** The messages that are missing although a later one arrived. */
  readonly gaps: number;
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
  readonly #sequenceOf = new Map<number, number>();
  readonly #sentAtMs = new Map<number, number>();
  #send: Send | undefined;
  #publishing = false;
  #acknowledged = 0;
  #last = -1;
  published = 0;
  delivered = 0;
  inOrder = true;
  failure: string | null = null;

  constructor(args: Qos2Args) {
    this.#args = args;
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
    this.#send = mqttSender(writer.socket, topic, this.#args.payloadBytes, 2);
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

  /** Fills the window in one write. A message stays in flight until both the publisher and the subscriber are done. */
  #fill(): void {
    const underWay = this.published - Math.min(this.delivered, this.#acknowledged);
    const count = this.#args.window - underWay;
    if (!this.#publishing || count <= 0) return;
    const [first, nowMs] = [WARM_UP_BASE + this.published, performance.now()];
    const slots: number[] = [];
    for (let at = 0; at < count; at++) {
      this.#sentAtMs.set(first + at, nowMs);
      slots.push(this.published++ % PACKET_IDS);
    }
    this.#send?.(slots, first);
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
  const gaps = Math.max(0, tally.largest - WARM_UP_BASE + 1 - (tally.received - doubled));
  return { figures, published, delivered, doubled, gaps, inOrder, failure };
}

serveCommands({ run });
