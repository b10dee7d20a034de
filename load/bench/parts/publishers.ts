/** Measures what recording the publisher of each message costs an authenticated fleet, in disk space and CPU time. */
import { closeSync, openSync, readdirSync, readSync, statSync } from "node:fs";
import { join } from "node:path";
import { Administrator } from "../../lib/accounts.ts";
import { PUBACK, publishPacket } from "../../lib/mqtt-packets.ts";
import { connectMqtt } from "../../lib/mqtt-socket.ts";
import type { Address, Server } from "../../lib/server.ts";
import { inParallel, seededRandom } from "../../lib/support.ts";
import { formatNumber } from "../../lib/table.ts";
import { cpuMeter } from "../clients/meter.ts";
import { type Contestant, SERVER_CPU } from "../contestants.ts";
import { readingsOf } from "../history/fill.ts";
import { KEEP_ALL, settle } from "../history/reader.ts";
import { OURS } from "../report.ts";
import { contest, type Measure, type Part } from "../rounds.ts";

const DEVICES = 2_000;
const WARM_UP_MESSAGES = 50_000;
const CONNECTING_AT_ONCE = 50;
const READINGS_PER_DAY = 1_440;

/** Where a segment's header has its format version and the position before its first message. */
const VERSION_AT = 8;
const BASE_POSITION_AT = 24;
const COMPRESSED_VERSION = 2;

/** Devices that each have their own user, client id, topic and connection. */
class Fleet {
  readonly #devices: { readonly topic: string; send(packet: Buffer): void }[] = [];
  readonly #readingOf = readingsOf();
  #onAck: () => void = () => undefined;
  #onClose: (error: Error) => void = () => undefined;

  static async connect({ mqtt }: Server, administrator: Administrator, count: number): Promise<Fleet> {
    const fleet = new Fleet();
    await administrator.grant("@devices", ["write"], "fleet/%u/#");
    const random = seededRandom(1);
    // The client ids are MAC addresses, which compression cannot shorten.
    const ids = Array.from(
      { length: count },
      () => `esp32-${Math.floor(2 ** 47 * (1 + random())).toString(16)}`,
    );
    await inParallel(count, CONNECTING_AT_ONCE, async (device) => {
      const account = await administrator.addUser(`sensor-${device}`, ["@devices"]);
      const { socket } = await connectMqtt({
        ...mqtt,
        account,
        clientId: ids[device] ?? "",
        onPacket: (firstByte) => firstByte >> 4 === PUBACK && fleet.#onAck(),
        onClose: () => fleet.#onClose(new Error(`${account.name} was disconnected`)),
      });
      fleet.#devices[device] = {
        topic: `fleet/${account.name}/reading`,
        send: (packet) => socket.write(packet),
      };
    });
    return fleet;
  }

  /** Publishes one reading of each device at QoS 1, and resolves when all are acknowledged. */
  publishRound(round: number): Promise<void> {
    return new Promise((resolve, reject) => {
      let left = this.#devices.length;
      this.#onClose = reject;
      this.#onAck = () => {
        left -= 1;
        if (left === 0) resolve();
      };
      for (const [device, { topic, send }] of this.#devices.entries()) {
        const reading = JSON.stringify(this.#readingOf(device, round / READINGS_PER_DAY));
        send(publishPacket(topic, Buffer.from(reading), 1));
      }
    });
  }
}

/** Returns the paths of a node's segment files, oldest first. */
function segmentsIn(dataDir: string): string[] {
  const directory = join(dataDir, "groups", "0", "messages");
  const names = readdirSync(directory).filter((name) => name.endsWith(".seg"));
  return names.sort().map((name) => join(directory, name));
}

function headerOf(path: string): Buffer {
  const header = Buffer.alloc(BASE_POSITION_AT + 8);
  const file = openSync(path, "r");
  readSync(file, header);
  closeSync(file);
  return header;
}

/** Returns the size of the compressed segments and their indexes for each message in them, or NaN if there are none. */
function compressedBytesEach(dataDir: string): number {
  let bytes = 0;
  for (const path of segmentsIn(dataDir)) {
    const header = headerOf(path);
    if (header.readUInt32LE(VERSION_AT) !== COMPRESSED_VERSION)
      return bytes / header.readDoubleLE(BASE_POSITION_AT);
    bytes += statSync(path).size + statSync(path.replace(/seg$/, "idx")).size;
  }
  return Number.NaN;
}

interface Target {
  /** The node's HTTP address, with the administrator's login. */
  readonly http: Address;
  readonly fleet: Fleet;
}

export const publishers: Part = {
  title: "Recording publishers",
  columns: { packedEach: "compressed size of a reading", cpuEach: "CPU time each" },
  note: "Each device has its own user, client id and connection, and sends readings of about 60 bytes at QoS 1. Both nodes share one core at the same time, so that noise hits both alike. The CPU time includes compression. Proof: every reading is acknowledged, and a segment is compressed.",
  run(settings) {
    const devices = settings.given.number("devices", DEVICES);
    const warmUpRounds = Math.ceil(WARM_UP_MESSAGES / devices);
    const contestantOf = (name: string, flags: readonly string[]): Contestant<Target> => ({
      key: "jangada",
      name: `${OURS}, ${name}`,
      async start(group) {
        const node = await group.serve({ cpu: SERVER_CPU, flags: [...KEEP_ALL, ...flags] });
        const administrator = await Administrator.first(node.http);
        const http = { ...node.http, login: administrator.account };
        return { http, fleet: await Fleet.connect(node, administrator, devices) };
      },
    });
    const measure: Measure<Target> = async ({ http, fleet }, group) => {
      let round = 0;
      while (round < warmUpRounds) await fleet.publishRound(round++);
      const used = cpuMeter(group.pids);
      // Fill exactly one segment, so that both nodes compress all of their readings.
      while (segmentsIn(group.directory(0)).length < 2) await fleet.publishRound(round++);
      await settle({ http });
      const packedEach = compressedBytesEach(group.directory(0));
      const proof = packedEach > 0 ? "ok" : "NOT COMPRESSED";
      return { packedEach, cpuEach: (used() / ((round - warmUpRounds) * devices)) * 1e6, proof };
    };
    return contest(settings, {
      contestants: [contestantOf("recording", []), contestantOf("not recording", ["--no-record-publishers"])],
      works: [[`${formatNumber(devices)} devices`, measure]],
      together: true,
    });
  },
};
