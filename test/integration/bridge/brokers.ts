/** Starts the brokers that bridges connect to in tests: mosquitto, aedes, a second node, or a mock whose packets the test chooses. */
import { writeFileSync } from "node:fs";
import { createServer, type Server, type Socket } from "node:net";
import { userInfo } from "node:os";
import { join } from "node:path";
import { Aedes, type AedesOptions } from "aedes";
import { generate, type IConnectPacket, type IPublishPacket, type Packet, parser } from "mqtt-packet";
import { expect, onTestFinished, type TestContext } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { findProgram } from "../../../load/lib/paths.ts";
import { accepts, freePort, waitUntil } from "../../../load/lib/support.ts";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { listening } from "../../support/endpoints.ts";
import { startTestNode } from "../../support/test-node.ts";
import { PATIENCE_MS } from "../../support/until.ts";

/** Listens on a free port until the test ends, and returns `127.0.0.1:PORT`. */
export async function serve(server: Server): Promise<string> {
  return `127.0.0.1:${(await listening(server)).port}`;
}

/** The CONNACK with which a broker for MQTT 3.1.1 refuses a newer version (MQTT-3.1.2-2). */
const UNACCEPTABLE_VERSION = generate({ cmd: "connack", sessionPresent: false, returnCode: 1 });

/** Starts aedes. With `isOld`, it refuses MQTT 5, as its version 1 and many other brokers do. */
export async function startAedes({
  isOld = false,
  ...options
}: AedesOptions & { isOld?: boolean } = {}): Promise<string> {
  const broker = await Aedes.createBroker({
    preConnect(client, { protocolVersion }, done) {
      if (isOld && protocolVersion === 5) client.conn.end(UNACCEPTABLE_VERSION).resume();
      else done(null, true);
    },
    ...options,
  });
  onTestFinished(() => new Promise<void>((resolve) => broker.close(() => resolve())));
  return `mqtt://${await serve(createServer({ noDelay: true }, (socket) => void broker.handle(socket)))}`;
}

export async function startJangada(): Promise<string> {
  const node = await autoClose(startTestNode());
  return `mqtt://127.0.0.1:${node.mqttPort}`;
}

/** Starts mosquitto with these config lines and returns its address, or skips the test. The lines refer to `files` as `DIR/NAME`. */
export async function startMosquitto(
  { skip }: TestContext,
  lines = "allow_anonymous true",
  files: Readonly<Record<string, string>> = {},
): Promise<string> {
  const program = findProgram("mosquitto") ?? skip("mosquitto is not installed here");
  const directory = testDirectory("bridge");
  const port = await freePort();
  // Started by root, mosquitto would change to an account that cannot read the files.
  const head = `user ${userInfo().username}\nset_tcp_nodelay true\nlistener ${port} 127.0.0.1\nsocket_domain ipv4`;
  const conf = `${head}\n${lines.replaceAll("DIR", directory)}\n`;
  for (const [name, text] of Object.entries({ ...files, conf })) writeFileSync(join(directory, name), text);
  const mosquitto = await Child.start(program, ["-c", join(directory, "conf")]);
  onTestFinished(async () => void (await mosquitto.stop("SIGKILL")));
  expect(await waitUntil(() => accepts(port), PATIENCE_MS, 5), mosquitto.tail).toBe(true);
  return `127.0.0.1:${port}`;
}

export interface Script {
  /** Returns extra fields for the CONNACK. */
  readonly connack?: (connect: IConnectPacket) => object;
  /** Returns the PUBACK's reason code (default 0), or what to do instead of acknowledging. */
  readonly answer?: (publish: IPublishPacket) => number | "wait" | "hang up";
  /** Returns the SUBACK code for a filter (default 1). */
  readonly grant?: (filter: string) => number;
}

export class PlayedBroker {
  /** Every packet received, on all connections. */
  readonly packets: Packet[] = [];
  url = "";
  openConnections = 0;
  readonly #script: Script;
  #socket: Socket | null = null;
  #protocolVersion = 5;

  private constructor(script: Script) {
    this.#script = script;
  }

  static async start(script: Script = {}): Promise<PlayedBroker> {
    const broker = new PlayedBroker(script);
    broker.url = `mqtt://${await serve(createServer({ noDelay: true }, (socket) => broker.#serve(socket)))}`;
    return broker;
  }

  got<Kind extends Packet["cmd"]>(kind: Kind): Extract<Packet, { cmd: Kind }>[] {
    return this.packets.filter((packet): packet is Extract<Packet, { cmd: Kind }> => packet.cmd === kind);
  }

  get payloads(): string[] {
    return this.got("publish").map(({ payload }) => String(payload));
  }

  /** Sends a packet on the newest connection. */
  send(packet: object): void {
    this.#socket?.write(generate(packet as Packet, { protocolVersion: this.#protocolVersion }));
  }

  publish(messageId: number, topic: string, payload: string | Buffer, more: object = {}): void {
    this.send({ cmd: "publish", qos: 1, dup: false, retain: false, messageId, topic, payload, ...more });
  }

  hangUp(): void {
    this.#socket?.end();
  }

  #serve(socket: Socket): void {
    this.#socket = socket;
    this.openConnections += 1;
    const reader = parser().on("packet", (packet) => {
      if (!socket.writableEnded) this.#take(packet);
    });
    socket.on("data", (bytes: Buffer) => reader.parse(bytes));
    socket.on("close", () => {
      this.openConnections -= 1;
    });
  }

  #take(packet: Packet): void {
    const { connack, answer = () => 0, grant = () => 1 } = this.#script;
    const { messageId } = packet;
    this.packets.push(packet);
    if (packet.cmd === "connect") {
      this.#protocolVersion = packet.protocolVersion ?? 4;
      this.send({
        cmd: "connack",
        sessionPresent: false,
        reasonCode: 0,
        returnCode: 0,
        ...connack?.(packet),
      });
    } else if (packet.cmd === "subscribe")
      this.send({ cmd: "suback", messageId, granted: packet.subscriptions.map(({ topic }) => grant(topic)) });
    else if (packet.cmd === "unsubscribe")
      this.send({ cmd: "unsuback", messageId, granted: packet.unsubscriptions.map(() => 0) });
    else if (packet.cmd === "pingreq") this.send({ cmd: "pingresp" });
    else if (packet.cmd === "publish") {
      const reasonCode = answer(packet);
      if (reasonCode === "hang up") this.hangUp();
      else if (reasonCode !== "wait") this.send({ cmd: "puback", messageId, reasonCode });
    }
  }
}
