/** Helpers with which the compatibility programs count their results. */

import type { Jangada } from "../../../clients/js/src/index.ts";
import { waitUntil } from "../../lib/support.ts";
import { TIMEOUT_MS } from "./stage.ts";

export function times<Item>(count: number, make: (index: number) => Item): Item[] {
  return Array.from({ length: count }, (_, index) => make(index));
}

export async function succeeded(calls: readonly Promise<unknown>[]): Promise<number> {
  return (await Promise.allSettled(calls)).filter(({ status }) => status === "fulfilled").length;
}

/** Counts the messages in all topics whose names start with `prefix`. */
export async function stored(client: Jangada, prefix: string): Promise<number> {
  let count = 0;
  for await (const { messages } of client.topics.list(prefix)) count += messages;
  return count;
}

/** Like `stored`, but waits for `expected` messages, and counts no more than that. */
export async function storedSoon(client: Jangada, prefix: string, expected: number): Promise<number> {
  await waitUntil(async () => (await stored(client, prefix)) >= expected, TIMEOUT_MS, 200);
  return Math.min(expected, await stored(client, prefix));
}

export async function texts(messages: AsyncIterable<{ text(): string }>): Promise<string[]> {
  const all: string[] = [];
  for await (const message of messages) all.push(message.text());
  return all;
}

/** Counts the messages whose text is their own index, starting at 0. */
export async function inOrder(messages: AsyncIterable<{ text(): string }>): Promise<number> {
  return (await texts(messages)).filter((text, index) => text === String(index)).length;
}
