/** Tests the options of a stream: history replay, presence (online status), until=end, and invalid values. */
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { expectProblem } from "../../support/answers.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { publishOf } from "../../unit/commands/arbitrary-command.ts";
import { as, closedHost, grant, limit, revoke } from "../http/access/closed-host.ts";
import { NDJSON, placeOf, siteAt, told } from "./live-site.ts";

let host: HttpHost;
let node: TestNode;
beforeAll(async () => {
  [host, node] = await Promise.all([startHttpHost(), startTestNode()]);
});
afterAll(() => Promise.all([host.close(), node.close()]));

const real = siteAt(() => node.url);
const { publish, stream, status } = siteAt(() => host.url);
const trim = (topic: string, id: string): void =>
  host.broker.store.trim(host.broker.topics.get(topic)!.id, host.broker.positionOf(id));

describe("a stream that replays history", () => {
  it("gets the last messages across all its filters, oldest first, and then live ones", async () => {
    for (const [nth, topic] of ["p/a", "p/b", "other", "p/a", "p/b"].entries())
      await real.publish(topic, `${nth}`);
    const asked = [
      "last=3",
      "last=3&from=earliest",
      "last=0",
      "since=1h",
      "since=1h&last=1",
      "since=2999-01-01T00:00:00Z",
    ];
    const readers = await Promise.all(asked.map((past) => real.stream(`topic=p/%2B&format=raw&${past}`)));
    await real.publish("p/a", "5");
    for (const reader of readers) await reader.until(({ data }) => data.includes("5"));
    expect(readers.map(({ data }) => data.join(""))).toEqual(["1345", "1345", "5", "01345", "45", "5"]);
  });

  it.each(["last=2", "since=1h"])(
    "(%s) reports no gap for messages that retention removed, and can resume from before its first message",
    async (past) => {
      const topic = past.slice(0, 4);
      const query = `topic=${topic}&format=raw&${past}`;
      await publish(topic, "0");
      trim(topic, await publish(topic, "1"));
      await publish(topic, "2");
      const first = await (await stream(query)).count(1);
      expect(told(first)).toEqual(["message 2"]);
      for (const body of ["3", "4"]) await publish(topic, body);
      for (const id of [await placeOf(first), first.response.headers.get("jangada-position")!]) {
        const resumed = await stream(query, { "last-event-id": id });
        expect(told(await resumed.count(3))).toEqual(["message 2", "message 3", "message 4"]);
      }
    },
  );

  it("gets each retained message once", async () => {
    for (const name of ["a", "b", "c"]) await real.publish(`once/${name}&retain=true`, name);
    const reader = await real.stream("topic=once/%2B&format=raw&last=1&retained=true");
    await real.publish("once/z", "z");
    expect((await reader.count(4)).data).toEqual(["a", "b", "c", "z"]);
  });

  it("counts only the messages that the user may read", async () => {
    const closed = await closedHost([grant("ann", "read", "m/ann")]);
    const site = siteAt(() => closed.url);
    for (const topic of ["m/ann", "m/bob", "m/bob"]) await site.publish(topic, topic, as("root"));
    const reader = await site.stream("topic=m/%2B&format=raw&last=1", as("ann"));
    expect((await reader.count(1)).data).toEqual(["m/ann"]);
  });
});

describe("a message published with end=true", () => {
  it("ends the stream if it is still retained, even after retention has removed it from the history", async () => {
    const id = await publish("short&retain=true&end=true", "done");
    trim("short", id);
    const query = "topic=short&format=raw&until=end&retained=true";
    const reader = await (await stream(`${query}&from=earliest`)).ended();
    expect(told(reader)).toEqual(["message done", 'end {"topic":"short"}']);
    expect(await status(query, { "last-event-id": id })).toBe(204);
  });

  it("that has expired is not sent, but still ends the stream", async () => {
    await publish("stale&end=true", "x");
    const { properties } = host.broker.publishes.at(-1)!.messages[0]!;
    await host.broker.perform(publishOf("expired", "x", {}, { properties, expiresAtMs: 1 }));
    const reader = await stream("topic=expired&until=end&from=earliest");
    expect(told(await reader.ended())).toEqual(['end {"topic":"expired"}']);
  });
});

