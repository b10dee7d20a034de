/** Tests that event streams behave the same when served by a node, `sendStream`, `streamResponse` or the Fastify plugin. */
import { createHmac } from "node:crypto";
import { createServer, request as httpRequest } from "node:http";
import { type Broker, startBroker } from "jangada/server";
import type { StreamOptions, StreamTopic } from "jangada/streams";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { autoClose } from "../../support/cleanup.ts";
import { listening } from "../../support/endpoints.ts";
import { startHttpHost } from "../../support/http-host.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import type { StreamClient } from "../../support/stream-client.ts";
import { leave, SECRET, seen, seenUpTo } from "./fastify-app.ts";
import { APP_KINDS, type StreamHost, streamHost, WITHOUT_USER } from "./stream-hosts.ts";

const UNKNOWN = 'gap {"reason":"unknown_id"}';

let broker: Broker;
let host: StreamHost;
/** Topics that no other test uses. */
let a: string;
let b: string;
let c: string;
let tests = 0;

beforeAll(async () => {
  broker = await startBroker({ durability: "os", httpPort: 0 });
});
afterAll(() => broker.close());

async function prepare(kind: string): Promise<void> {
  tests += 1;
  a = `t${tests}/a`;
  b = `t${tests}/praça`;
  c = `t${tests}/c`;
  host = await streamHost(kind, broker.url);
}

const say = (topic: string, text: string) => broker.client.publish(topic, text);
const retain = (topic: string, text: string) => broker.client.publish(topic, text, { retain: true });
const rooms = (count: number) => Array.from({ length: count }, (_, n) => `${c}/${n}`.padEnd(70, "x"));
const names = ({ events }: StreamClient) =>
  events.map(({ event }) => event ?? "message").filter((it) => it !== "position");

/** Returns a date that separates the messages published so far from all later ones. */
async function now(): Promise<Date> {
  const { timestamp } = await say("clock", "");
  for (;;) if ((await say("clock", "")).timestamp > timestamp) return new Date(timestamp + 1);
}

/** Returns what a new stream delivers, up to a message "." that the test has published. */
async function replay(options: StreamOptions, lastId?: string): Promise<string[]> {
  return (await seenUpTo(await host.open(options, lastId), ".")).slice(0, -1);
}

/** Checks that a stream delivers `expected`, and exactly the rest of it after a disconnect at any event. */
async function expectResumable(options: StreamOptions, lastId: string | undefined, expected: string[]) {
  const reader = await host.open(options, lastId);
  expect(await seenUpTo(reader, ".")).toEqual([...expected, "."]);
  for (const [at, { id }] of reader.events.slice(0, -1).entries()) {
    const rest = seen({ events: reader.events.slice(at + 1, -1) });
    expect(await replay(options, id), `after event ${at}`).toEqual(rest);
  }
}

