/** Tests the client's stream features, such as replay, tickets and presence, against a real node and with lost connections. */
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { Jangada, type Presence, type TopicMessage } from "../../../clients/js/src/index.ts";
import { streamParser } from "../../../clients/js/src/streams/read-stream.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Admin } from "./closed-node.ts";
import { answer, type Deed, playNode, stream } from "./played-node.ts";
import { read } from "./reading.ts";

let node: TestNode;
let admin: Admin;
let client: Jangada;
beforeAll(async () => {
  node = await startTestNode();
  admin = await Admin.close(node.url);
  client = new Jangada(node.url, admin.account);
});
afterAll(() => node.close());

const textsOf = (messages: readonly TopicMessage[]): string[] => messages.map((message) => message.text());
const numbers = (count: number): string[] => Array.from({ length: count }, (_, number) => String(number));

async function cutStreamsOf(filter: string): Promise<void> {
  const { clients } = await admin.ask<{ clients: { id: string; subscriptions: string[] }[] }>(
    "GET",
    "/clients",
  );
  for (const { id, subscriptions } of clients)
    if (subscriptions.includes(filter)) await admin.ask("DELETE", `/clients/${id}`);
}

/** Holds a presence until the returned function is called. */
function hold(presence: string, info?: object): () => void {
  const leaving = new AbortController();
  void read(client.subscribe([], { presence, info, grace: 0, signal: leaving.signal }));
  onTestFinished(() => leaving.abort());
  return () => leaving.abort();
}

describe("reading stored messages", () => {
  it("history returns every page, and supports filters, last and since", async () => {
    await client.publishBatch("pages/a", numbers(700));
    await client.publish("pages/b", "b");
    expect(await read(client.history("pages/+"))).toHaveLength(701);
    expect(textsOf(await read(client.history(["pages/a", "pages/b"], { last: 2 })))).toEqual(["699", "b"]);
    expect(await read(client.history("pages/a", { since: "10m" }))).toHaveLength(700);
    expect(await read(client.history("pages/a", { since: new Date(Date.now() + 60_000) }))).toEqual([]);
    const texts: string[] = [];
    for await (const message of client.history("pages/a", { last: 600 })) {
      if (texts.push(message.text()) === 1) await client.publish("pages/a", "later");
    }
    expect(texts).toEqual(numbers(700).slice(100));
  });

  it("retainedMessages returns a filter's messages across pages", async () => {
    for (const name of numbers(3)) await client.publish(`kept/${name}`, name, { retain: true });
    const messages = await read(client.retainedMessages("kept/+"));
    expect(textsOf(messages).sort()).toEqual(numbers(3));
    expect(messages[0]?.isRetained).toBe(true);
    const record = { id: "1-0-a", topic: "t", offset: 0, timestamp: 0, payload: "" };
    const played = await playNode(...["c", null].map((next) => answer(200, { messages: [record], next })));
    expect(await read(new Jangada(played.url).retainedMessages("#"))).toHaveLength(2);
    expect(played.asked[1]).toContain("cursor=c");
  });

  it("a replay neither repeats nor skips messages after a reconnect", async () => {
    await client.publishBatch("past", numbers(5));
    const texts: string[] = [];
    for await (const message of client.subscribe("past", { last: 2, until: "end" })) {
      if (texts.push(message.text()) > 1) continue;
      await cutStreamsOf("past");
      await client.publishBatch("past", ["5", "6", "7"], { end: true });
    }
    expect(texts).toEqual(numbers(8).slice(3));
  });

  it("a replay resumes at the same position when the first connection delivered nothing", async () => {
    const opened: Deed = (_, response) =>
      void response.writeHead(200, { "jangada-position": "3-0-a", "jangada-applied": "last" }).end();
    const played = await playNode(opened, stream("event: deleted\ndata: {}\n\n"));
    await read(new Jangada(played.url).subscribe("t", { last: 2 }));
    expect(played.asked).toEqual([
      "/stream?topic=t&format=json&last=2",
      "/stream?topic=t&format=json&from=3-0-a",
    ]);
  });
});

it('a subscription with until: "end" stops at the message published with end: true', async () => {
  await client.publish("job", "half", { event: "progress" });
  const { id } = await client.publish("job", "all", { event: "done", end: true });
  await client.publish("job", "next");
  const messages = await read(client.subscribe("job", { from: "earliest", until: "end" }));
  expect(messages).toMatchObject([
    { event: "progress", end: false },
    { event: "done", end: true },
  ]);
  expect(await read(client.subscribe("job", { from: id, until: "end" }))).toEqual([]);
  await expect(client.publish("job", "", { event: "gap" })).rejects.toMatchObject({
    code: "invalid_request",
  });
});

