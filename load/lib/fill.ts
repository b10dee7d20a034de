import { HttpConnection } from "./http-client.ts";
import { noise } from "./noise.ts";
import type { Address } from "./server.ts";

export const LINES_PER_MIB = 64;

/** Publishes `mib` MiB of messages that a node does not compress. */
export async function fillWithNoise(http: Address, mib: number, batchMib: number): Promise<void> {
  const body = Array.from(
    { length: batchMib * LINES_PER_MIB },
    () => `${noise(2 ** 20 / LINES_PER_MIB - 1)}\n`,
  ).join("");
  const connection = new HttpConnection(http);
  for (let sent = 0; sent < mib; sent += batchMib) {
    const answer = await connection.ask("POST", "/topics/bulk/messages", body, {
      "content-type": "application/x-ndjson",
    });
    if (answer.status !== 201) throw new Error(`a batch was answered ${answer.status} ${answer.body}`);
  }
  connection.close();
}
