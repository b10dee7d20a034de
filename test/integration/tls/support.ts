/** Helpers that start a real node with a TLS certificate, and connect clients to it. */
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { type RequestOptions, request } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import type { IClientOptions, MqttClient } from "mqtt";
import { createLogger, type Logger } from "../../../src/base/runtime/logger.ts";
import { defaultConfig, type ServeConfig } from "../../../src/config/config.ts";
import { type RunningNode, startNode } from "../../../src/node/node.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { middle, root, server } from "./certificates.ts";

export type Line = Record<string, unknown>;

export interface TlsNode {
  readonly node: RunningNode;
  readonly mqtts: string;
  readonly https: string;
  readonly lines: readonly Line[];
  readonly folder: string;
  close(): Promise<void>;
}

export function loggerInto(lines: Line[]): Logger {
  return createLogger("info", { write: (line) => void lines.push(JSON.parse(line)) });
}

export function placeOf(address: string): { host: string; port: number } {
  return { host: "127.0.0.1", port: Number(address.split(":").at(-1)) };
}

export async function startTlsNode(overrides: Partial<ServeConfig> = {}): Promise<TlsNode> {
  const folder = mkdtempSync(join(tmpdir(), "jangada-tls-"));
  const files = { tlsCert: join(folder, "server.pem"), tlsClientCa: join(folder, "ca.pem") };
  writeFileSync(files.tlsCert, middle.cert + server.key + server.cert);
  writeFileSync(files.tlsClientCa, root.cert);
  const ports = { mqttPort: 0, httpPort: 0, mqttsPort: 0, httpsPort: 0 };
  const config = { ...defaultConfig(), ...files, ...ports, dataDir: join(folder, "data"), ...overrides };
  const lines: Line[] = [];
  const remove = (): void => rmSync(folder, { recursive: true, force: true });
  const node = await startNode(config, { logger: loggerInto(lines) }).catch((error) => {
    remove();
    throw error;
  });
  return {
    node,
    https: "",
    ...node.tls,
    mqtts: node.tls?.mqtts ?? "",
    lines,
    folder,
    close: () => node.stop().finally(remove),
  };
}

/** Sends an HTTPS request, on a new connection unless an agent is given. */
export async function ask(
  address: string,
  path: string,
  options: RequestOptions = {},
  body = "",
): Promise<IncomingMessage> {
  const asked = request({
    ...placeOf(address),
    path,
    ca: root.cert,
    agent: false,
    servername: "",
    ...options,
  });
  return (await once(asked.end(body), "response"))[0];
}

export async function askJson(...question: Parameters<typeof ask>): Promise<unknown> {
  return json(await ask(...question));
}

export function mqttAt(url: string, options: IClientOptions = {}): Promise<MqttClient> {
  return connectMqttJs(url, { ca: root.cert, ...options });
}
