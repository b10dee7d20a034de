/** Tests where a stream starts and what it replays: cursors, retained messages, gaps, formats and filters. */
import { EventSource } from "eventsource";
import { afterAll, afterEach, beforeAll, describe, expect, it } from "vitest";
import { expectProblem } from "../../support/answers.ts";
import { publishMessage } from "../../support/http-calls.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";
import { StreamClient } from "../../support/stream-client.ts";

let host: HttpHost;
const open: StreamClient[] = [];
beforeAll(async () => {
  host = await startHttpHost();
});
afterEach(() => {
  for (const client of open.splice(0)) client.close();
});
afterAll(() => host.close());

async function stream(path: string, headers: Record<string, string> = {}): Promise<StreamClient> {
  const client = await StreamClient.open(`${host.url}${path}`, headers);
  open.push(client);
  return client;
}

/** Publishes the bodies, and returns their event ids. */
async function publish(topic: string, bodies: readonly string[], query = ""): Promise<string[]> {
  const ids: string[] = [];
  for (const body of bodies) ids.push(await publishMessage(host.url, topic, body, query));
  return ids;
}

describe("a stream begins", () => {
  it("with live messages if it has no cursor", async () => {
    await publish("s/live", ["before"]);
    const client = await stream("/topics/s%2Flive/stream");
    await client.until(({ text }) => text.includes("\n\n"));
    await publish("s/live", ["after"]);
    expect((await client.count(1)).data).toEqual(["after"]);
  });

  it("after the Last-Event-ID, and continues live without gaps or duplicates", async () => {
    const ids = await publish("s/header", ["0", "1", "2"]);
    const client = await stream("/topics/s%2Fheader/stream", { "last-event-id": ids[0]! });
    await publish("s/header", ["3", "4"]);
    expect((await client.count(4)).data).toEqual(["1", "2", "3", "4"]);
  });

  it.each([
    ["lastEventId", "lastEventId="],
    ["last_event_id", "last_event_id="],
    ["from", "from="],
  ])("after the id in ?%s", async (name, query) => {
    const ids = await publish(`s/${name}`, ["0", "1"]);
    const client = await stream(`/topics/s%2F${name}/stream?${query}${ids[0]}`);
    expect((await client.count(1)).data).toEqual(["1"]);
  });

  it("with the oldest stored message for ?from=earliest", async () => {
    await publish("s/early", ["0", "1"]);
    const client = await stream("/topics/s%2Fearly/stream?from=earliest");
    expect((await client.count(2)).data).toEqual(["0", "1"]);
  });

  it("at the first cursor given among the Last-Event-ID header, ?lastEventId= and ?from=", async () => {
    const ids = await publish("s/strong", ["0", "1", "2"]);
    const header = await stream(`/topics/s%2Fstrong/stream?lastEventId=${ids[0]}&from=earliest`, {
      "last-event-id": ids[1]!,
    });
    expect((await header.count(1)).data).toEqual(["2"]);
    const query = await stream(`/topics/s%2Fstrong/stream?from=earliest&lastEventId=${ids[0]}`);
    expect((await query.count(2)).data).toEqual(["1", "2"]);
  });

  it("with live messages if its cursor is empty", async () => {
    const client = await stream("/topics/s%2Fempty/stream?lastEventId=", { "last-event-id": "" });
    await publish("s/empty", ["x"]);
    expect((await client.count(1)).data).toEqual(["x"]);
  });

  it("with an event id, so that a reader that disconnects before the first event can resume", async () => {
    const client = await stream("/topics/s%2Fown/stream");
    const [, id] = /^id: (.*)\n\n/m.exec((await client.until(({ text }) => text.includes("id:"))).text) ?? [];
    client.close();
    await publish("s/own", ["missed"]);
    const again = await stream("/topics/s%2Fown/stream", { "last-event-id": id! });
    expect((await again.count(1)).data).toEqual(["missed"]);
  });

  it.each([
    ["malformed", "nonsense"],
    ["followed by a space", "1-0-test "],
    ["from another cluster", "1-0-else"],
    ["from another Raft group", "1-1-test"],
    ["in the future", "999999-0-test"],
    ["only the ~retained suffix", "~retained"],
    ["above 2^53", "9007199254740993-0-test"],
    ["earliest, in the header,", "earliest"],
  ])("only with a valid id: one that is %s gets a 400", async (_name, id) => {
    const headers = { "last-event-id": id };
    const path = `${host.url}/topics/s%2Flive/stream`;
    if (id.trim() === id) await expectProblem(await fetch(path, { headers }), 400, "invalid_cursor");
    if (id === "earliest") return;
    const response = await fetch(`${path}?from=${encodeURIComponent(id)}`);
    await expectProblem(response, 400, "invalid_cursor");
  });

  it("only with a non-empty ?from=: an empty one gets a 400", async () => {
    const response = await fetch(`${host.url}/topics/s%2Flive/stream?from=`);
    await expectProblem(response, 400, "invalid_cursor");
  });

  it("with a long history, complete and in order, and then live messages", async () => {
    const lines = Array.from({ length: 5_000 }, (_, i) => String(i));
    await fetch(`${host.url}/topics/s%2Flong/messages`, {
      method: "POST",
      body: lines.join("\n"),
      headers: { "content-type": "application/x-ndjson" },
    });
    const client = await stream("/topics/s%2Flong/stream?from=earliest");
    await publish("s/long", ["live"]);
    expect((await client.count(5_001)).data).toEqual([...lines, "live"]);
  });
});

