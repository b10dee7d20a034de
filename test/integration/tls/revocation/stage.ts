/** Sets up nodes that accept client certificates, for the tests of their revocation. */
import { writeFileSync } from "node:fs";
import type { RequestOptions } from "node:https";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import type { IClientOptions, MqttClient } from "mqtt";
import { testDirectory } from "../../../support/cleanup.ts";
import { eventually } from "../../../support/eventually.ts";
import type { TestNode } from "../../../support/test-node.ts";
import { adminOf } from "../../access/revocation-stage.ts";
import { jangada } from "../../cli/in-process.ts";
import { type Settings, started } from "../../edges/stage.ts";
import { middle, type Pair, server } from "../certificates.ts";
import { ask, mqttAt } from "../support.ts";

export const REVOKED = /^401 .*revoked/;

export function tlsSettings(clientCas: string) {
  const folder = testDirectory("tls");
  const files = { tlsCert: join(folder, "server.pem"), tlsClientCa: join(folder, "ca.pem") };
  writeFileSync(files.tlsCert, server.key + server.cert + middle.cert);
  writeFileSync(files.tlsClientCa, clientCas);
  return { ...files, mqttsPort: 0, httpsPort: 0 };
}

/** Closes the cluster, and lets every user read and write `rooms/#`. */
export async function close(node: TestNode) {
  const admin = adminOf(node);
  await eventually(() => admin.call("POST /access/users", { name: "admin", groups: ["@admins"] }));
  await admin.call("POST /access/grants", { to: "@users", rights: ["read", "write"], filter: "rooms/#" });
  return { admin, run: (line: string) => jangada(line, { JANGADA_DATA_DIR: node.dataDir }) };
}

export async function stage(clientCas: string, settings: Settings = {}) {
  const node = await started({ ...tlsSettings(clientCas), ...settings });
  return { node, ...(await close(node)) };
}

export function device(
  { node }: TestNode,
  { cert, key }: Pair,
  options: IClientOptions = {},
): Promise<MqttClient> {
  return mqttAt(`mqtts://${node.tls?.mqtts}`, { cert, key, ...options });
}

/** Sends an HTTPS request with a certificate, and returns the status and the parsed body. */
export async function askWith(
  { node }: TestNode,
  { cert, key }: Pair,
  line: string,
  body?: object,
  more: RequestOptions = {},
) {
  const [method, path = ""] = line.split(" ");
  const headers = body === undefined ? {} : { "content-type": "application/json" };
  const options = { cert, key, method, headers, ...more };
  const response = await ask(
    node.tls?.https ?? "",
    path,
    options,
    body === undefined ? "" : JSON.stringify(body),
  );
  return { status: response.statusCode, json: JSON.parse((await text(response)) || "null") };
}

/** Returns "works", or the status and the text with which the node refuses the certificate. */
export async function verdict(node: TestNode, pair: Pair): Promise<string> {
  const { status, json } = await askWith(node, pair, "GET /login");
  return status === 200 && json.user ? "works" : `${status} ${json.detail}`;
}
