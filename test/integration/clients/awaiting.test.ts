/** Tests how a program awaits and closes the client's subscriptions, presences and request responders. */
import { getEventListeners } from "node:events";
import { Readable } from "node:stream";
import { afterAll, beforeAll, expect, it, vi } from "vitest";
import { Jangada, type JangadaError, type TopicMessage } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { answer, hangUp, playNode, saysNothing } from "./played-node.ts";
import { read } from "./reading.ts";

let node: TestNode;
let client: Jangada;
beforeAll(async () => {
  node = await startTestNode();
  client = new Jangada(node.url);
});
afterAll(() => node.close());

const DONE = { done: true, value: undefined };

async function readersOf(filter: string): Promise<number> {
  const { clients } = (await (await fetch(`${node.url}/clients`)).json()) as {
    clients: { subscriptions: string[] }[];
  };
  return clients.filter(({ subscriptions }) => subscriptions.includes(filter)).length;
}

it("an awaited subscription gets every later message, even if it is read only afterwards", async () => {
  for (let round = 0; round < 20; round += 1) {
    await client.publish("late", "before");
    const messages = await client.subscribe("late");
    await client.publishBatch("late", ["a", "b", "c"]);
    expect((await read(messages, 3)).map((message) => message.text())).toEqual(["a", "b", "c"]);
  }
  await expect.poll(() => readersOf("late")).toBe(0);
});

it("a subscription can be awaited twice, and after iteration has begun", async () => {
  const pending = client.subscribe("twice");
  const first = pending.next();
  const [one, other] = await Promise.all([pending, pending]);
  await client.publishBatch("twice", ["a", "b", "c"]);
  const steps = [await first, await one.next(), await other.next()];
  expect(steps.map(({ value }) => value?.text())).toEqual(["a", "b", "c"]);
  await pending.return();
  expect(await one.next()).toEqual(DONE);
});

it("a subscription opens no connection until it is awaited or read", async () => {
  const { url, asked } = await playNode(answer(404));
  const unused = new Jangada(url).subscribe("a");
  await expect(new Jangada(url).subscribe("b")).rejects.toMatchObject({ status: 404 });
  await unused.close();
  expect([await unused.next(), asked.length]).toEqual([DONE, 1]);
});

it.each(["close", "return", "throw", "signal"] as const)(
  "%s disconnects a subscription that was never read",
  async (way) => {
    const stop = new AbortController();
    const topic = `unread/${way}`;
    await client.publish(topic, "waiting");
    const messages = await client.subscribe(topic, { signal: stop.signal, from: "earliest" });
    expect(await readersOf(topic)).toBe(1);
    if (way === "signal") stop.abort();
    else if (way === "throw") await expect(messages.throw(new Error("mine"))).rejects.toThrow("mine");
    else await messages[way]();
    await expect.poll(() => readersOf(topic)).toBe(0);
    expect([await messages.next(), getEventListeners(stop.signal, "abort")]).toEqual([DONE, []]);
  },
);

it("closing a subscription ends a loop that is waiting for a message or a connection", async () => {
  for (const url of [node.url, (await playNode(saysNothing)).url, (await playNode(hangUp)).url]) {
    const messages = new Jangada(url).subscribe("quiet");
    const waiting = messages.next();
    const opening = Promise.resolve(messages);
    if (url === node.url) await opening;
    expect([await messages.return(), await waiting]).toEqual([DONE, DONE]);
    await opening;
  }
});

it("an unread subscription applies backpressure to a node that floods it", async () => {
  const record = { id: "1", topic: "a", offset: 0, timestamp: 0, payload: "x".repeat(65_000) };
  const event = `id: 1\ndata: ${JSON.stringify(record)}\n\n`;
  let written = 0;
  const { url } = await playNode((request, response) => {
    if (!request.url?.startsWith("/stream")) return answer(200, { open: true })(request, response);
    const flood = () => {
      do written += 1;
      while (response.write(event));
    };
    response.writeHead(200, { "content-type": "text/event-stream" }).on("drain", flood);
    flood();
  });
  const messages = await new Jangada(url).subscribe("a");
  // Make round trips until the server stops writing. A client without backpressure would keep reading in the meantime.
  for (let still = 0; still < 50 && written < 1_000;) {
    const before = written;
    await (await fetch(url)).text();
    still = written === before ? still + 1 : 0;
  }
  expect(written).toBeLessThan(1_000);
  expect(await read(messages, 1_000)).toHaveLength(1_000);
});

