/** Reads the whole history of one device, as a chart and as a resumed stream, and checks that nothing is missing. */
import { askOnce, HttpConnection, type Page, topicPath } from "../../lib/http-client.ts";
import type { Address } from "../../lib/server.ts";
import { openSse } from "../../lib/sse-stream.ts";
import { waitUntil } from "../../lib/support.ts";
import { topicOf } from "../history/fill.ts";

const TOPIC = topicOf(7);
const TIMEOUT_MS = 300_000;

export async function storedReadings(http: Address): Promise<number> {
  const { body } = await askOnce(http, "GET", topicPath(TOPIC));
  return (JSON.parse(body) as { messages: number }).messages;
}

export async function chart(http: Address): Promise<void> {
  const connection = new HttpConnection(http, TIMEOUT_MS);
  const path = `/topic/series?topic=${TOPIC}&field=temperature&since=3650d&step=30d`;
  const { status, body } = await connection.ask("GET", path).finally(() => connection.close());
  if (status !== 200) throw new Error(`the chart was answered with ${status} ${body}`);
  const { points } = JSON.parse(body) as { points: readonly { count: number }[] };
  const charted = points.reduce((sum, { count }) => sum + count, 0);
  const stored = await storedReadings(http);
  if (charted !== stored) throw new Error(`the chart has ${charted} of ${stored} readings`);
}

/** Resumes a stream after the oldest reading, and waits for all the others. */
export async function resumeStream(http: Address): Promise<void> {
  const { body } = await askOnce(http, "GET", `${topicPath(TOPIC)}/messages?limit=1`);
  const oldest = (JSON.parse(body) as Page).messages[0]?.id ?? null;
  const expected = (await storedReadings(http)) - 1;
  let received = 0;
  const stream = await openSse(http, `/stream?topic=${TOPIC}`, oldest, {
    onEvent: ({ data }) => {
      if (data.includes("temperature")) received += 1;
    },
    onClose: () => undefined,
  });
  await waitUntil(() => received >= expected, TIMEOUT_MS, 10);
  stream.close();
  if (received !== expected) throw new Error(`the stream brought ${received} of ${expected} readings`);
}
