/** Workers that acknowledge by hand keep their first job open while 80,000 others pass, on a real node that is killed meanwhile. */
import { connect, type Socket } from "node:net";
import mqtt from "mqtt";
import { generate, type IPublishPacket, type Packet, parser } from "mqtt-packet";
import { expect, it, onTestFinished } from "vitest";
import { type Address, startServer } from "../../load/lib/server.js";
import { removeDirectory, temporaryDirectory } from "../../load/lib/support.js";

const JOBS = 80_001;
const PATIENCE = { timeout: 100_000, interval: 10 };

class Worker {
  /** How often each job was begun. */
  readonly jobs = new Map<string, number>();
  readonly mixedUp: string[] = [];
  readonly qos: 1 | 2;
  isSubscribed = false;
  readonly #filter: string;
  readonly #level: 4 | 5;
  /** Identifiers of QoS 2 between PUBLISH and PUBREL; they outlive the connection. */
  readonly #held = new Map<number, string>();
  #answers: Packet[] = [];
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
    this.#socket.on("data", (bytes) => {
      reader.parse(bytes);
      this.#write();
    });
    this.#answers = [
      { cmd: "connect", clientId, protocolVersion, clean: false, properties: { sessionExpiryInterval: 600 } },
    ];
    this.#write();
  }

  #write(): void {
    const options = { protocolVersion: this.#level };
    this.#socket.write(Buffer.concat(this.#answers.splice(0).map((packet) => generate(packet, options))));
  }

  #heard(packet: Packet): void {
    const { messageId = 1 } = packet;
    if (packet.cmd === "connack" && !packet.sessionPresent) {
      this.#answers.push({
        cmd: "subscribe",
        messageId,
        subscriptions: [{ topic: this.#filter, qos: this.qos }],
      });
    } else if (packet.cmd === "suback") this.isSubscribed = true;
    else if (packet.cmd === "publish") this.#work(packet, messageId);
    else if (packet.cmd === "pubrel") {
      this.#held.delete(messageId);
      this.#answers.push({ cmd: "pubcomp", messageId });
    }
  }

  #work({ topic }: IPublishPacket, messageId: number): void {
    const held = this.#held.get(messageId);
    if (held === undefined) this.jobs.set(topic, 1 + (this.jobs.get(topic) ?? 0));
    else if (held !== topic) this.mixedUp.push(`${topic} came under the identifier of ${held}`);
    if (this.qos === 2 || topic === "job/0") this.#held.set(messageId, topic);
    if (topic !== "job/0") this.#answers.push({ cmd: this.qos === 1 ? "puback" : "pubrec", messageId });
  }
}

it("live, shared and retained: every job comes, at QoS 2 once", { timeout: 180_000 }, async () => {
  const dataDir = temporaryDirectory("open-job");
  let server = await startServer({ dataDir });
  onTestFinished(async () => {
    await server.child.stop("SIGKILL");
    removeDirectory(dataDir);
  });
  const early = [new Worker("job/#", 1, 4), new Worker("job/#", 2, 5), new Worker("$share/g/job/#", 2, 4)];
  const late = new Worker("job/+", 2, 5);
  const workers = [...early, late];
  for (const worker of early) worker.connect(server.mqtt);
  await expect.poll(() => early.every(({ isSubscribed }) => isSubscribed), PATIENCE).toBe(true);

  const publisher = await mqtt.connectAsync(`mqtt://127.0.0.1:${server.mqtt.port}`);
  for (let first = 0; first < JOBS; first += 1_000) {
    const topics = Array.from(
      { length: Math.min(1_000, JOBS - first) },
      (_, index) => `job/${first + index}`,
    );
    await Promise.all(topics.map((topic) => publisher.publishAsync(topic, "x", { qos: 2, retain: true })));
  }
  await publisher.endAsync();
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
