/** Helps tests make messages old. Age is measured in log time, which does not advance during a quick restart. */
import { expect } from "vitest";
import type { TestNode } from "./test-node.ts";

/** Publishes to a separate topic until, in log time, all earlier messages are older than `ageMs`. */
export async function ageMessages({ url }: TestNode, ageMs: number): Promise<void> {
  const loggedMs = async (): Promise<number> => {
    const answer = await fetch(`${url}/topics/log-time/messages`, { method: "POST", body: "" });
    return ((await answer.json()) as { timestamp: number }).timestamp;
  };
  const newestMs = await loggedMs();
  await expect.poll(loggedMs).toBeGreaterThan(newestMs + ageMs);
}
