/**
 * The MQTT 5.0 connection used by the import. It connects over TCP, TLS or WebSocket, and lets callers wait
 * for responses.
 */
import { connect as connectTcp, isIP } from "node:net";
import type { Duplex } from "node:stream";
import { type ConnectionOptions, connect as connectTls } from "node:tls";
import type { IConnackPacket, IConnectPacket, Packet } from "mqtt-packet";
import WebSocket, { createWebSocketStream } from "ws";
import { MqttClient } from "../../../protocols/mqtt-client/client.ts";
import { encodeClientPublish, type Publish } from "../../../protocols/mqtt-client/publish.ts";

export type ImportedMessage = Publish;

export interface ImportDialOptions {
  readonly url: URL;
  readonly tls: Pick<ConnectionOptions, "secureContext" | "ca" | "cert" | "key">;
  readonly headers?: Readonly<Record<string, string>>;
  readonly username: string | undefined;
  readonly password: string | undefined;
}

const RECEIVE_MAX = 65_535;
const SILENCE_MS_MAX = 30_000;

function dial({ url, tls, headers }: ImportDialOptions): Duplex {
  if (url.protocol.startsWith("ws"))
    return createWebSocketStream(new WebSocket(url, "mqtt", { ...tls, headers: { ...headers } }));
  const host = url.hostname.replace(/^\[(.*)\]$/, "$1");
  if (url.protocol === "mqtt:") return connectTcp({ host, port: Number(url.port || 1883), noDelay: true });
  const name = isIP(host) === 0 ? { servername: host } : {};
  return connectTls({ host, port: Number(url.port || 8883), ...name, ...tls }).setNoDelay();
}

export class ImportConnection {
  /** Called for each received message that has the retain flag. */
  onRetained: (message: ImportedMessage) => void = () => undefined;
  /** Called for each received packet other than PUBLISH and DISCONNECT. */
  onPacket: (packet: Packet) => void = () => undefined;
  readonly #client: MqttClient;
  #failure: Error | undefined;
  #wake: () => void = () => undefined;
  #heardAtMs = performance.now();

  private constructor(stream: Duplex, connect: IConnectPacket) {
    this.#client = new MqttClient(stream, connect, {
      publish: (publish) => {
        this.#client.acknowledge(publish);
        if (publish.retain) this.onRetained(publish);
      },
      packet: (packet) => {
        if (packet.cmd !== "disconnect") this.onPacket(packet);
        else
          this.#fail(
            new Error(`it ended the connection with the code 0x${(packet.reasonCode ?? 0).toString(16)}`),
          );
      },
      closed: (error) => this.#fail(error ?? new Error("the connection was closed")),
    });
    stream.on("data", () => {
      this.#heardAtMs = performance.now();
      this.#wake();
    });
  }

  /** Connects and waits for the CONNACK, whose reason code the caller must check. Throws socket errors. */
  static async open(
    dialling: ImportDialOptions,
    clientId: string,
  ): Promise<{ wire: ImportConnection; connack: IConnackPacket }> {
    const { username, password } = dialling;
    const wire = new ImportConnection(dial(dialling), {
      cmd: "connect",
      protocolVersion: 5,
      clientId,
      clean: true,
      keepalive: 600,
      ...(username !== undefined && { username }),
      ...(password !== undefined && { password: Buffer.from(password) }),
      // Without a Receive Maximum, mosquitto keeps 20 messages in flight, queues 1,000 more, and drops the
      // rest.
      properties: { receiveMaximum: RECEIVE_MAX },
    });
    const connacks: IConnackPacket[] = [];
    wire.onPacket = (packet) => packet.cmd === "connack" && connacks.push(packet);
    await wire
      .until(() => connacks.length > 0)
      .catch((error: unknown) => {
        wire.#client.destroy();
        throw error;
      });
    return { wire, connack: connacks[0] as IConnackPacket };
  }

  nextId(): number {
    return this.#client.nextId();
  }

  send(...packets: readonly Packet[]): void {
    for (const packet of packets) this.#client.send(packet);
  }

  /** Publishes `messages` with the retain flag. Returns their packet identifiers, with 0 for QoS 0. */
  retain(messages: readonly ImportedMessage[]): readonly number[] {
    return messages.map((message) => {
      const packetId = message.qos > 0 ? this.nextId() : 0;
      this.#client.write(encodeClientPublish(message, packetId, true, true));
      return packetId;
    });
  }

  /**
   * Waits until incoming MQTT packets have made `isDone()` true. Returns true in that case, or false if the
   * broker sends nothing for `quietMs`. Throws if the connection fails. Also throws instead of returning
   * false if the last packet is `SILENCE_MS_MAX` old, so that a caller cannot retry forever.
   */
  async until(isDone: () => boolean, quietMs: number = SILENCE_MS_MAX): Promise<boolean> {
    const sinceMs = performance.now();
    while (!isDone()) {
      if (this.#failure !== undefined) throw this.#failure;
      const leftMs = Math.max(sinceMs, this.#heardAtMs) + quietMs - performance.now();
      if (leftMs <= 0 && performance.now() - this.#heardAtMs >= SILENCE_MS_MAX)
        throw new Error(`no response came for ${SILENCE_MS_MAX / 1000} s`);
      if (leftMs <= 0) return false;
      let timer: NodeJS.Timeout | undefined;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
        timer = setTimeout(resolve, leftMs);
      });
      clearTimeout(timer);
    }
    return true;
  }

  close(): void {
    if (this.#failure !== undefined) this.#client.destroy();
    else {
      this.#client.send({ cmd: "disconnect" });
      this.#client.end(() => this.#client.destroy());
    }
  }

  #fail(error: Error): void {
    this.#failure ??= error;
    this.#wake();
  }
}
