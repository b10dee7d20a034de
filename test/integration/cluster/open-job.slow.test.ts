/** Tests that every job is delivered when one stays unacknowledged, over 65,535 others reuse the packet identifiers, and a node is killed. */

import { connect, type Socket } from "node:net";
import { generate, type IPublishPacket, type Packet, parser } from "mqtt-packet";
import { expect, it, onTestFinished } from "vitest";
import { type Address, startServer } from "../../../load/lib/server.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { sample } from "../../support/effort.ts";
import { packet, RawClient, text } from "../mqtt/support/raw-client.ts";

const JOBS = sample(68_001, 80_001);
const PATIENCE = { timeout: 100_000, interval: 50 };

/** The first byte of each acknowledgement packet. The test encodes these packets by hand, because `generate` is too slow. */
const [PUBACK, PUBREC, PUBREL, PUBCOMP] = [0x40, 0x50, 0x62, 0x70];
const acknowledgement = (first: number, id: number): number[] => [first, 2, id >> 8, id & 255];

/** Publishes the jobs as retained messages of QoS 2, a thousand at a time. */
async function publishJobs({ port }: Address): Promise<void> {
  const publisher = await RawClient.connected(port, "publisher");
  for (let first = 0; first < JOBS; first += 1_000) {
    const ids = Array.from({ length: Math.min(1_000, JOBS - first) }, (_, index) => index + 1);
    const all = (kind: number): Buffer => Buffer.from(ids.flatMap((id) => acknowledgement(kind, id)));
    const job = (id: number): Buffer =>
      packet(0x35, text(`job/${first + id - 1}`), Buffer.from([id >> 8, id & 255, 0x78]));
    publisher.send(Buffer.concat(ids.map(job)));
    await publisher.expect(all(PUBREC));
    publisher.send(all(PUBREL));
    await publisher.expect(all(PUBCOMP));
  }
  publisher.drop();
}

class Worker {
  /** The number of times that each job was delivered as a new message. */
  readonly jobs = new Map<string, number>();
  readonly mixedUp: string[] = [];
  readonly qos: 1 | 2;
  isSubscribed = false;
  readonly #filter: string;
  readonly #level: 4 | 5;
  /** The packet identifiers in use (at QoS 2, from PUBLISH to PUBREL) and their topics. They outlive the connection. */
  readonly #held = new Map<number, string>();
  readonly #answers: number[] = [];
  #socket!: Socket;

  constructor(filter: string, qos: 1 | 2, level: 4 | 5) {
    this.#filter = filter;
    this.qos = qos;
    this.#level = level;
  }

  connect(address: Address): void {
    const protocolVersion = this.#level;
    const reader = parser({ protocolVersion }).on("packet", (packet) => this.#heard(packet));
    const clientId = `${this.#filter} ${this.qos}`;
    this.#socket?.destroy();
    this.#socket = connect({ ...address, noDelay: true }).on("error", () => undefined);
    this.#socket.on("data", (bytes: Buffer) => {
      reader.parse(bytes);
      this.#socket.write(Buffer.from(this.#answers.splice(0)));
    });
    this.#send({
      cmd: "connect",
      clientId,
      protocolVersion,
      clean: false,
      properties: { sessionExpiryInterval: 600 },
    });
  }

  #send(packet: Packet): void {
    this.#socket.write(generate(packet, { protocolVersion: this.#level }));
  }

  #heard(packet: Packet): void {
    const { messageId = 1 } = packet;
    if (packet.cmd === "connack" && !packet.sessionPresent) {
      this.#send({ cmd: "subscribe", messageId, subscriptions: [{ topic: this.#filter, qos: this.qos }] });
    } else if (packet.cmd === "suback") this.isSubscribed = true;
    else if (packet.cmd === "publish") this.#work(packet, messageId);
    else if (packet.cmd === "pubrel") {
      this.#held.delete(messageId);
      this.#answers.push(...acknowledgement(PUBCOMP, messageId));
    }
  }

  #work({ topic }: IPublishPacket, messageId: number): void {
    const held = this.#held.get(messageId);
    if (held === undefined) this.jobs.set(topic, 1 + (this.jobs.get(topic) ?? 0));
    else if (held !== topic) this.mixedUp.push(`${topic} came under the identifier of ${held}`);
    if (this.qos === 2 || topic === "job/0") this.#held.set(messageId, topic);
    if (topic !== "job/0")
      this.#answers.push(...acknowledgement(this.qos === 1 ? PUBACK : PUBREC, messageId));
  }
}

it("with one job left unacknowledged and the node killed, every job is delivered, and exactly once at QoS 2", {
  timeout: 400_000,
}, async () => {
  const dataDir = temporaryDirectory("open-job");
  let server = await startServer({ dataDir });
  onTestFinished(async () => {
    await server.child.stop("SIGKILL");
    removeDirectory(dataDir);
  });
  const live = new Worker("job/#", 2, 5);
  const early = sample([live], [live, new Worker("job/#", 1, 4), new Worker("$share/g/job/#", 2, 4)]);
  const late = new Worker("job/+", 2, 5);
  const workers = [...early, late];
  for (const worker of early) worker.connect(server.mqtt);
  await expect.poll(() => early.every(({ isSubscribed }) => isSubscribed), PATIENCE).toBe(true);

  await publishJobs(server.mqtt);
  // After the restart, the shared subscription reads the rest of its backlog from disk, one message at a time.
  await expect.poll(() => early.every(({ jobs }) => jobs.size > 65_535), PATIENCE).toBe(true);
  late.connect(server.mqtt);
  await expect.poll(() => late.jobs.size, PATIENCE).toBeGreaterThan(65_535);

  await server.child.stop("SIGKILL");
  server = await startServer({ dataDir });
  for (const worker of workers) worker.connect(server.mqtt);
  const unfinished = async () => {
    const answer = await fetch(`http://127.0.0.1:${server.http.port}/clients`);
    const { clients } = (await answer.json()) as { clients: { behind: boolean }[] };
    return workers.length - clients.filter(({ behind }) => !behind).length;
  };
  await expect.poll(unfinished, PATIENCE).toBe(0);
  await expect.poll(() => workers.map(({ jobs }) => jobs.size), PATIENCE).toEqual(workers.map(() => JOBS));
  for (const { qos, jobs, mixedUp } of workers) {
    expect(mixedUp).toEqual([]);
    if (qos === 2) expect([...jobs].filter(([, times]) => times > 1)).toEqual([]);
  }
});
