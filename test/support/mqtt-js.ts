/** MQTT.js, for tests that need an ordinary client. Tests that control or compare the bytes use `RawClient`. */
import { connectAsync, type IClientOptions, type MqttClient } from "mqtt";
import { onTestFinished } from "vitest";

/** Connects to a URL or a port of 127.0.0.1, by default with MQTT 5.0 and without reconnects. The client ends with the test. */
export async function connectMqttJs(to: string | number, options: IClientOptions = {}): Promise<MqttClient> {
  const url = typeof to === "number" ? `mqtt://127.0.0.1:${to}` : to;
  const client = await connectAsync(url, { protocolVersion: 5, reconnectPeriod: 0, ...options }, false);
  onTestFinished(() => void client.end(true));
  return client;
}
