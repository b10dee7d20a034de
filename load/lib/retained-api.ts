/** Helpers that read and write retained values over plain HTTP and MQTT 5, including conditional writes and transactions. */
import { deepStrictEqual } from "node:assert";
import type { MqttClient } from "mqtt";
import type { IPubackPacket, IPubrecPacket, Packet } from "mqtt-packet";
import { JSON_BODY } from "./consumer-api.ts";
import type { Answer, HistoryRecord, Request } from "./http-client.ts";

export type Ask = (request: Request) => Promise<Answer>;
export type Expectation = { readonly version: string } | { readonly absent: boolean };

export interface Held {
  readonly consumer: string;
  readonly receipt: string;
}

export interface Transaction {
  readonly if?: readonly (Held | ({ readonly topic: string } & Expectation))[];
  readonly publish?: readonly {
    readonly topic: string;
    readonly payload: string;
    readonly retain?: boolean;
  }[];
  readonly done?: readonly Held[];
}

export interface Committed {
  readonly published: readonly { readonly topic: string; readonly id: string }[];
}

/** The body of a 412. */
export interface Conflict {
  readonly code: "precondition_failed" | "lease_lost";
  readonly topic?: string;
  readonly version?: string | null;
  readonly part?: string;
}

export const CONFLICT = 412;
export const MQTT_CONFLICT = 0x83;

function headersOf(expected: Expectation | undefined): Record<string, string> {
  if (expected === undefined) return {};
  if ("version" in expected) return { "if-match": `"${expected.version}"` };
  return { [expected.absent ? "if-none-match" : "if-match"]: "*" };
}

export function reading(topic: string, query = ""): Request {
  return ["GET", `/topic/retained?topic=${topic}${query}`];
}

/** Returns a request that writes a retained value. An empty payload clears the value. */
export function writing(topic: string, payload: string, expected?: Expectation, query = ""): Request {
  const headers = { "content-type": "text/plain", ...headersOf(expected) };
  return ["POST", `/topic/messages?topic=${topic}&retain=true${query}`, payload, headers];
}

export function patching(topic: string, patch: string, expected?: Expectation): Request {
  const headers = { "content-type": "application/merge-patch+json", ...headersOf(expected) };
  return ["PATCH", `/topic/retained?topic=${topic}`, patch, headers];
}

export function committing(transaction: Transaction): Request {
  return ["POST", "/transactions", JSON.stringify(transaction), JSON_BODY];
}

/** A transaction that changes nothing. */
export const IDLE_TRANSACTION = committing({ if: [{ topic: "none", absent: true }] });

/** Returns the request with a new, unique Idempotency-Key. */
export function repeatable([method, path, body, headers]: Request): Request {
  return [method, path, body, { ...headers, "idempotency-key": crypto.randomUUID() }];
}

/** Parses the JSON body. Throws if the response has another status. */
export function bodyOf<Shape = HistoryRecord>(answer: Answer, status: number): Shape {
  if (answer.status !== status)
    throw new Error(`expected ${status}, but got ${answer.status} ${answer.body}`);
  return JSON.parse(answer.body || "null") as Shape;
}

/** Throws unless the response is a 412 with these fields. */
export function expectConflict(answer: Answer, expected: Partial<Conflict>): void {
  const conflict = bodyOf<Conflict>(answer, CONFLICT);
  deepStrictEqual(conflict, { ...conflict, ...expected });
}

/** Reads a topic's retained value. Rejects if the topic has none. */
export async function readValue(ask: Ask, topic: string): Promise<{ version: string; payload: string }> {
  const { id, payload = "" } = bodyOf(await ask(reading(topic)), 200);
  return { version: id, payload };
}

export interface MqttAnswer {
  /** The MQTT reason code, which is below 0x80 if the message was stored. */
  readonly reasonCode: number;
  readonly reason: string;
  readonly version: string | null;
}

/** Writes conditionally over MQTT 5. A client may have only one such write in flight. Resolves with `null` if it disconnects. */
export function writeOverMqtt(
  client: MqttClient,
  { topic, payload, qos = 1 }: { readonly topic: string; readonly payload: string; readonly qos?: 1 | 2 },
  expected: Expectation,
): Promise<MqttAnswer | null> {
  const userProperties =
    "version" in expected
      ? { "jangada-if-match": expected.version }
      : { [expected.absent ? "jangada-if-none-match" : "jangada-if-match"]: "*" };
  return new Promise((resolve) => {
    const end = (answer: MqttAnswer | null): void => {
      client.off("packetreceive", onPacket).off("close", onClose);
      resolve(answer);
    };
    const onClose = (): void => end(null);
    const onPacket = (packet: Packet): void => {
      if (packet.cmd === "puback" || packet.cmd === "pubrec") end(answerIn(packet));
    };
    client.on("packetreceive", onPacket).on("close", onClose);
    // Ignore the library's callback, because it gets neither the PUBREC nor the properties of a refusal.
    client.publish(topic, payload, { qos, retain: true, properties: { userProperties } }, () => undefined);
  });
}

function answerIn({ reasonCode = 0, properties }: IPubackPacket | IPubrecPacket): MqttAnswer {
  const version = properties?.userProperties?.["jangada-version"];
  return { reasonCode, reason: properties?.reasonString ?? "", version: version ? String(version) : null };
}
