/** Presence helpers for the load programs. They open a stream that marks a user as online, and read the stored presence events. */
import { HttpConnection, readHistory } from "./http-client.ts";
import type { Address } from "./server.ts";
import { openSse, type SseStream } from "./sse-stream.ts";

function presencePath(topic: string, graceSeconds: number): string {
  return `/stream?topic=news&presence=${encodeURIComponent(topic)}&grace=${graceSeconds}`;
}

/** Opens a stream that keeps a presence topic online, as a browser tab does. It does not reconnect. */
export function openTab(http: Address, topic: string, graceSeconds: number): Promise<SseStream> {
  return openSse(http, presencePath(topic, graceSeconds), null, {
    onEvent: () => undefined,
    onClose: () => undefined,
  });
}

/** The payloads of a topic's messages, oldest first. */
export async function payloadsOf(http: Address, topic: string): Promise<string[]> {
  const payloads: string[] = [];
  const connection = new HttpConnection(http);
  await readHistory(connection, topic, ({ payload }) => payloads.push(payload ?? "")).finally(() =>
    connection.close(),
  );
  return payloads;
}

/** A presence's stored events as text, such as "arrives, ends". */
export async function eventsOf(http: Address, topic: string): Promise<string> {
  return (await payloadsOf(http, topic)).map((payload) => (payload === "" ? "ends" : "arrives")).join(", ");
}