describe.each(["node", WITHOUT_USER, ...APP_KINDS])("every stream: %s", (kind) => {
  beforeEach(() => prepare(kind));

  it("starts live, and resumes at another instance with payloads unchanged", async () => {
    await say(a, "before");
    const id = leave(await host.open({ topics: a }));
    const texts = ["⛵\r\n\nid: 1", '","responseTopic":"x', "é".repeat(100_000)];
    for (const text of [...texts, "."]) await say(a, text);
    host = await streamHost(kind, broker.url);
    await expectResumable({ topics: a }, id, texts);
  });

  it("replays history and retained messages", async () => {
    const { id } = await retain(a, "1");
    const since = +(await now());
    for (const text of ["2", "."]) await say(a, text);
    for (const start of [{ from: id }, { last: 2 }, { since }])
      await expectResumable({ topics: a, ...start }, undefined, ["2"]);
    expect(await replay({ topics: a, from: "earliest" })).toEqual(["1", "2"]);
    expect(await replay({ topics: a, last: 1, retained: true })).toEqual(["1"]);
  });

  it("starts each filter at its own date", async () => {
    const topics = [];
    const expected = [];
    for (const topic of [a, b, ...rooms(8)]) {
      await say(topic, "hidden");
      topics.push({ topic, since: await now() });
      await say(topic, topic);
      expected.push(topic);
    }
    await say(a, ".");
    await expectResumable({ topics }, undefined, expected);
  });

  it("resumes from the event id, even if a filter has a relative `since` such as 1ms", async () => {
    const options = { topics: [{ topic: a, since: "1ms" }] };
    const id = leave(await host.open(options));
    await say(a, "missed");
    await now();
    await now();
    const reader = await host.open(options, id);
    await say(a, ".");
    expect(await seenUpTo(reader, ".")).toEqual(["missed", "."]);
  });

  it("accepts up to 1,000 filters", async () => {
    const reader = await host.open({ topics: [...rooms(999), a], last: 1 });
    await say(a, ".");
    expect(await seenUpTo(reader, ".")).toEqual(["."]);
    await expect(host.open({ topics: rooms(1_001) })).rejects.toThrow(/^400.*too_many_subscriptions/);
  });

  it("sends only the newest value of each topic with `latest`", async () => {
    const options = { topics: [a, b], latest: "10ms" };
    const id = leave(await host.open(options));
    for (const text of ["1", "2", "3"]) await say(a, text);
    await say(b, ".");
    expect(await replay(options, id)).toEqual(["3"]);
  });

  it("ends at the final message, or when its topic is deleted", async () => {
    const ending = await host.open({ topics: a, until: "end" });
    const other = await host.open({ topics: a });
    await broker.client.publish(a, ".", { end: true });
    expect(names(await ending.ended())).toEqual(["message", "end"]);
    await expect(host.open({ topics: a, until: "end" }, leave(ending))).rejects.toThrow(/^204/);
    await seenUpTo(other, ".");
    await broker.client.topics.delete(a);
    expect(names(await other.ended())).toEqual(["message", "deleted"]);
  });

  it("reports removed messages only to a client that has missed them", async () => {
    const topics = [{ topic: a, since: await now() }];
    const id = leave(await host.open({ topics: [...topics, b] }));
    await broker.client.retention.set(a, { last: 1 });
    for (const text of ["1", "."]) await say(a, text);
    await expect.poll(async () => (await broker.client.history(a).next()).value?.text()).toBe(".");
    expect(await replay({ topics })).toEqual([]);
    expect(await replay({ topics }, id)).toEqual([expect.stringMatching(/^gap/)]);
  });

  it("refuses invalid filters and options with a 400", async () => {
    const bad: StreamOptions[] = [
      { topics: "a/#/b" },
      { topics: [{ topic: a, since: "soon" }] },
      { topics: [{ topic: a, since: 1_700_000_000 }] },
      { topics: a, latest: "often" },
      { topics: a, latest: "1s", until: "end" },
    ];
    for (const options of bad) await expect(host.open(options)).rejects.toThrow(/^400/);
  });

  it("periodically asks a browser that is marked as online to reconnect, to prove that it is still there", async () => {
    const clock = new ManualClock();
    const node = await autoClose(startHttpHost({ clock }));
    const reader = await (await streamHost(kind, node.url)).open({ topics: a, presence: b });
    // Advance the clock repeatedly, because a node does not ask for the reconnect while the stream is still catching up.
    const textLater = (): string => {
      clock.advance(limits.sseCommentPeriodMs);
      return reader.text;
    };
    await expect.poll(textLater, { interval: 10 }).toContain(`retry: ${limits.renewalRetryMs}\n`);
    await reader.ended();
  });
});

