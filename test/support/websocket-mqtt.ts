/** MQTT on WebSockets as a node wires it, both protocol servers over brokers of tests; what a client has to say is put into frames byte by byte. */
import type { Clock } from "../../src/base/runtime/clock.js";
import { startMqtt, type TestServer } from "../integration/mqtt/support/server.js";
import type { RawConnection } from "./raw-http.js";
import { clientFrame, Opcode } from "./websocket-frames.js";
import { closeCodeOn, framesIn, openUpgraded, startServing } from "./websocket-host.js";

export interface WebSocketMqtt {
  readonly mqtt: TestServer;
  /** An upgraded connection that has said nothing yet. */
  open(): Promise<RawConnection>;
  close(): Promise<void>;
}

/** Starts both protocol servers; `clock` is that of MQTT. */
export async function startWebSocketMqtt(overrides: { readonly clock?: Clock } = {}): Promise<WebSocketMqtt> {
  const mqtt = await startMqtt(overrides);
  const { host } = await startServing({
    serveMqtt: (stream, address) => mqtt.mqttServer.attach(stream, address),
  });
  return { mqtt, open: () => openUpgraded(host), close: () => mqtt.close() };
}

/** Bytes as one binary message. */
export function binary(bytes: Uint8Array): Buffer {
  return clientFrame(Opcode.Binary, bytes);
}

/** All that came in binary messages. */
export function mqttIn(text: string): Buffer {
  return Buffer.concat(
    framesIn(text).flatMap(({ opcode, payload }) => (opcode === Opcode.Binary ? [payload] : [])),
  );
}

/** Waits until the server has said that it closes, agrees to it, and waits for the end. */
export async function closedInOrder(raw: RawConnection): Promise<void> {
  await closeCodeOn(raw);
  await raw.send(clientFrame(Opcode.Close)).closed();
}
