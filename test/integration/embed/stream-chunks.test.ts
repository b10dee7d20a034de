/** Tests how an app splits a node's stream into events, signs their ids, and skips outdated values for a slow client. */
import { Readable } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, it } from "vitest";
import { OLD_STREAM_KEY_TOPIC as SECRET_TOPIC } from "../../../src/base/topic-names/topic-name.ts";
import { sendConflated } from "../../../src/embed/streams/conflation.ts";
import { signMessages } from "../../../src/embed/streams/sign-messages.ts";
import { SignedIds } from "../../../src/embed/streams/signed-ids.ts";
import { eventsIn, wholeEvents } from "../../../src/embed/streams/upstream.ts";

const GAP = "event: gap\ndata: {}\n\n";

function message(position: number, topic: string, more = {}): string {
  const id = `${position}-0-abcd`;
  return `id: ${id}\ndata: ${JSON.stringify({ id, topic, offset: 0, payload: "\ndata: x", ...more })}\n\n`;
}

/** Sends `texts` as a latest-value stream to a client that stalls after the first write, until `finish` is called. */
async function stalledClient(texts: readonly string[], failure?: Error) {
  const sent: string[] = [];
  let reads = 0;
  const { promise: drained, resolve: drain } = Promise.withResolvers<void>();
  async function* source(): AsyncIterable<string> {
    for (const text of texts) {
      reads += 1;
      yield text;
    }
    if (failure) throw failure;
  }
  const done = sendConflated(source(), (text) => (sent.push(text) === 1 ? drained : undefined));
  await nextTurn();
  const finish = (): Promise<void> => {
    drain();
    return done;
  };
  return { sent, reads, finish };
}

it("splitting a stream into events yields only complete events, wherever a chunk ends", async () => {
  const whole = message(1, "a") + GAP;
  const bytes = Buffer.from(`${whole}id: 2\n`);
  for (const at of bytes.keys()) {
    const events = [];
    for await (const text of wholeEvents(Readable.from([bytes.subarray(0, at), bytes.subarray(at)])))
      events.push(...eventsIn(text));
    expect(events).toEqual(eventsIn(whole));
  }
});

it("an app signs the ids of the messages that it forwards, and removes private fields such as userProperties", () => {
  const visible = (message(1, "a") + message(2, "a")).replace(/^id: .+/gm, "$&.x");
  for (const field of ["expiresAt", "userProperties", "responseTopic", "correlationData"])
    expect(signMessages(message(1, "a", { [field]: 1 }) + message(2, "a"), (id) => `${id}.x`)).toBe(visible);
  for (const other of [GAP, "data: {}\n\n", "id: 2-0-abcd\n\n", message(2, SECRET_TOPIC)])
    expect(signMessages(message(1, "a") + other + message(3, "a"), expect.unreachable)).toBeUndefined();
});

it("streams share a cached event id signature only if they have the same route and filters", () => {
  const streams = ["/ a", "/ a", "/ b", "/b b"].map((text) => {
    const [route, topic = ""] = text.split(" ");
    return new SignedIds("secret", { route }, [{ topic, sinceMs: undefined }]);
  });
  for (const ids of streams) expect(ids.verify(ids.idOf("1-0-abcd", null))?.cursor).toBe("1-0-abcd");
});

it("a slow client of a latest-value stream gets every gap event and each topic's newest message, even if the node fails", async () => {
  const kept = [message(3, 'a"b'), GAP, GAP, message(4, 'a"c'), message(5, "a")];
  const { sent, finish } = await stalledClient([message(1, "a"), message(2, "a"), ...kept], new Error("cut"));
  await expect(finish()).rejects.toThrow("cut");
  expect(sent).toEqual([message(1, "a"), kept.join("")]);
});

it.each([
  { topics: 2, reads: 30, events: 3 },
  { topics: 30, reads: 12, events: 30 },
])(
  "a latest-value stream stops reading from the node only when 1 MiB is waiting for a slow client ($topics topics)",
  async ({ topics, reads, events }) => {
    const payload = "x".repeat(100_000);
    const client = await stalledClient(
      Array.from({ length: 30 }, (_, n) => message(n, `${n % topics}`, { payload })),
    );
    await client.finish();
    expect([client.reads, client.sent.flatMap(eventsIn).length]).toEqual([reads, events]);
  },
);
