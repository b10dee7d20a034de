/** Opens the byte stream of a bridge's connection: TCP, TLS, or WebSocket over either. */
import { once } from "node:events";
import type { Duplex } from "node:stream";
import type { ConnectionOptions } from "node:tls";
import { limits } from "../../base/limits/limits.ts";
import type { BridgeSettings } from "../../services/consumers/bridge/bridge-settings.ts";
import { ConnectionAttempt, type ConnectParts } from "../dial/connect.ts";
import { isEncrypted } from "./address.ts";

const PORTS: Readonly<Record<string, number>> = { "mqtt:": 1883, "mqtts:": 8883, "ws:": 80, "wss:": 443 };

export function portOf(url: URL): number {
  return Number(url.port || PORTS[url.protocol]);
}

function tlsOf({ ca, cert, key, alpn, verifyHostname }: BridgeSettings): ConnectionOptions {
  return {
    ...(ca !== "" && { ca }),
    ...(cert !== "" && { cert, key }),
    ...(alpn !== "" && { ALPNProtocols: [alpn] }),
    ...(!verifyHostname && { checkServerIdentity: () => undefined }),
  };
}

/** Connects to the remote broker at `url` and returns the byte stream. Rejects if `signal` is aborted. */
export async function openStream(
  url: URL,
  settings: BridgeSettings,
  parts: ConnectParts,
  signal: AbortSignal,
): Promise<Duplex> {
  signal.throwIfAborted();
  const tls = isEncrypted(url.href) ? tlsOf(settings) : null;
  const connecting = new ConnectionAttempt(url, parts, limits.bridgeConnectMs);
  const cancel = (): void => connecting.cancel();
  signal.addEventListener("abort", cancel);
  const socket = await connecting
    .open(portOf(url), tls)
    .finally(() => signal.removeEventListener("abort", cancel));
  if (url.protocol.startsWith("mqtt")) return socket;
  let isLate = false;
  const cancelWait = parts.clock.after(limits.bridgeConnectMs, () => {
    isLate = true;
    socket.destroy();
  });
  try {
    const { WebSocket, createWebSocketStream } = await import("ws");
    const options = { createConnection: () => socket, perMessageDeflate: false };
    const webSocket = new WebSocket(url, "mqtt", options as object).on("error", () => undefined);
    const stream = createWebSocketStream(webSocket).on("error", () => undefined);
    // Destroy the WebSocket stream when its input ends. If the remote broker has reset the connection, the
    // stream can never finish writing, and would otherwise stay open forever.
    stream.once("end", () => parts.clock.soon(() => stream.destroy()));
    await once(webSocket, "open", { signal });
    return stream;
  } catch (error) {
    socket.destroy();
    throw isLate ? new Error(`there was no WebSocket within ${limits.bridgeConnectMs / 1_000} s`) : error;
  } finally {
    cancelWait();
  }
}
