/** Helpers that publish and open streams at one URL, for the tests of stream options. Streams are closed when their test ends. */
import { expect } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { StreamClient } from "../../support/stream-client.ts";

type Headers = Record<string, string>;

export const NDJSON = "application/x-ndjson";

export function siteAt(url: () => string) {
  return {
    /** Publishes, and returns the id of the last message. `target` is a topic followed by the rest of the query. */
    async publish(target: string, body: string | Buffer, headers: Headers = {}): Promise<string> {
      const answer = await fetch(`${url()}/topic/messages?topic=${target}`, {
        method: "POST",
        body,
        headers,
      });
      const { id, lastId, detail } = (await answer.json()) as Record<string, string>;
      expect(answer.status, detail).toBe(201);
      return id ?? lastId ?? "";
    },
    async stream(query: string, headers: Headers = {}): Promise<StreamClient> {
      return autoClose(StreamClient.open(`${url()}/stream?${query}`, headers));
    },
    async status(query: string, headers: Headers = {}): Promise<number> {
      const answer = await fetch(`${url()}/stream?${query}`, { headers });
      await answer.body?.cancel();
      return answer.status;
    },
  };
}

/** Returns each event as "name data". */
export const told = ({ events }: StreamClient): string[] =>
  events.map(({ event = "message", data }) => `${event} ${data}`);

/** Returns the event id that a stream sends before its first message. */
export async function placeOf(client: StreamClient): Promise<string> {
  const place = /^id: (.+)\n/m;
  await client.until(({ text }) => place.test(text));
  return place.exec(client.text)![1]!;
}
