/** Tests reads during which retention removes the message that was about to be read. */
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from "vitest";
import { jsonOf } from "../../support/answers.ts";
import { callsTo } from "../../support/http-calls.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";

let host: HttpHost;
beforeAll(async () => {
  host = await startHttpHost();
});
afterAll(() => host.close());

const { publish } = callsTo(() => host.url);

/** Requests a path while retention replaces the topic's message 1 with message 2. `path` is given the id of message 1. */
async function overtaken(path: (id: string) => string) {
  const { broker } = host;
  const oldId = await publish("car/7", "1");
  const topicId = broker.topics.get("car/7")!.id;
  broker.store.trim(topicId, broker.head - 1);
  let replaced: Promise<string> | undefined;
  const replace = async () => {
    const id = await publish("car/7", "2");
    broker.store.trim(topicId, broker.head - 1);
    return id;
  };
  for (const name of ["history", "matching", "startOfHistory"] as const) {
    const real = broker.messages[name].bind(broker.messages) as (...given: unknown[]) => Promise<never>;
    const spy = vi.spyOn(broker.messages, name).mockImplementation(async (...given: unknown[]) => {
      replaced ??= replace();
      await replaced;
      return real(...given);
    });
    onTestFinished(() => spy.mockRestore());
  }
  const answer = await fetch(host.url + path(oldId));
  return {
    body: await jsonOf(answer),
    position: answer.headers.get("jangada-position"),
    oldId,
    newId: await replaced,
  };
}

it.each(
  ["/topic/messages?topic=car/7", "/messages?topic=car/%2B"].flatMap((route) =>
    ["", "&last=1", "&last=200", "&since=1h", "&before=now"].map((range) => route + range),
  ),
)("when retention removes the old message during a read, %s returns the new message", async (path) => {
  const { body, position, newId } = await overtaken(() => path);
  expect(body).toMatchObject({ messages: [{ id: newId }], next: null });
  expect(position).toBe(newId);
});

it("when retention removes the old message during a read, a time series has the new value", async () => {
  const { body, position, newId } = await overtaken(() => "/topic/series?topic=car/7&last=1");
  expect(body).toMatchObject({ points: [{ count: 1, last: 2 }] });
  expect(position).toBe(newId);
});

it("when retention removes the old message during a read, a range that ends before the new message is empty", async () => {
  const { body } = await overtaken((id) => `/topic/messages?topic=car/7&before=${id}`);
  expect(body.messages).toEqual([]);
});

it("when retention removes the old message during a read, a reader with a cursor is told of the gap", async () => {
  const after = await publish("car/7", "0");
  const { body, oldId } = await overtaken(() => `/topic/messages?topic=car/7&after=${after}`);
  expect(body).toMatchObject({ gap: { after, resumedAt: oldId } });
});