describe("history that retention has removed", () => {
  it("is reported as a gap to a reader with an event id, but not for ?from=earliest", async () => {
    const ids = await publish("s/trim", ["0", "1", "2"]);
    const topic = host.broker.topics.get("s/trim");
    host.broker.store.trim(topic!.id, host.broker.positionOf(ids[1]!));
    const resumed = await stream("/topics/s%2Ftrim/stream", { "last-event-id": ids[0]! });
    await resumed.count(2);
    expect(resumed.events).toEqual([
      { event: "gap", id: ids[1], data: JSON.stringify({ after: ids[0], resumedAt: ids[1] }) },
      { event: undefined, id: ids[2], data: "2" },
    ]);
    const earliest = await stream("/topics/s%2Ftrim/stream?from=earliest");
    expect((await earliest.count(1)).data).toEqual(["2"]);
    const lines = await stream("/topics/s%2Ftrim/stream", {
      "last-event-id": ids[0]!,
      accept: "application/x-ndjson",
    });
    await lines.until((client) => client.lines.length === 2);
    expect(lines.lines).toMatchObject([{ gap: { after: ids[0], resumedAt: ids[1] } }, { payload: "2" }]);
  });
});

describe("retained messages", () => {
  it("come first with ?retained=true, and have no id, so that the last event id does not go back", async () => {
    await publish("s/kept", ["state"], "?retain=true");
    const client = await stream("/topics/s%2Fkept/stream?retained=true");
    const [id] = await publish("s/kept", ["news"]);
    await client.count(2);
    expect(client.events).toEqual([
      { event: undefined, id: undefined, data: "state" },
      { event: undefined, id, data: "news" },
    ]);
  });

  it("are sent again if the connection broke while they were being sent, and a newer message arrives once", async () => {
    await publish("k/old", ["state"], "?retain=true");
    const path = "/topics/k%2F%2B/stream?retained=true";
    const client = await stream(path);
    const { text } = await client.until((reader) => reader.text.split("id: ").length === 3);
    const [, among = "", after = ""] =
      /^retry: \d+\n:\n\nid: (\S+)\n\ndata: {.*}\n\nid: (\S+)\n\n$/.exec(text) ?? [];
    client.close();
    await publish("k/new", ["missed"], "?retain=true");
    for (const [id, expected] of [
      [among, ["state", "missed"]],
      [after, ["missed"]],
    ] as const) {
      const again = await stream(path, { "last-event-id": id });
      const [last] = await publish("k/end", ["end"]);
      await again.until(({ events }) => events.at(-1)?.id === last);
      expect(
        again.data.map((data) => JSON.parse(data).payload).filter((payload) => payload !== "end"),
      ).toEqual(expected);
    }
  });

  it("of every matching topic are sent as JSON records", async () => {
    await publish("r/a", ["1"], "?retain=true");
    await publish("r/b", ["2"], "?retain=true");
    const client = await stream("/topics/r%2F%2B/stream?retained=true");
    await client.count(2);
    expect(client.data.map((data) => JSON.parse(data).topic)).toEqual(["r/a", "r/b"]);
  });

  it("are not sent without ?retained=true, or again after a reconnect", async () => {
    const [id] = await publish("s/again", ["state"], "?retain=true");
    const plain = await stream("/topics/s%2Fagain/stream");
    const reconnected = await stream("/topics/s%2Fagain/stream?retained=true", { "last-event-id": id! });
    await publish("s/again", ["news"]);
    expect((await plain.count(1)).data).toEqual(["news"]);
    expect((await reconnected.count(1)).data).toEqual(["news"]);
  });
});

