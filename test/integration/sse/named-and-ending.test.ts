/** Tests named SSE events, and streams that end after a final message, on two real nodes. */
import { EventSource } from "eventsource";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { ProxyNetwork } from "../../../load/lib/proxy-network.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { expectProblem } from "../../support/answers.ts";
import { eventually } from "../../support/eventually.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { until } from "../../support/until.ts";
import { NDJSON, placeOf, siteAt, told } from "./live-site.ts";

const network = new ProxyNetwork(new LoopbackTestbed("/nowhere"), "hello");
const nodes: TestNode[] = [];
const { publish, stream, status } = siteAt(() => nodes[0]!.url);
const other = siteAt(() => nodes[1]!.url);

beforeAll(async () => {
  for (const id of [1, 2]) {
    const { peer, advertised } = await network.place(id);
    const peerAdvertise = `${advertised.host}:${advertised.port}`;
    const joinUrl = nodes[0]?.url ?? null;
    nodes.push(await startTestNode({ nodeId: String(id), joinUrl, peerPort: peer.port, peerAdvertise }));
  }
  await eventually(() => other.publish("ready", ""));
});

afterAll(async () => {
  await Promise.all(nodes.map((node) => node.close()));
  await network.close();
});

const post = (path: string, body = "x") => fetch(`${nodes[0]!.url}${path}`, { method: "POST", body });
const RESERVED = ["gap", "deleted", "binary", "position", "end", "error", "open"];
const BROKEN = ["", " gap", "end ", "a\nevent: end", "a\rb", "a\u2028b", "a".repeat(1_025)];
const end = (topic: string): string => `end {"topic":"${topic}"}`;

async function device() {
  const client = await connectMqttJs(nodes[0]!.mqttPort);
  return (topic: string, payload: string, userProperties: Record<string, string>) =>
    client.publishAsync(topic, payload, { qos: 1, properties: { userProperties } });
}

describe("named events", () => {
  it("use the message's name, the topic or no name, as each stream's ?event= asks", async () => {
    const options = ["&event=name", "&event=topic", ""];
    const readers = await Promise.all(options.map((it) => stream(`topic=n/%23&format=raw${it}`)));
    await publish("n/a&event=pedido%20n%C2%BA1", "one\nevent: end");
    await publish("n/ç", "two");
    await publish("n/a&event=image", Buffer.from([0xff]));
    for (const reader of readers) await reader.count(3);
    expect(readers.map(told)).toEqual([
      ["pedido nº1 one\nevent: end", "message two", "binary /w=="],
      ["n/a one\nevent: end", "n/ç two", "binary /w=="],
      ["message one\nevent: end", "message two", "binary /w=="],
    ]);
    const { events } = await (await other.stream("topic=n/%23&event=name&from=earliest")).count(3);
    expect(events[2]?.event).toBe("image");
    expect(JSON.parse(events[2]!.data)).toMatchObject({ event: "image", payloadBase64: "/w==" });
  });

  it("keep their names when they are retained or delayed", async () => {
    await publish("kept&event=state&retain=true", "1");
    const reader = await stream("topic=kept&event=name&format=raw&retained=true&until=end");
    await publish("kept&event=late&end=true&delay=1ms", "2");
    expect(told(await reader.ended())).toEqual(["state 1", "late 2", end("kept")]);
  });

  it.each([...RESERVED, ...BROKEN])("reject the reserved or invalid name %j", async (name) => {
    const refused = [
      await post(`/topics/forged/messages?event=${encodeURIComponent(name)}`),
      await post("/topics/forged/records", JSON.stringify({ payload: "x", event: name })),
    ];
    for (const answer of refused) {
      const cause = RESERVED.includes(name) ? `cannot be "${name}"` : "is a name of 1 to 1024 bytes";
      expect([answer.status, await answer.json()]).toMatchObject([
        400,
        { detail: expect.stringContaining(cause) },
      ]);
    }
  });

  it("cannot be forged by a user property or a topic", async () => {
    const send = await device();
    const byName = await stream("topic=forged&event=name&format=raw");
    const names = [...RESERVED, ...BROKEN.filter((name) => name !== "")];
    for (const name of [...names, "fine"]) await send("forged", "x", { "jangada-event": name });
    expect(told(await byName.count(names.length + 1))).toEqual([...names.map(() => "message x"), "fine x"]);

    const topics = [...RESERVED, " gap"].map(encodeURIComponent);
    const byTopic = await stream(`topic=${topics.join("&topic=")}&event=topic&format=raw`);
    for (const topic of topics) await publish(topic, "x");
    expect(told(await byTopic.count(topics.length))).toEqual(topics.map(() => "message x"));
  });

  it("in a batch apply to every line without its own name, and end=true marks only the last", async () => {
    await publish("lines&event=row&end=true", "1\n2\n", { "content-type": NDJSON });
    await post(
      "/topics/records/records?event=row&end=true",
      '{"payload":"1","event":"own"}\n{"payload":"2"}',
    );
    const read = async (topic: string) =>
      told(await (await stream(`topic=${topic}&from=earliest&event=name&format=raw&until=end`)).ended());
    expect(await read("lines")).toEqual(["row 1", "row 2", end("lines")]);
    expect(await read("records")).toEqual(["own 1", "row 2", end("records")]);

    const exported = await fetch(`${nodes[0]!.url}/topics/records/messages`, { headers: { accept: NDJSON } });
    await post("/topics/copy/records", await exported.text());
    expect(await read("copy")).toEqual(["own 1", "row 2", end("copy")]);
  });

  it("must have the same name when an idempotency key is reused", async () => {
    const headers = { "idempotency-key": "k" };
    const id = await publish("once&event=a", "x", headers);
    expect(await publish("once&event=a", "x", headers)).toBe(id);
    for (const query of ["event=b", "event=a&end=true"]) {
      const answer = await fetch(`${nodes[0]!.url}/topics/once/messages?${query}`, {
        method: "POST",
        body: "x",
        headers,
      });
      await expectProblem(answer, 409, "idempotency_conflict");
    }
  });
});

