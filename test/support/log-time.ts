/** Ages count in the log's time, which leaves out a short downtime: a quick restart alone makes no message older. */
import { expect } from "vitest";
import type { TestNode } from "./test-node.js";

/** Publishes to a topic of its own until the log itself shows that all earlier messages are older than `ageMs`. */
export async function ageMessages({ url }: TestNode, ageMs: number): Promise<void> {
  const loggedMs = async (): Promise<number> => {
    const answer = await fetch(`${url}/topics/log-time/messages`, { method: "POST", body: "" });
    return ((await answer.json()) as { timestamp: number }).timestamp;
  };
  const newestMs = await loggedMs();
  await expect.poll(loggedMs).toBeGreaterThan(newestMs + ageMs);
}