describe.each(APP_KINDS)("an app's stream: %s", (kind) => {
  beforeEach(() => prepare(kind));

  it.each([0, kind === "sendStream" ? 997 : 40])(
    "resumes without loss when its topics change, with %i other filters",
    async (count) => {
      const others = rooms(count).map((topic, n) => (n % 2 ? topic : { topic, since: 1e12 + n }));
      await say(b, "before the join");
      const since = await now();
      await say(b, "b1");
      await say(a, "before the stream");
      const id = leave(await host.open({ topics: [a, "left", ...others] }));
      await say("left", "removed");
      await say(a, "a1");
      await say(c, "before now");
      await say(b, "b2");
      await say(a, ".");
      const options = { topics: [a, { topic: b, since }, c, ...others] };
      await expectResumable(options, id, ["b1", "a1", "b2"]);
      const reader = await host.open(options, id);
      await seenUpTo(reader, ".");
      expect(reader.events[0]!.id!.length).toBeLessThan(231);
      expect(leave(reader).length).toBeLessThan(161);
    },
  );

  it("without the `user` option, resumes only if its topics are unchanged", async () => {
    for (const [user, since] of [[], [undefined, "1h"], [""], [null as never]]) {
      const topic = { topic: b, since };
      const id = leave(await host.open({ topics: [a, topic], user }));
      await say(a, "missed");
      const same = await host.open({ topics: [topic, a], user }, id);
      const changed = await host.open({ topics: [a, topic, c], user }, id);
      await say(a, ".");
      expect(await seenUpTo(same, ".")).toEqual(["missed", "."]);
      expect(await seenUpTo(changed, ".")).toEqual([UNKNOWN, "."]);
    }
    expect(host.log().match(/the option user/g)).toHaveLength(1);
  });

  it.each([0, 20])(
    "reports a gap when it resumes with a filter that was widened or narrowed (%i other filters)",
    async (count) => {
      const gap = 'gap {"reason":"topics"}';
      const one = `${b}/1`;
      const all = `${b}/+`;
      const stayed = [a, ...rooms(count)];
      const early = await now();
      await say(one, "old");
      const narrow = leave(await host.open({ topics: [...stayed, one] }));
      const wide = leave(await host.open({ topics: [...stayed, all] }));
      const late = await now();
      await say(one, "missed");
      await say(a, ".");
      const resume = (id: string, ...more: (string | StreamTopic)[]) =>
        replay({ topics: [...stayed, ...more] }, id);
      expect(await resume(narrow, all)).toEqual([gap]);
      expect(await resume(wide, one)).toEqual([gap]);
      expect(await resume(narrow, one, { topic: all, since: early })).toEqual([gap, "old", "missed"]);
      expect(await resume(narrow, one, { topic: all, since: late })).toEqual(["missed"]);
      expect(await resume(narrow, { topic: all, since: late })).toEqual(["missed"]);
      expect(await resume(narrow, one, all)).toEqual(["missed"]);
      expect(await resume(narrow, c)).toEqual([]);
    },
  );

  it("accepts an id only for the user that it was issued to", async () => {
    const id = leave(await host.open({ topics: a, user: "ana" }));
    await say(a, "missed");
    const same = await host.open({ topics: [a, b], user: "ana" }, id);
    const other = await host.open({ topics: a, user: "bia" }, id);
    await say(a, ".");
    expect(await seenUpTo(same, ".")).toEqual(["missed", "."]);
    expect(await seenUpTo(other, ".")).toEqual([UNKNOWN, "."]);
  });

  it("sends the app's initial events (`first`) again on resume only if the topics have changed", async () => {
    const first = [{ event: "state", data: "x" }];
    const id = leave(await host.open({ topics: [a, b], first }));
    for (const text of ["1", "."]) await say(a, text);
    expect(await replay({ topics: [b, a], first }, id)).toEqual(["1"]);
    for (const topics of [[a], [a, b, c]])
      expect(await replay({ topics, first }, id)).toEqual(["state x", "1"]);
  });

  it("does not reveal messages after the final one to a client that edits its event id", async () => {
    const options = { topics: a, from: "earliest", until: "end" } as const;
    const final = await broker.client.publish(a, "shared", { end: true });
    const later = await say(a, "hidden");
    await broker.client.publish(a, "hidden", { end: true });
    const id = (await (await host.open(options)).ended()).events[0]!.id!;
    for (const cursor of [`${final.id}~open`, later.id]) {
      const reader = await host.open(options, id.replace(/^[^.]+/, cursor));
      expect(seen(await reader.ended())).toEqual([UNKNOWN, "shared", "end {}"]);
    }
  });

  it("stops waiting for the final message of a deleted topic, and says why", async () => {
    await say(a, "before");
    const reader = await host.open({ topics: a, until: "end" });
    await broker.client.topics.delete(a);
    expect(seen(await reader.ended())).toEqual(['end {"deleted":true}']);
    await expect(host.open({ topics: a, until: "end" }, leave(reader))).rejects.toThrow(/^204/);
  });

  it.each([0, 20])(
    "resumes when a filter gains a `since`, and reports a gap when a filter loses one (%i other filters)",
    async (count) => {
      const since = await now();
      const others = rooms(count);
      await say(a, "before the stream");
      const id = (await host.open({ topics: [a, { topic: b, since }, ...others] })).events[0]!.id;
      await say(b, "missed");
      const gained = await host.open({ topics: [{ topic: a, since }, { topic: b, since }, ...others] }, id);
      const lost = await host.open({ topics: [a, b, ...others] }, id);
      await say(a, ".");
      expect(await seenUpTo(gained, ".")).toEqual(["missed", "."]);
      expect(await seenUpTo(lost, ".")).toEqual([UNKNOWN, "."]);
    },
  );

  it("reports no gap on resume when a filter's `since` is unchanged and later than the event id", async () => {
    const options = { topics: [a, { topic: b, since: await now() }], retained: true };
    const id = (await host.open(options)).events[0]!.id;
    await say(a, ".");
    expect(await replay(options, id)).toEqual([]);
  });

  it("refuses an invalid date when it resumes", async () => {
    const id = leave(await host.open({ topics: a }));
    for (const since of [new Date(Number.NaN), String(new Date(0))]) {
      await expect(host.open({ topics: [{ topic: a, since }] }, id)).rejects.toThrow(/^400/);
      await expect(host.open({ topics: a, since }, id)).rejects.toThrow(/^400/);
    }
  });

  it("begins with an id that history accepts", async () => {
    await say(a, "1");
    const id = (await host.open({ topics: a, from: "earliest" })).events[0]!.id!;
    expect((await broker.client.history(a, { after: id }).next()).value?.text()).toBe("1");
    expect((await broker.client.history(a, { before: id }).next()).done).toBe(true);
  });

  it("reports a gap if too many filters have changed", async () => {
    const id = leave(await host.open({ topics: rooms(20) }));
    await say(a, "hidden");
    const reader = await host.open({ topics: [a, ...rooms(40)] }, id);
    await say(a, ".");
    expect(await seenUpTo(reader, ".")).toEqual([UNKNOWN, "."]);
  });

  it("hides the messages published while a topic was not in the user's list, even if the client edits its event id", async () => {
    const member = leave(await host.open({ topics: [a, b] }));
    const away = leave(await host.open({ topics: [a] }, member));
    await say(b, "hidden");
    const dated = { topics: [a, { topic: b, since: await now() }] };
    const rejoined = (await host.open({ topics: [a, b] }, away)).events[0]!.id!;
    const catchingUp = (await host.open(dated, away)).events[0]!.id!;
    const readers = [];
    for (const cursor of ["earliest", member.split(".")[0]!, "99999999-0-none"]) {
      const forged = (id: string) => id.replace(/^[^.]+/, cursor);
      for (const id of [away, rejoined, catchingUp])
        readers.push(await host.open({ topics: [a, b] }, forged(id)));
      for (const id of [member, catchingUp]) readers.push(await host.open(dated, forged(id)));
    }
    await say(b, ".");
    for (const reader of readers) expect(await seenUpTo(reader, ".")).not.toContain("hidden");
  });

  it("hides messages until a `since` that is in the future", async () => {
    const reader = await host.open({ topics: [a, { topic: b, since: Date.now() + 3_600_000 }] });
    await say(b, "hidden");
    await say(a, ".");
    expect(await seenUpTo(reader, ".")).toEqual(["."]);
  });

  it("stays open without topics until its signal is aborted", async () => {
    const change = new AbortController();
    const reader = await host.open({ topics: [], signal: change.signal });
    await say(a, ".");
    change.abort();
    expect(await replay({ topics: [{ topic: a, since: "1h" }] }, leave(await reader.ended()))).toEqual([]);
  });

  it("sends the retained messages of a new filter, and of one whose `since` has changed", async () => {
    await retain(a, "driving");
    const reader = await host.open({ topics: a, retained: true });
    await say(a, "seen");
    await seenUpTo(reader, "seen");
    const id = leave(reader);
    await retain(b, "new");
    await retain(a, "parked");
    const since = await now();
    await say(a, ".");
    expect(await replay({ topics: a, retained: true, since }, id)).toEqual([
      'gap {"reason":"since"}',
      "parked",
    ]);
    expect(await replay({ topics: [{ topic: a, since }], retained: true }, id)).toEqual([
      'gap {"reason":"since"}',
      "parked",
    ]);
    expect(await replay({ topics: [a, b], retained: true }, id)).toEqual(["new", "parked"]);
  });

  it("resumes from an event id signed by release 1.0.0", async () => {
    const reader = await host.open({ topics: [a, b], user: undefined });
    const { id } = await say(a, "1");
    for (const text of ["2", "."]) await say(a, text);
    const key = createHmac("sha256", SECRET)
      .update(JSON.stringify(["jangada event id", "/", [a, b]]))
      .digest();
    const signature = createHmac("sha256", key).update(id).digest("base64url").slice(0, 16);
    expect(await replay({ topics: [b, a] }, `${id}.${signature}`)).toEqual(["2"]);
    await seenUpTo(reader, ".");
    expect(reader.events[1]!.id).toBe(`${id}.${signature}`);
  });

  it("hides the signing secret and the messages' MQTT properties", async () => {
    const reader = await host.open({ topics: [a, "jangada/#"] });
    await say("jangada/fastify/secret", "hidden");
    const shown = { event: "e", contentType: "text/x", retain: true, end: true };
    const { id, timestamp } = await broker.client.publish(a, ".", {
      ...shown,
      responseTopic: "r",
      expiresSeconds: 60,
    });
    expect(await seenUpTo(reader, ".")).toEqual(["."]);
    expect(JSON.parse(reader.data.at(-1)!)).toEqual({
      id,
      topic: a,
      offset: 0,
      timestamp,
      payload: ".",
      ...shown,
    });
  });

  it("sends only the payloads with dataOnly, and still resumes and ends", async () => {
    const options = { topics: a, from: "earliest", until: "end", dataOnly: true } as const;
    for (const text of ['{"n":1}', "é"]) await say(a, text);
    await broker.client.publish(a, "", { end: true });
    const reader = await (await host.open(options)).ended();
    expect(reader.data).toEqual(['{"n":1}', "é"]);
    expect((await (await host.open(options, reader.events[0]!.id)).ended()).data).toEqual(["é"]);
    await expect(host.open(options, /id: (.+)\n\n$/.exec(reader.text)![1])).rejects.toThrow(/^204/);
  });

  it("warns of each unknown option once", async () => {
    for (const name of ["lastest", "sinse", "lastest"]) await host.open({ topics: a, [name]: "1s" });
    expect(host.log().match(/lastest|sinse/g)).toEqual(["lastest", "sinse"]);
  });

  it("refuses a topic's misspelled or null `since`, and logs each reason", async () => {
    for (const entry of [{ sinse: new Date() }, { since: null }])
      await expect(host.open({ topics: [{ topic: a, ...entry }] } as never)).rejects.toThrow(/^400/);
    expect(host.log()).toMatch(/the key sinse.*is null/);
  });

  it("resumes without a gap when the user's only topic is replaced by another", async () => {
    const id = leave(await host.open({ topics: [{ topic: a, since: await now() }] }));
    await say(b, "hidden");
    const since = await now();
    for (const text of ["1", "."]) await say(b, text);
    expect(await replay({ topics: [{ topic: b, since }] }, id)).toEqual(["1"]);
  });
});