describe("a stream with until=end", () => {
  it("stops at the first message published with end=true, even within a batch, while other streams continue", async () => {
    const [ending, lasting] = [await stream("topic=e/%23&format=raw&until=end"), await stream("topic=e/%23")];
    await post("/topics/e%2F1/records", '{"payload":"1"}\n{"payload":"2","end":true}\n{"payload":"3"}');
    expect(told(await ending.ended())).toEqual(["message 1", "message 2", end("e/1")]);
    expect((await lasting.count(3)).data.map((it) => JSON.parse(it).end)).toEqual([
      undefined,
      true,
      undefined,
    ]);
  });

  it("can be ended by an MQTT publisher, and in NDJSON its last line reports the end", async () => {
    const reader = await stream("topic=by-mqtt&until=end", { accept: NDJSON });
    await (await device())("by-mqtt", "done", { "jangada-end": "true" });
    const [record, last, ...more] = (await reader.ended()).lines as [{ id: string }, { end: { id: string } }];
    expect([record, last, more]).toMatchObject([
      { payload: "done", end: true },
      { end: { topic: "by-mqtt" } },
      [],
    ]);
    for (const id of [record.id, last.end.id])
      expect(await other.status(`topic=by-mqtt&until=end&lastEventId=${id}`, { accept: NDJSON })).toBe(204);
  });

  it.each(["topic=r/1", "topic=r/%2B&retained=true", "topic=r/1&topic=x&from=earliest", "topic=r/1&last=5"])(
    "(%s) returns 204 on any node when a client reconnects after the end",
    async (asked) => {
      const before = await publish("r/1", "1");
      const last = await publish("r/1&end=true", "2");
      await publish("r/1", "3");
      const query = `${asked}&until=end&format=raw`;
      const resumed = await (await other.stream(query, { "last-event-id": before })).ended();
      expect(told(resumed)).toEqual(["message 2", end("r/1")]);
      expect(resumed.events[0]?.id).toBe(last);
      for (const { id } of resumed.events)
        for (const at of [status, other.status]) expect(await at(query, { "last-event-id": id! })).toBe(204);
      const lasting = await stream("topic=r/1&format=raw", { "last-event-id": resumed.events[1]!.id! });
      expect((await lasting.count(1)).data).toEqual(["3"]);
    },
  );

  it("still returns 204 to a reconnect after its topic is deleted", async () => {
    await publish("gone&end=true", "x");
    const { events } = await (await stream("topic=gone&until=end&from=earliest")).ended();
    await fetch(`${nodes[0]!.url}/topics/gone`, { method: "DELETE" });
    expect(await status("topic=gone&until=end", { "last-event-id": events[1]!.id! })).toBe(204);
  });

  it("resumes normally from an event id that belongs to an earlier end, or to the end of another topic", async () => {
    const earlier = await publish("again&end=true", "first");
    const first = await stream("topic=again&until=end");
    const places = [await placeOf(first), first.response.headers.get("jangada-position")!];
    await publish("again&end=true", "second");
    for (const id of places) {
      const resumed = await other.stream("topic=again&until=end&format=raw", { "last-event-id": id });
      expect(told(await resumed.ended())).toEqual(["message second", end("again")]);
    }
    expect(await status("topic=unrelated&until=end", { "last-event-id": earlier })).toBe(200);
  });

  it("ends after sending the retained messages and any requested history, if a retained message has end=true", async () => {
    await publish("job/log", "1");
    await publish("job/progress&retain=true", "2");
    await publish("job/done&retain=true&end=true", "3");
    const query = "topic=job/done&topic=job/log&topic=job/progress&until=end&format=raw&retained=true";
    const late = await (await stream(query)).ended();
    expect(told(late)).toEqual(["message 3", "message 2", end("job/done")]);
    expect(await other.status(query, { "last-event-id": late.events[2]!.id! })).toBe(204);
    const interrupted = await other.stream(query, { "last-event-id": await placeOf(late) });
    expect(told(await interrupted.ended())).toEqual(told(late));
    expect((await (await stream(`${query}&from=earliest`)).ended()).data.slice(2, -1)).toEqual([
      "1",
      "2",
      "3",
    ]);
    expect((await (await stream(`${query}&last=3`)).ended()).data.slice(0, -1)).toEqual(["1", "2", "3"]);
  });

  it("makes an EventSource stop by itself", async () => {
    await publish("answer&event=token", "Hello");
    const statuses: number[] = [];
    const source = new EventSource(
      `${nodes[1]!.url}/topics/answer/stream?from=earliest&event=name&until=end`,
      {
        fetch: async (url, init) => {
          const answer = await fetch(url, init);
          statuses.push(answer.status);
          return answer;
        },
      },
    );
    onTestFinished(() => source.close());
    const seen: string[] = [];
    for (const name of ["token", "end"])
      source.addEventListener(name, ({ data }) => seen.push(`${name} ${data}`));
    await publish("answer&event=token&end=true", "");
    await until(() => source.readyState === source.CLOSED);
    expect([seen, statuses]).toEqual([
      ["token Hello", "token ", end("answer")],
      [200, 204],
    ]);
  });
});
