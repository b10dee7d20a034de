/** Starts real members and edges in this process, and stops them when the test ends. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { freePort } from "../../../load/lib/support.ts";
import type { ServeConfig } from "../../../src/config/config.ts";
import { readLocalSecret } from "../../../src/services/security/local-secret.ts";
import type { Authenticate } from "../../../src/services/security/login-question.ts";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { type Line, loggerInto, mqttAt } from "../tls/support.ts";

const SMALL = { logSegmentBytes: 8 * 1024 ** 2, messageSegmentBytes: 8 * 1024 ** 2 };

export type Settings = Partial<ServeConfig>;
export type Logged = TestNode & { readonly lines: readonly Line[] };

export function secretFile(text = "s".repeat(32)): string {
  const folder = testDirectory("secret");
  writeFileSync(join(folder, "secret"), text, { mode: 0o600 });
  return join(folder, "secret");
}

export async function started(settings: Settings = {}, authenticate?: Authenticate): Promise<Logged> {
  const lines: Line[] = [];
  const node = await autoClose(startTestNode({ ...SMALL, ...settings }, loggerInto(lines), authenticate));
  return { ...node, lines };
}

export async function threeMembers(settings: Settings = {}): Promise<Logged[]> {
  const founder = async (id: string) => ({ id, peer: `127.0.0.1:${await freePort()}` });
  const initialCluster = await Promise.all(["1", "2", "3"].map(founder));
  return Promise.all(initialCluster.map(({ id }) => started({ ...settings, nodeId: id, initialCluster })));
}

export function edgeOf(members: readonly { url: string }[], settings: Settings = {}): Promise<Logged> {
  return started({ ...settings, edgeOf: members.map(({ url }) => url) });
}

export function clientAt(node: TestNode, options: Parameters<typeof mqttAt>[1] = {}) {
  return mqttAt(`mqtt://${node.node.mqtt}`, options);
}

/** Subscribes, and returns a list that collects the payloads as they arrive. */
export async function subscribed(client: Awaited<ReturnType<typeof mqttAt>>, filter: string) {
  const payloads: string[] = [];
  client.on("message", (_topic, payload) => payloads.push(String(payload)));
  await client.subscribeAsync(filter, { qos: 2 });
  return payloads;
}

export async function streamAt(node: TestNode, query: string, headers = {}): Promise<StreamClient> {
  return autoClose(StreamClient.open(`${node.url}/topic/stream?${query}`, headers));
}

export function post(node: TestNode, topic: string, body: string, headers = {}): Promise<Response> {
  return fetch(`${node.url}/topic/messages?topic=${topic}`, { method: "POST", body, headers });
}

export function asLocalAdministrator({ dataDir }: TestNode): Record<string, string> {
  return { authorization: `Bearer ${readLocalSecret(dataDir)?.secret}` };
}
