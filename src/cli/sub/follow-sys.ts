/**
 * Subscribes to `$SYS` topics for `jangada sub`, using MQTT over WebSocket. Other topics are read over SSE,
 * but SSE serves only stored messages, and `$SYS` messages are not stored.
 */

import { once } from "node:events";
import mqtt, { type IClientOptions } from "mqtt";
import { addressAt } from "../../../clients/js/src/requests/address.ts";
import { isTopicFilter } from "../../base/topic-names/topic-name.ts";
import { ClientFailure } from "../base/failure.ts";
import { oneLine } from "../base/output.ts";
import { credentialsFor, mqttAuthFailure } from "../remote/credentials.ts";
import { SILENCE_MS_MAX } from "../remote/http.ts";
import { nodeFacts } from "../remote/node-facts.ts";
import { clientTls } from "../tls/client-tls.ts";
import type { SubscriptionHandlers } from "./stream.ts";

/** The lowest reason code that indicates a failure (MQTT 5.0, 2.4). */
const FIRST_FAILURE_CODE = 0x80;

/**
 * Passes `$SYS` messages to `onMessage` until it returns "end" or `signal` is aborted. Reconnects if the
 * connection drops. Throws `ClientFailure` if subscribing fails.
 */
export async function followSys(
  base: URL,
  filters: readonly string[],
  { signal, onMessage, onDrop }: SubscriptionHandlers,
): Promise<void> {
  const invalid = filters.find((filter) => !isTopicFilter(filter));
  if (invalid !== undefined)
    throw new ClientFailure("invalid_filter", `${JSON.stringify(invalid)} is not a topic filter`);
  if ((await nodeFacts(base)).sysIntervalMs === 0) {
    throw new ClientFailure("invalid_topic", "the node has no $SYS topics: it runs with --sys-interval 0");
  }
  if (signal.aborted) return;
  const asked = addressAt(base, "mqtt");
  const { url, headers, mqtt: credentials, isLocal } = credentialsFor(asked);
  const client = mqtt.connect({
    // Pass the URL through options. The library would parse a URL string with `url.parse()`, for which Node
    // prints a warning.
    protocol: url.protocol === "https:" ? "wss" : "ws",
    transformWsUrl: () => url.href.replace(/^http/, "ws"),
    protocolVersion: 5,
    connectTimeout: SILENCE_MS_MAX,
    reconnectOnConnackError: true,
    resubscribe: false,
    // Send the user's credentials as HTTP headers too, in case a proxy in front of the node requires them.
    // The node itself authenticates the client by its MQTT CONNECT packet.
    wsOptions: { headers: isLocal ? {} : headers, ...clientTls().options },
    ...(credentials as IClientOptions),
  });
  client.on("reconnect", () => Object.assign(client.options, credentialsFor(asked).mqtt));
  const ended = new Promise<void>((resolve, reject) => {
    let wasConnected = false;
    let reason = "a proxy in front of the node has to pass WebSockets on";
    client.on("error", ({ message }) => {
      reason = oneLine(message);
    });
    client.on("close", () => {
      if (!wasConnected)
        reject(new ClientFailure("unreachable", `no MQTT over WebSocket at ${url.href}: ${reason}`));
    });
    client.on("offline", () => {
      if (wasConnected) onDrop("the connection for $SYS broke", false);
    });
    client.on("connect", () => {
      wasConnected = true;
      client.subscribe([...filters]);
    });
    client.on("packetreceive", (packet) => {
      const refusal = packet.cmd === "connack" && mqttAuthFailure(packet, "the connection", client.options);
      if (refusal) reject(refusal);
      if (packet.cmd !== "suback") return;
      const refused = filters.find((_, at) => Number(packet.granted[at]) >= FIRST_FAILURE_CODE);
      if (refused !== undefined)
        reject(
          new ClientFailure(
            "forbidden",
            `the node refuses ${refused}: see its --deny-subscribe, and the grants of this user (jangada access why)`,
          ),
        );
    });
    // Apply backpressure: the client reads the next packet only after `next()`, so nothing is buffered for a
    // slow reader.
    client.handleMessage = ({ topic, payload }, next) => {
      const record = { topic, timestamp: Date.now(), payload: payload.toString() };
      onMessage(record).then((result) => (result === "end" ? resolve() : next()), reject);
    };
  });
  try {
    await Promise.race([ended, once(signal, "abort")]);
  } finally {
    client.end(true);
  }
}
