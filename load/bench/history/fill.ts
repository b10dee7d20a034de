/** Gives a node a past: every device sends a reading of about 60 bytes in each round. */
import { once } from "node:events";
import { connect } from "node:net";
import { connectPacket, PacketReader, publishPacket } from "../../lib/mqtt-packets.js";
import type { Address } from "../../lib/server.js";
import { seededRandom } from "../../lib/support.js";

const PER_WRITE = 1_000;
const UNANSWERED_MAX = 3_000;

export function topicOf(device: number): string {
  return `fleet/${device}/reading`;
}

/** `payloadOf` gives other payloads than readings. */
export async function fill(
  { host, port }: Address,
  devices: number,
  rounds: number,
  payloadOf = (reading: string): Buffer => Buffer.from(reading),
): Promise<void> {
  const random = seededRandom(1);
  const socket = connect({ host, port, noDelay: true });
  let unanswered = 1;
  const answers = new PacketReader(() => {
    unanswered -= 1;
  });
  socket.on("data", (bytes) => answers.feed(bytes));
  socket.on("end", () => socket.destroy(new Error("the node closed the connection")));
  const packets = [connectPacket("history")];
  const flush = async (left: number): Promise<void> => {
    socket.write(Buffer.concat(packets.splice(0)));
    while (unanswered > left) await once(socket, "data");
  };
  await flush(0);
  for (let sent = 0; sent < devices * rounds; sent += 1) {
    const [device, day] = [sent % devices, sent / devices / 1_440];
    const reading = JSON.stringify({
      temperature:
        Math.round(1_700 + 90 * (device % 9) + 150 * Math.cos(2 * Math.PI * day) + 30 * random()) / 100,
      humidity: Math.floor(35 + (device % 23) + 4 * random()),
      battery: Math.max(0, 99 - (device % 11) - Math.floor(day)),
      rssi: Math.floor(-80 + 25 * random()),
    });
    unanswered += 1;
    if (packets.push(publishPacket(topicOf(device), payloadOf(reading), 1 + (sent % 65_535))) === PER_WRITE)
      await flush(UNANSWERED_MAX);
  }
  await flush(0);
  socket.destroy();
}