describe("a stream's presence (online status)", () => {
  const payloads = ({ data }: { data: string[] }) => data.map((it) => it && JSON.parse(it).info);

  it("can be shared by several streams, and ends when the last of them closes", async () => {
    const watcher = await real.stream("topic=online/%2B&format=raw");
    const first = await real.stream("topic=online/%2B&format=raw&presence=online/ann&info=Ann&grace=0");
    const second = await real.stream("presence=online/ann&grace=0");
    expect(JSON.parse((await first.count(1)).data[0]!)).toEqual({
      user: "",
      since: expect.any(Number),
      info: "Ann",
    });
    first.close();
    const third = await real.stream("topic=online/%2B&format=raw&retained=true&presence=online/bob&info=Bob");
    expect(payloads(await third.count(2))).toEqual(["Ann", "Bob"]);
    second.close();
    expect(payloads(await watcher.count(3))).toEqual(["Ann", "Bob", ""]);
  });

  it("is not created by a HEAD request or a 204 response, and is removed when the stream ends", async () => {
    const watcher = await real.stream("topic=w/%2B&format=raw");
    const id = await real.publish("work&end=true", "x");
    const query = "topic=work&until=end&from=earliest&grace=0&presence=w/";
    expect((await fetch(`${node.url}/stream?${query}head`, { method: "HEAD" })).status).toBe(200);
    expect(await real.status(`${query}over`, { "last-event-id": id })).toBe(204);
    await real.stream(`${query}reads&info=reads`);
    expect(payloads(await watcher.count(2))).toEqual(["reads", ""]);
  });

  it("needs write permission and a free connection, and revoking the permission ends the stream", async () => {
    const closed = await closedHost([grant("ann", "write", "on/#"), limit("ann", { connections: 1 })]);
    const site = siteAt(() => closed.url);
    const holder = await site.stream("presence=on/1", as("ann"));
    expect(await closed.outcome("GET /stream?presence=on/2", as("ann"))).toBe("quota_exceeded");
    expect(["on/1", "on/2"].map((name) => closed.broker.topics.get(name) !== undefined)).toEqual([
      true,
      false,
    ]);
    closed.change(revoke("ann", "write", "on/#"));
    await holder.ended();
    expect(await closed.outcome("GET /stream?presence=on/1", as("ann"))).toBe("not_authorized");
  });

  it("makes the stream request fail if the broker rejects it, but is retried later if there is no leader", async () => {
    onTestFinished(() => {
      host.broker.refusal = null;
    });
    const watcher = await stream("topic=late/%2B&format=raw");
    host.broker.refusal = "memory_full";
    await expectProblem(await fetch(`${host.url}/stream?presence=late/refused`), 507, "memory_full");
    host.broker.refusal = "no_leader";
    await stream("presence=late/waits&info=waits");
    host.broker.refusal = null;
    expect(payloads(await watcher.count(1))).toEqual(["waits"]);
  });

  it("is not created by ?info= or ?grace= alone, which are ignored", async () => {
    expect(await status("topic=a&info=1&info=2&grace=never")).toBe(200);
  });
});

it.each([
  ["GET /stream?topic=a&event=names", "?event= is either name, topic or left out"],
  ["GET /stream?topic=a&format=xml", "?format= is either json, raw or left out"],
  ["GET /stream?topic=a&format=raw", "?format=raw needs Accept: text/event-stream"],
  ["GET /stream?topic=a&until=done", "?until= is either end or left out"],
  ["GET /stream?topic=a&last=-1", "?last= is a whole number"],
  ["GET /stream?topic=a&since=10", "?since= needs a unit"],
  ["GET /stream?presence=a/%23", "?presence= is one topic"],
  ["GET /stream?presence=a&grace=soon", "?grace= is a number of seconds"],
  [`GET /stream?presence=a&info=${"i".repeat(1_025)}`, "?info= is text of at most 1024 bytes"],
  ["GET /stream?info=a", "?topic= is missing"],
  ["POST /topics/a/messages?end=2", "?end= is either true or false"],
  ["POST /topics/a/messages?event=a&event=b", "?event= is given more than once"],
  ["POST /topics/a/records", "end is either true or false"],
])("the invalid request %s is refused with the message: %s", async (line, cause) => {
  const [method = "", path] = line.split(" ");
  const body = method === "POST" ? '{"payload":"","end":"yes"}' : null;
  const answer = await fetch(`${host.url}${path}`, { method, body, headers: { accept: NDJSON } });
  expect([answer.status, await answer.json()]).toMatchObject([
    400,
    { detail: expect.stringContaining(cause) },
  ]);
});
