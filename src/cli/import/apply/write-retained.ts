/**
 * Publishes imported retained messages to a node. It uses MQTT over WebSocket, because the HTTP API cannot
 * set every QoS and property.
 */

import { randomBytes } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { addressAt } from "../../../../clients/js/src/requests/address.ts";
import type { Envelope } from "../../../../clients/js/src/wire.ts";
import { asError } from "../../../../common/errors.ts";
import { isTopicName } from "../../../base/topic-names/topic-name.ts";
import { ClientFailure } from "../../base/failure.ts";
import { payloadIn } from "../../pub/records.ts";
import { rowsOf } from "../../remote/api.ts";
import { credentialsFor, mqttAuthFailure } from "../../remote/credentials.ts";
import { clientTls } from "../../tls/client-tls.ts";
import { ImportConnection, type ImportedMessage } from "./connection.ts";

export interface Sorted {
  readonly fresh: readonly ImportedMessage[];
  /**
   * The topics whose retained message is not imported from mosquitto, because the Jangada node already has a
   * different one.
   */
  readonly kept: readonly string[];
}

const BATCH = { messages: 1_000, bytes: 2 * 1024 * 1024 } as const;
const FIRST_FAILURE_CODE = 0x80;
/**
 * How long the import waits between checks that the node has stored the retained messages sent at QoS 0.
 * Those get no acknowledgement, and may be committed after the MQTT connection has closed.
 */
const COMMIT_WAIT_MS = 500;

/**
 * Compares the node's retained messages with `messages`. The result has an entry for each topic that has a
 * retained message on the node. The entry is true if `messages` has the same payload for that topic.
 */
async function presentOf(
  base: URL,
  messages: readonly ImportedMessage[],
): Promise<ReadonlyMap<string, boolean>> {
  const wanted = new Map(messages.map(({ topic, payload }) => [topic, payload]));
  const present = new Map<string, boolean>();
  const list = { path: "retained", query: { topic: "#" }, field: "messages" };
  for await (const record of rowsOf<Envelope>(base, list, { topic: "string" })) {
    const payload = wanted.get(record.topic);
    present.set(record.topic, payload !== undefined && payloadIn(record)?.equals(payload) === true);
  }
  return present;
}

export async function sortRetained(
  base: URL,
  messages: readonly ImportedMessage[],
  replaces: boolean,
): Promise<Sorted> {
  const present = await presentOf(base, messages);
  const differs = ({ topic }: ImportedMessage): boolean => present.get(topic) === false;
  return {
    fresh: messages.filter((message) => !present.has(message.topic) || (replaces && differs(message))),
    kept: replaces ? [] : messages.filter(differs).map(({ topic }) => topic),
  };
}

/**
 * Publishes `messages` as retained. Returns the topics that were not stored, each with the reason. Throws
 * `ClientFailure` if the connection fails.
 */
export async function writeRetained(
  base: URL,
  messages: readonly ImportedMessage[],
): Promise<ReadonlyMap<string, string>> {
  const refused = new Map<string, string>();
  for (const { topic, problem } of messages)
    if (problem !== "") refused.set(topic, problem);
    else if (!isTopicName(topic))
      refused.set(topic, "a topic's name has at most 1,024 bytes and 128 levels here");
  const valid = messages.filter(({ topic }) => !refused.has(topic));
  await publishAll(base, valid, refused);
  let unsure = valid.filter(({ qos }) => qos === 0);
  for (let before = Number.POSITIVE_INFINITY; unsure.length > 0 && unsure.length < before;) {
    if (Number.isFinite(before)) await delay(COMMIT_WAIT_MS);
    const present = await presentOf(base, unsure);
    // The loop repeats while the list of messages not yet found on the node (`unsure`) keeps shrinking, so
    // remember its length. Add 1 the first time to force a second check, because the node may not have
    // committed anything yet.
    before = Number.isFinite(before) ? unsure.length : unsure.length + 1;
    unsure = unsure.filter(({ topic }) => present.get(topic) !== true);
  }
  for (const { topic } of unsure)
    refused.set(
      topic,
      "it has expired, or the node dropped it; see max-payload-bytes, max-topics and the node's log",
    );
  return refused;
}

async function publishAll(
  base: URL,
  messages: readonly ImportedMessage[],
  refused: Map<string, string>,
): Promise<void> {
  const { url, headers, mqtt, isLocal } = credentialsFor(addressAt(base, "mqtt"));
  url.protocol = url.protocol === "https:" ? "wss:" : "ws:";
  let wire: ImportConnection | undefined;
  try {
    const dialling = { url, headers: isLocal ? {} : headers, tls: clientTls().options, ...mqtt };
    const opened = await ImportConnection.open(dialling, `jangada-import-${randomBytes(4).toString("hex")}`);
    wire = opened.wire;
    const { connack } = opened;
    if (connack.reasonCode)
      throw (
        mqttAuthFailure(connack, "the connection", mqtt as object) ??
        new Error(connack.properties?.reasonString ?? "it was refused")
      );
    await publishOver(wire, messages, refused);
  } catch (error) {
    if (error instanceof ClientFailure) throw error;
    throw new ClientFailure(
      "connection_lost",
      `the retained messages did not all reach ${url.href}: ${asError(error).message}; see the node's log, let a proxy pass WebSockets on, and run the import again for the rest`,
    );
  } finally {
    wire?.close();
  }
}

async function publishOver(
  wire: ImportConnection,
  messages: readonly ImportedMessage[],
  refused: Map<string, string>,
): Promise<void> {
  const open = new Map<number, ImportedMessage>();
  let pings = 0;
  wire.onPacket = (packet) => {
    if (packet.cmd === "pingresp") pings -= 1;
    if (packet.cmd !== "puback" && packet.cmd !== "pubrec" && packet.cmd !== "pubcomp") return;
    const { messageId = 0, reasonCode = 0 } = packet;
    const isRefused = reasonCode >= FIRST_FAILURE_CODE;
    if (isRefused)
      refused.set(
        open.get(messageId)?.topic ?? "",
        packet.properties?.reasonString ?? `the code 0x${reasonCode.toString(16)}`,
      );
    if (packet.cmd === "pubrec" && !isRefused) wire.send({ cmd: "pubrel", messageId, reasonCode: 0 });
    else open.delete(messageId);
  };
  for (let at = 0; at < messages.length;) {
    let bytes = 0;
    const next = messages.slice(at, at + BATCH.messages);
    const end = next.findIndex(({ payload }) => {
      bytes += payload.length;
      return bytes > BATCH.bytes;
    });
    const batch = end === -1 ? next : next.slice(0, end + 1);
    for (const [nth, id] of wire.retain(batch).entries())
      if (id !== 0) open.set(id, batch[nth] as ImportedMessage);
    at += batch.length;
    pings += 1;
    wire.send({ cmd: "pingreq" });
    await wire.until(() => open.size === 0 && pings === 0);
  }
}