it("awaiting a subscription rejects when the node refuses it, or when it does not open within timeoutMs", async () => {
  await expect(client.subscribe("a/#/b")).rejects.toMatchObject({ code: "invalid_filter" });
  await expect(client.subscribe("a", { info: "x" })).rejects.toMatchObject({ code: "invalid_request" });
  const messages = new Jangada((await playNode(saysNothing)).url).subscribe("a", { timeoutMs: 10 });
  await expect(messages).rejects.toThrow("did not open in time");
  expect(await messages.next()).toEqual(DONE);
  const onConnection = vi.fn();
  const busy = await playNode(answer(503), (_, response) => response.writeHead(200).flushHeaders());
  await (await new Jangada(busy.url).subscribe("a", { onConnection })).close();
  expect(onConnection.mock.calls.map(([{ state }]) => state)).toEqual(["lost", "open"]);
});

it("a subscription that starts at the topic's final message yields nothing, and removes its abort listener", async () => {
  const { signal } = new AbortController();
  const { id } = await client.publish("ended", "last", { end: true });
  expect(await read(await client.subscribe("ended", { from: id, until: "end", signal }))).toEqual([]);
  expect(getEventListeners(signal, "abort")).toEqual([]);
  expect(await read(await client.subscribe("ended", { signal: AbortSignal.abort() }))).toEqual([]);
});

it("a subscription works with Readable.from and with await using", async () => {
  await client.publish("piped", "a", { end: true });
  const stream = Readable.from(client.subscribe("piped", { from: "earliest", until: "end" }));
  expect(await stream.map((message) => message.text()).toArray()).toEqual(["a"]);
  const messages: object = await client.subscribe("disposed");
  await Reflect.get(messages, Symbol.asyncDispose)();
  await expect.poll(() => readersOf("disposed")).toBe(0);
});

it("a subscription implements the observable protocol, so RxJS's `from` accepts it", async () => {
  const observed = (source: object) => {
    const events: unknown[] = [];
    const { unsubscribe } = Reflect.get(source, "@@observable")().subscribe({
      next: (message: TopicMessage) => events.push(message.text()),
      error: ({ code }: JangadaError) => events.push(code),
      complete: () => events.push("complete"),
    });
    return { events, unsubscribe };
  };
  await client.publish("observed", "a", { end: true });
  const all = [
    observed(client.subscribe("observed", { from: "earliest", until: "end" })),
    observed(client.subscribe("a/#/b")),
    observed(client.subscribe("observed", { from: "earliest" })),
  ];
  await expect
    .poll(() => all.map(({ events }) => events))
    .toEqual([["a", "complete"], ["invalid_filter"], ["a"]]);
  all[2]!.unsubscribe();
  await expect.poll(() => readersOf("observed")).toBe(0);
});

it("an awaited subscription marks its user as online even if no message is read from it", async () => {
  const people = await client.presences("here/+", { presence: "here/ana", grace: 0 });
  const only = await client.subscribe([], { presence: "here/rui", grace: 0 });
  const topics = async () => (await read(client.retainedMessages("here/+"))).map(({ topic }) => topic).sort();
  expect(await topics()).toEqual(["here/ana", "here/rui"]);
  expect((await people.next()).value).toMatchObject([{ topic: "here/ana" }]);
  await Promise.all([people.close(), only.close()]);
  await expect.poll(topics).toEqual([]);
});

it("closing a request responder waits until it has replied to the request in progress", async () => {
  const running: ((result: string) => void)[] = [];
  const responder = client.respond("ask", () => new Promise((resolve) => running.push(resolve)));
  await responder.ready;
  const reply = client.request("ask", "", { timeoutSeconds: 60 });
  await expect.poll(() => running.length).toBe(1);
  const onClosed = vi.fn();
  const closing = responder.close().then(onClosed);
  await expect.poll(() => readersOf("ask")).toBe(0);
  expect(onClosed).not.toHaveBeenCalled();
  running[0]!("late");
  await Promise.all([closing, responder]);
  expect((await reply).text()).toBe("late");
});

it("when the node refuses a responder, both the responder and its `ready` promise reject", async () => {
  await expect(client.respond("a/#/b", () => 1).ready).rejects.toMatchObject({ code: "invalid_filter" });
  await expect(client.respond("a/#/b", () => 1)).rejects.toMatchObject({ code: "invalid_filter" });
});
