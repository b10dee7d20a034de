/** MQTT over WebSocket, wired as in a node, but with fake brokers behind both servers. Tests build the client's frames by hand. */
import type { Clock } from "../../src/base/runtime/clock.ts";
import { startMqtt, type TestServer } from "../integration/mqtt/support/server.ts";
import type { RawConnection } from "./raw-http.ts";
import { clientFrame, Opcode } from "./websocket-frames.ts";
import { closeCodeOn, framesIn, openUpgraded, startServing } from "./websocket-host.ts";

export interface WebSocketMqtt {
  readonly mqtt: TestServer;
  /** Opens an upgraded connection that has sent no frames yet. */
  open(): Promise<RawConnection>;
  close(): Promise<void>;
}

/** Starts the HTTP and MQTT servers. `clock` is the MQTT server's clock. */
export async function startWebSocketMqtt(overrides: { readonly clock?: Clock } = {}): Promise<WebSocketMqtt> {
  const mqtt = await startMqtt(overrides);
  const { host } = await startServing({
    serveMqtt: (stream, address) => mqtt.mqttServer.attach(stream, address),
  });
  return { mqtt, open: () => openUpgraded(host), close: () => mqtt.close() };
}

/** Wraps bytes in one binary frame. */
export function binary(bytes: Uint8Array): Buffer {
  return clientFrame(Opcode.Binary, bytes);
}

/** The concatenated payloads of all binary frames received. */
export function mqttIn(text: string): Buffer {
  return Buffer.concat(
    framesIn(text).flatMap(({ opcode, payload }) => (opcode === Opcode.Binary ? [payload] : [])),
  );
}

/** Waits for the server's close frame, replies with one, and waits for the connection to close. */
export async function closedInOrder(raw: RawConnection): Promise<void> {
  await closeCodeOn(raw);
  await raw.send(clientFrame(Opcode.Close)).closed();
}
