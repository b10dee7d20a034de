/**
 * One QoS 0 publisher and many subscribers, in one process. The publisher limits the messages that subscribers have
 * not yet received, so that no broker has to drop any. Only deliveries are counted.
 *
 *   run FanoutArgs -> FanoutReport
 */
import type { Socket } from "node:net";
import { serveCommands } from "../../lib/loader.ts";
import { publishPacket } from "../../lib/mqtt-packets.ts";
import { connectMqtt, openMqttDrain } from "../../lib/mqtt-socket.ts";
import type { Address } from "../../lib/server.ts";
import { delay, inParallel } from "../../lib/support.ts";
import { type Metered, meter, type Timing } from "../clients/meter.ts";
import {
  MEASURED_BASE,
  numberedPayload,
  readSequence,
  SEQUENCE_AT,
  type SequenceReport,
  SequenceTally,
  writeSequence,
} from "../clients/sequence.ts";

export interface FanoutArgs extends Address, Timing {
  readonly topic: string;
  readonly subscribers: number;
  readonly samples: number;
  /** The limit on messages that are published but not yet received by the average subscriber. */
  readonly window: number;
  readonly payloadBytes: number;
}

export interface FanoutReport {
  /** The measurements, which count the deliveries to all subscribers. */
  readonly figures: Metered;
  readonly published: number;
  /** The number of deliveries in the whole run, derived from the bytes received. Without drops it is `published` times the subscribers. */
  readonly delivered: number;
  readonly samples: readonly SequenceReport[];
  readonly closed: number;
}

const PACKETS_PER_WRITE = 128;
/** After this long without progress, the messages in flight count as dropped. Otherwise they would block the publisher for ever. */
const WRITE_OFF_MS = 5_000;
/** The time allowed for the last deliveries. It is long enough that a slow broker does not count as overloaded. */
const DRAIN_MS = 60_000;

class Fanout {
  readonly #args: FanoutArgs;
  readonly #tallies: SequenceTally[] = [];
  readonly #packet: Buffer;
  readonly #sequenceAt: number;
  #publisher: Socket | undefined;
  #publishing = false;
  #published = 0;
  #receivedBytes = 0;
  #writtenOff = 0;
  #closed = 0;

  constructor(args: FanoutArgs) {
    this.#args = args;
    const payload = Buffer.from(numberedPayload(MEASURED_BASE, args.payloadBytes));
    this.#packet = publishPacket(args.topic, payload);
    this.#sequenceAt = this.#packet.length - payload.length + SEQUENCE_AT;
  }

  async run(): Promise<FanoutReport> {
    const args = this.#args;
    await inParallel(args.subscribers, 50, (at) => this.#openSubscriber(at));
    const { socket } = await connectMqtt({
      ...args,
      clientId: "fanout-publisher",
      onClose: () => this.#closed++,
    });
    this.#publisher = socket.on("drain", () => this.#pump());
    const writingOff = this.#startWritingOff();
    this.#publishing = true;
    this.#pump();
    const figures = await meter(args, () => this.#deliveries);
    this.#publishing = false;
    clearInterval(writingOff);
    const end = performance.now() + DRAIN_MS;
    while (this.#deliveries < this.#published * args.subscribers && performance.now() < end) await delay(20);
    return {
      figures,
      published: this.#published,
      delivered: this.#deliveries,
      samples: this.#tallies.map((tally) => tally.report()),
      closed: this.#closed,
    };
  }

  get #deliveries(): number {
    return Math.floor(this.#receivedBytes / this.#packet.length);
  }

  async #openSubscriber(at: number): Promise<void> {
    const { host, port, topic, samples } = this.#args;
    const sampled = at < samples;
    const tally = new SequenceTally();
    if (sampled) {
      tally.begin(MEASURED_BASE);
      this.#tallies.push(tally);
    }
    await openMqttDrain({
      host,
      port,
      clientId: `fanout-${at}`,
      filter: topic,
      qos: 0,
      onPayload: sampled ? (payload) => tally.add(readSequence(payload, SEQUENCE_AT)) : undefined,
      onBytes: (length) => {
        this.#receivedBytes += length;
        this.#pump();
      },
      onClose: () => {
        this.#closed += 1;
      },
    });
  }

  /** Publishes until the window or the socket's buffer is full. */
  #pump(): void {
    const { subscribers, window } = this.#args;
    const socket = this.#publisher;
    while (this.#publishing && socket !== undefined && !socket.writableNeedDrain) {
      const outstanding = this.#published - this.#writtenOff - this.#deliveries / subscribers;
      const count = Math.min(PACKETS_PER_WRITE, Math.floor(window - outstanding));
      // Small writes are expensive, so wait until an eighth of the window is free.
      if (count < Math.min(PACKETS_PER_WRITE, window / 8)) return;
      socket.write(this.#packets(count));
    }
  }

  #packets(count: number): Buffer {
    const size = this.#packet.length;
    const bytes = Buffer.allocUnsafe(size * count);
    for (let at = 0; at < count; at++) {
      this.#packet.copy(bytes, at * size);
      writeSequence(bytes, at * size + this.#sequenceAt, MEASURED_BASE + this.#published);
      this.#published += 1;
    }
    return bytes;
  }

  #startWritingOff(): NodeJS.Timeout {
    let deliveriesBefore = 0;
    return setInterval(() => {
      if (this.#deliveries === deliveriesBefore) {
        this.#writtenOff = this.#published - Math.floor(this.#deliveries / this.#args.subscribers);
        this.#pump();
      }
      deliveriesBefore = this.#deliveries;
    }, WRITE_OFF_MS);
  }
}

serveCommands({ run: (args: FanoutArgs) => new Fanout(args).run() });