describe("an app's connection to its node", () => {
  beforeEach(() => prepare("node"));

  /** Connects an app through a proxy that breaks the first stream that contains "CUT". */
  async function connectThroughProxy(): Promise<void> {
    let hasFailed = false;
    const proxy = createServer((received, response) => {
      const { method, url, headers } = received;
      const request = httpRequest(broker.url + url, { method, headers, agent: false }, (sent) => {
        response.writeHead(sent.statusCode!, sent.headers);
        sent.on("end", () => response.end());
        sent.on("data", (chunk: Buffer) => {
          if (hasFailed || !chunk.includes("CUT")) return void response.write(chunk);
          hasFailed = true;
          sent.pause();
          response.write(chunk.subarray(0, chunk.indexOf("CUT")), () => response.destroy());
        });
      });
      received.pipe(request.on("error", () => undefined));
      response.on("close", () => request.destroy());
    });
    host = await streamHost("sendStream", (await listening(proxy)).url);
  }

  it("resumes with changed topics through a connection that breaks, and forwards no partial event", async () => {
    await connectThroughProxy();
    await say(b, "hidden");
    const since = await now();
    await say(b, "1");
    await say(b, "CUT");
    await say(a, "hidden");
    const id = leave(await host.open({ topics: a }));
    await say(c, "hidden");
    await say(a, ".");
    expect(await replay({ topics: [a, { topic: b, since }, c] }, id)).toEqual(["1", "CUT"]);
    await expect(host.open({ topics: [{ topic: b, since: 1_700_000_000 }] })).rejects.toThrow(
      /invalid_request/,
    );
  });
});