describe("the list of online users (presence)", () => {
  const namesIn = (list: readonly Presence[]): string => list.map(({ topic }) => topic.split("/")[1]).join();

  it("is delivered at once and after each change, and is reloaded after a lost connection", async () => {
    const lists = client.presences("on/+");
    const next = async (): Promise<readonly Presence[]> => (await lists.next()).value ?? [];
    expect(await next()).toEqual([]);
    const leave = hold("on/ana", { mood: "fine" });
    expect(await next()).toEqual([
      { topic: "on/ana", user: "root", since: expect.any(Date), info: '{"mood":"fine"}' },
    ]);
    await client.publish("on/eva", "no presence, since it is not retained");
    await client.publish("on/lamp", "online", { retain: true });
    expect((await next())[1]).toMatchObject({ topic: "on/lamp", user: "", info: "online" });
    leave();
    expect(namesIn(await next())).toBe("lamp");
    await cutStreamsOf("on/+");
    // Deleting the topic removes this entry from the online list without publishing a message.
    await client.topics.delete("on/lamp");
    expect(await next()).toEqual([]);
    await lists.return();
  });

  it("is never delivered incomplete when a connection is cut", async () => {
    const kept = (topic: string): string =>
      `data: ${JSON.stringify({ id: "1-0-a", topic, offset: 0, timestamp: 0, payload: "x", retain: true })}\n\n`;
    const watch =
      (text: string): Deed =>
      (_, response) =>
        response.writeHead(200, { "jangada-applied": "watch" }).end(`event: reset\ndata: {}\n\n${text}`);
    const ready = 'event: ready\ndata: {"id":"5-0-a"}\n\n';
    const played = await playNode(
      watch(kept("on/ana") + kept("on/bia") + ready),
      watch(kept("on/gone")),
      watch(kept("on/bia") + ready),
    );
    expect((await read(new Jangada(played.url).presences("on/+"), 2)).map(namesIn)).toEqual([
      "ana,bia",
      "bia",
    ]);
  });

  it("refuses `info` without `presence`, which a node would ignore", async () => {
    await expect(read(client.presences("on/+", { info: "a" }))).rejects.toMatchObject({
      code: "invalid_request",
    });
  });

  it("is read from a stream whose id-only events are parsed correctly wherever a chunk ends", () => {
    const text = ":\n\nid: 1~retained\n\nevent: other\nid: 2\ndata: id: 3\n\nid: 4\n\n";
    for (let at = 0; at <= text.length; at += 1) {
      const parse = streamParser(true);
      expect([...parse(text.slice(0, at)), ...parse(text.slice(at))].map(({ id }) => id)).toEqual([
        "1~retained",
        "4",
      ]);
    }
  });
});

describe("a stream ticket", () => {
  it("is enough to open a stream and to mark its user as online", async () => {
    const ticket = await client.createTicket("seen/+", { presence: "seen/me" });
    for await (const list of new Jangada().presences({ ticket }, { info: "hello" })) {
      if (list.length === 0) continue;
      expect(list).toMatchObject([{ topic: "seen/me", user: "root", info: "hello" }]);
      break;
    }
  });

  it("is renewed when it expires, and the subscription resumes without loss at another address", async () => {
    const down = await playNode(answer(503));
    await client.publish("mine", "0");
    let made = 0;
    const ticket = async (): Promise<string> => {
      made += 1;
      if (made === 2) await client.publishBatch("mine", ["1", "2"], { end: true });
      const { url } = await client.createTicket("mine", { expiresSeconds: made === 1 ? 2 : 60 });
      return url.replace(node.url, down.url);
    };
    const page = new Jangada([down.url, node.url]);
    expect(textsOf(await read(page.subscribe({ ticket }, { last: 1, until: "end" })))).toEqual(numbers(3));
    expect(made).toBe(2);
  });

  it("that is refused or malformed makes the subscription throw", async () => {
    const { url } = await client.createTicket("mine");
    const failure = (ticket: string | (() => string)) => read(new Jangada(node.url).subscribe({ ticket }));
    await expect(failure(`${url}A`)).rejects.toMatchObject({ status: 401 });
    await expect(failure(() => `${url}A`)).rejects.toMatchObject({ status: 401 });
    await expect(failure("abc")).rejects.toMatchObject({ code: "invalid_request" });
    await expect(failure(() => "abc")).rejects.toMatchObject({ code: "invalid_request" });
  });
});