describe("formats", () => {
  it("a single topic streams raw payloads, or the same records as history with ?format=json", async () => {
    const [id] = await publish("s/form", ['{"a":1}']);
    const raw = await stream("/topics/s%2Fform/stream?from=earliest");
    expect((await raw.count(1)).data).toEqual(['{"a":1}']);
    const json = await stream("/topics/s%2Fform/stream?from=earliest&format=json");
    const history = await fetch(`${host.url}/topics/s%2Fform/messages`);
    const { messages } = (await history.json()) as { messages: object[] };
    await json.count(1);
    expect(JSON.parse(json.data[0]!)).toEqual(messages[0]);
    expect(json.events[0]?.id).toBe(id);
  });

  it("a wildcard filter or the /stream route sends JSON records", async () => {
    for (const path of ["/topics/s%2Fform%2F%23/stream", "/stream?topic=s/form"]) {
      const client = await stream(`${path}${path.includes("?") ? "&" : "?"}from=earliest`);
      expect(JSON.parse((await client.count(1)).data[0]!)).toMatchObject({
        topic: "s/form",
        payload: '{"a":1}',
      });
    }
  });

  it("NDJSON has the same records, and blank lines instead of comments", async () => {
    const client = await stream("/topics/s%2Fform/stream?from=earliest", { accept: "application/x-ndjson" });
    expect(client.response.headers.get("content-type")).toBe("application/x-ndjson");
    await client.until(({ lines }) => lines.length === 1);
    expect(client.lines).toMatchObject([{ topic: "s/form", offset: 0, payload: '{"a":1}' }]);
    expect(client.text.startsWith("\n")).toBe(true);
  });

  it("in NDJSON, the last line reports a deleted topic", async () => {
    await publish("s/over", ["x"]);
    const client = await stream("/topics/s%2Fover/stream?from=earliest", { accept: "application/x-ndjson" });
    await client.until(({ lines }) => lines.length === 1);
    await fetch(`${host.url}/topics/s%2Fover`, { method: "DELETE" });
    expect((await client.ended()).lines.at(-1)).toEqual({ deleted: { topic: "s/over" } });
  });

  it("bytes that are not UTF-8 come as base64", async () => {
    await fetch(`${host.url}/topics/s%2Fbin/messages`, { method: "POST", body: Uint8Array.of(0xff, 0) });
    const raw = await stream("/topics/s%2Fbin/stream?from=earliest");
    expect((await raw.count(1)).events).toMatchObject([{ event: "binary", data: "/wA=" }]);
    const json = await stream("/topics/s%2Fbin/stream?from=earliest&format=json");
    expect(JSON.parse((await json.count(1)).data[0]!)).toMatchObject({ payloadBase64: "/wA=" });
  });

  it("an expired message is not sent any more", async () => {
    await publish("s/brief", ["gone"], "?expires=1");
    await publish("s/brief", ["kept"]);
    host.broker.timeMs += 1_000;
    const client = await stream("/topics/s%2Fbrief/stream?from=earliest");
    expect((await client.count(1)).data).toEqual(["kept"]);
  });

  it.each([
    ["the payload", "", "text/event-stream"],
    ["records", "&format=json", "text/event-stream"],
    ["lines", "", "application/x-ndjson"],
  ])(
    "an expired message is not sent even if an earlier stream of %s received it",
    async (name, query, accept) => {
      const path = `/topics/${encodeURIComponent(`s/brief/${name}`)}/stream`;
      const early = await stream(`${path}?from=earliest${query}`, { accept });
      await publish(`s/brief/${name}`, ["gone"], "?expires=1");
      await early.until(({ text }) => text.includes("gone"));
      host.broker.timeMs += 1_000;
      await publish(`s/brief/${name}`, ["kept"]);
      const late = await stream(`${path}?from=earliest${query}`, { accept });
      expect((await late.until(({ text }) => text.includes("kept"))).text).not.toContain("gone");
    },
  );
});

describe("filters", () => {
  it("several filters give one stream, in commit order", async () => {
    const client = await stream("/stream?topic=f/a&topic=f/b/%23&topic=f/%2B/c");
    await publish("f/a", ["1"]);
    await publish("f/b/x", ["2"]);
    await publish("f/no", ["-"]);
    await publish("f/z/c", ["3"]);
    await publish("f/b", ["4"]);
    await client.count(4);
    expect(client.data.map((data) => JSON.parse(data).payload)).toEqual(["1", "2", "3", "4"]);
  });

  it("create no topic, and get the first message when a publish creates it", async () => {
    const client = await stream("/stream?topic=made/later&topic=not/%23");
    expect(host.broker.topics.get("made/later")).toBeUndefined();
    await publish("made/later", ["first"]);
    await client.until(({ data }) => data.length === 1);
    expect(client.data.map((data) => JSON.parse(data).payload)).toEqual(["first"]);
  });

  it("without auto-creation, an unknown topic gets a 404", async () => {
    const strict = await startHttpHost({ autoCreate: false });
    await expectProblem(await fetch(`${strict.url}/topics/a/stream`), 404, "topic_not_found");
    await expectProblem(await fetch(`${strict.url}/stream?topic=a&topic=%23`), 404, "topic_not_found");
    const wild = await StreamClient.open(`${strict.url}/topics/%23/stream`);
    wild.close();
    await strict.close();
  });

  it.each([
    ["/topics/a%23/stream", 400, "invalid_filter"],
    ["/topics//stream", 400, "invalid_filter"],
    ["/topics/%24SYS%2Fx/stream", 400, "invalid_topic"],
    ["/topics/%zz/stream", 400, "invalid_request"],
    ["/stream", 400, "invalid_request"],
    ["/stream?topic=", 400, "invalid_filter"],
    ["/stream?topic=a%00", 400, "invalid_filter"],
    ["/stream?topic=%zz", 400, "invalid_request"],
    [`/stream?${"topic=a&".repeat(1_001)}`, 400, "too_many_subscriptions"],
    ["/topics/a/stream?format=xml", 400, "invalid_request"],
    ["/topics/a/stream?retained=2", 400, "invalid_request"],
    ["/topics/a/stream?from=earliest&from=earliest", 400, "invalid_request"],
  ])("%s is %i %s", async (path, status, code) => {
    await expectProblem(await fetch(`${host.url}${path}`), status, code);
  });

  it("an unsupported Accept type gets a 406", async () => {
    const response = await fetch(`${host.url}/topics/a/stream`, { headers: { accept: "text/html" } });
    await expectProblem(response, 406, "not_acceptable");
  });
});

describe("a deleted topic", () => {
  it("is not replayed to a matching filter, even if an earlier stream of that filter received its messages", async () => {
    const early = await stream("/topics/w%2F%23/stream");
    await publish("w/b", ["deleted"]);
    await early.count(1);
    await fetch(`${host.url}/topics/w%2Fb`, { method: "DELETE" });
    await publish("w/a", ["kept"]);
    const late = await stream("/topics/w%2F%23/stream?from=earliest");
    await late.count(1);
    expect(late.data.map((data) => JSON.parse(data).payload)).toEqual(["kept"]);
  });
});

describe("the eventsource package", () => {
  it("reconnects by itself after a disconnect, and misses nothing", async () => {
    const source = new EventSource(`${host.url}/topics/s%2Fes/stream`);
    const received: string[] = [];
    source.onmessage = ({ data, lastEventId }) => received.push(`${lastEventId} ${data}`);
    await new Promise((resolve) => source.addEventListener("open", resolve, { once: true }));
    const ids = await publish("s/es", ["0"]);
    await expect.poll(() => received).toEqual([`${ids[0]} 0`]);
    for (const { id } of host.httpServer.clients()) host.httpServer.kick(id);
    ids.push(...(await publish("s/es", ["1", "2"])));
    await expect.poll(() => received).toHaveLength(3);
    ids.push(...(await publish("s/es", ["3\nlines"])));
    await expect.poll(() => received).toHaveLength(4);
    expect(received).toEqual(["0", "1", "2", "3\nlines"].map((data, at) => `${ids[at]} ${data}`));
    source.close();
  });

  it("gets named events", async () => {
    await publish("s/named", ["x"]);
    const source = new EventSource(`${host.url}/topics/s%2Fnamed/stream`);
    const deleted = new Promise<string>((resolve) =>
      source.addEventListener("deleted", ({ data }) => resolve(data), { once: true }),
    );
    await new Promise((resolve) => source.addEventListener("open", resolve, { once: true }));
    await fetch(`${host.url}/topics/s%2Fnamed`, { method: "DELETE" });
    expect(JSON.parse(await deleted)).toEqual({ topic: "s/named" });
    source.close();
  });
});
