/** Every way to read a message. Each reader reports the publisher that it got for each topic. */
import { createServer } from "node:http";
import { Jangada } from "jangada";
import { type StreamOptions, sendStream } from "jangada/streams";
import { expect, onTestFinished } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { listening, receiver } from "../../support/endpoints.ts";
import { eventually } from "../../support/eventually.ts";
import { StreamClient } from "../../support/stream-client.ts";
import {
  ASKING,
  authorizationOf,
  FORGED,
  type Login,
  PERSISTENT,
  publisherValues,
  ROOT,
  type Stage,
  type Subscriber,
} from "./stage.ts";
import { FILTERS, TOPICS } from "./writers.ts";

interface Attempt {
  readonly stage: Stage;
  readonly login: NonNullable<Login>;
  /** Whether the reader asks for publishers. */
  readonly asks: boolean;
  /** A name that no other attempt has, for a consumer or an MQTT client. */
  readonly name: string;
}

export interface Seen {
  readonly topic: string;
  readonly publisher?: unknown;
}

/**
 * A reader is called before the messages are published, and the function that it returns afterwards. Either
 * throws an error that begins with "403" if the node refuses it.
 */
type Reader = (attempt: Attempt) => Promise<() => Promise<readonly Seen[]>>;

const TOPIC_QUERY = FILTERS.map((filter) => `topic=${encodeURIComponent(filter)}`).join("&");
const NDJSON = { accept: "application/x-ndjson" };
const asking = ({ asks }: Attempt): string => (asks ? "&publisher=true" : "");
const fromHeader = (value: unknown) => (typeof value === "string" ? JSON.parse(value) : undefined);

function afterwards(read: (attempt: Attempt) => Promise<readonly Seen[]>): Reader {
  return async (attempt) => () => read(attempt);
}

function eachTopic(read: (attempt: Attempt, query: string) => Promise<Omit<Seen, "topic">>): Reader {
  return afterwards((attempt) =>
    Promise.all(
      TOPICS.map(async (topic) => ({ ...(await read(attempt, `topic=${topic}${asking(attempt)}`)), topic })),
    ),
  );
}

/** Reads all pages, by following the links, which must keep asking for publishers. */
function pages(path: string): Reader {
  return afterwards(async (attempt) => {
    const seen: Seen[] = [];
    for (let query: string | undefined = `?${TOPIC_QUERY}&limit=8${asking(attempt)}`; query;) {
      const response = await attempt.stage.ok(attempt.login, `GET ${path}${query}`);
      seen.push(...((await response.json()) as { messages: Seen[] }).messages);
      query = /<(.*?)>; rel="next"/.exec(response.headers.get("link") ?? "")?.[1];
    }
    return seen;
  });
}

/** Waits until `read` has a message of each topic. A message may come twice, as a retained and a new one. */
function complete(read: () => readonly Seen[], topics = TOPICS): Promise<readonly Seen[]> {
  return eventually(() => {
    const seen = read();
    expect([...new Set(seen.map(({ topic }) => topic))].sort()).toEqual(topics.toSorted());
    return seen;
  });
}

async function stream(url: string, headers: Record<string, string>, send?: typeof fetch) {
  const client = await autoClose(StreamClient.open(url, headers, send));
  const records = (): unknown[] =>
    headers["accept"]
      ? client.lines
      : client.events.filter(({ event }) => !event).map(({ data }) => JSON.parse(data));
  return () => complete(() => records() as Seen[]);
}

function nodeStream(query: string, headers = {}): Reader {
  return (attempt) =>
    stream(`${attempt.stage.node.url}/stream?${TOPIC_QUERY}&${query}${asking(attempt)}`, {
      ...authorizationOf(attempt.login),
      ...headers,
    });
}

function appStream(options: Partial<StreamOptions>): Reader {
  return async ({ stage, login, asks }) => {
    const client = new Jangada(stage.node.url, { token: login.token! });
    onTestFinished(() => client.close());
    const choice = { topics: FILTERS, from: "earliest", publisher: asks, ...options };
    const logger = { debug() {}, info() {}, warn() {}, error() {} };
    const app = createServer((request, response) =>
      sendStream(client, request, response, choice, { secret: "s".repeat(32), logger }),
    );
    return stream((await listening(app)).url, {});
  };
}

async function pulled(attempt: Attempt, login: Login, query: string) {
  const { stage, name } = attempt;
  await stage.json(ROOT, `PUT /consumers/${name}`, {
    filters: FILTERS,
    from: "earliest",
    workers: ["@users"],
  });
  type Pulled = { messages: (Seen & { receipt: string })[] };
  const messages: Pulled["messages"] = [];
  while (messages.length < TOPICS.length)
    messages.push(
      ...(await stage.json<Pulled>(login, `POST /consumers/${name}/pull?max=99&wait=30${query}`)).messages,
    );
  return messages;
}

/** Lets a new consumer fail on every message, and then calls `read`. */
function deadLetters(read: (attempt: Attempt) => Promise<readonly Seen[]>): Reader {
  return afterwards(async (attempt) => {
    const { stage, name } = attempt;
    const failures = (await pulled(attempt, ROOT, "")).map(({ receipt }) => ({ receipt }));
    await stage.json(ROOT, `POST /consumers/${name}/ack`, { dead: failures });
    await eventually(async () =>
      expect(await stage.json(ROOT, `GET /consumers/${name}`)).toMatchObject({ dead: TOPICS.length }),
    );
    return read(attempt);
  });
}

function webhook(body: "record" | "payload"): Reader {
  return async ({ stage, login, asks, name }) => {
    const { url, calls } = await receiver();
    const settings = { filters: FILTERS, from: "earliest", to: url, body, as: login.name, publisher: asks };
    const response = await stage.fetch(ROOT, `PUT /consumers/${name}`, settings);
    if (!response.ok)
      throw new Error(`${await response.text()}`.replace(/.*may not see the publishers/, "403 $&"));
    const seenIn = ({ headers, body: bytes }: (typeof calls)[number]): Seen =>
      body === "record"
        ? JSON.parse(String(bytes))
        : {
            topic: decodeURIComponent(String(headers["jangada-topic"])),
            publisher: fromHeader(headers["jangada-publisher"]),
          };
    return () => complete(() => calls.map(seenIn));
  };
}

async function subscribed(attempt: Attempt, options = {}, more = {}, share = "", qos: 0 | 1 = 1) {
  const subscriber = await attempt.stage.subscriber(attempt.login, { clientId: attempt.name, ...options });
  const userProperties = { ...(attempt.asks && ASKING.userProperties), ...more };
  const properties = Object.keys(userProperties).length > 0 ? { userProperties } : {};
  const { granted } = await subscriber.subscribe(
    FILTERS.map((filter) => share + filter),
    properties,
    qos,
  );
  if (granted.every((code) => code === 0x87)) throw new Error("403 in SUBACK");
  return subscriber;
}

function received({ asks }: Attempt, subscribers: readonly Subscriber[], topics = TOPICS) {
  const seenIn = (packet: Subscriber["packets"][number]): Seen => {
    // A subscriber that has not asked gets a message's own properties, as it did from release 1.1.0.
    const values = publisherValues(packet).filter((value) => asks || value !== FORGED);
    return { topic: packet.topic, publisher: values.length > 1 ? values : fromHeader(values[0]) };
  };
  return complete(() => subscribers.flatMap(({ packets }) => packets.map(seenIn)), topics);
}

function live(...how: [options?: object, more?: object, share?: string, qos?: 0 | 1]): Reader {
  return async (attempt) => {
    const subscriber = await subscribed(attempt, ...how);
    return () => received(attempt, [subscriber]);
  };
}

function late(...how: [options?: object, more?: object]): Reader {
  return afterwards(async (attempt) => received(attempt, [await subscribed(attempt, ...how)]));
}

export const READERS: Readonly<Record<string, Reader>> = {
  "history of a topic": eachTopic(
    async ({ stage, login }, query) =>
      (await stage.json<{ messages: Seen[] }>(login, `GET /topic/messages?${query}`)).messages[0]!,
  ),
  "history of filters": pages("/messages"),
  "history as NDJSON": afterwards(async (attempt) => {
    const request = `GET /messages?${TOPIC_QUERY}${asking(attempt)}`;
    const text = await (await attempt.stage.ok(attempt.login, request, undefined, NDJSON)).text();
    return text
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line));
  }),
  "retained messages": pages("/retained"),
  "retained message": eachTopic(({ stage, login }, query) =>
    stage.json(login, `GET /topic/retained?${query}`),
  ),
  "retained payload": eachTopic(async ({ stage, login }, query) => {
    const { headers } = await stage.ok(login, `GET /topic/retained/payload?${query}`);
    return { publisher: fromHeader(headers.get("jangada-publisher")) };
  }),
  "live stream": nodeStream("retained=true"),
  "live stream as NDJSON": nodeStream("retained=true", NDJSON),
  "stream of latest values": nodeStream("retained=true&latest=100ms"),
  "stream of history": afterwards(async (attempt) => (await nodeStream("from=earliest")(attempt))()),
  "posted stream": (attempt) =>
    stream(`${attempt.stage.node.url}/stream?from=earliest${asking(attempt)}`, {}, (url, init) =>
      fetch(url, {
        ...init,
        method: "POST",
        headers: { ...authorizationOf(attempt.login), "content-type": "application/json" },
        body: JSON.stringify({ topics: FILTERS }),
      }),
    ),
  async ticket({ stage, login, asks }) {
    const { url } = await stage.json<{ url: string }>(login, "POST /tickets", {
      topics: FILTERS,
      publisher: asks,
    });
    return stream(`${url}&from=earliest`, {});
  },
  "app stream": appStream({}),
  "app stream with toEvent": appStream({
    toEvent: ({ topic, publisher }) => ({ data: { topic, publisher } }),
  }),
  pull: afterwards((attempt) => pulled(attempt, attempt.login, asking(attempt))),
  "dead letters": deadLetters(async (attempt) => {
    const request = `GET /consumers/${attempt.name}/dead?limit=99${asking(attempt)}`;
    return (await attempt.stage.json<{ jobs: Seen[] }>(attempt.login, request)).jobs;
  }),
  "dead-letter topic": deadLetters(async (attempt) => {
    type Page = { messages: (Seen & { userProperties: [string, string][] })[] };
    const request = `GET /topic/messages?topic=$dead/${attempt.name}${asking(attempt)}`;
    return (await attempt.stage.json<Page>(attempt.login, request)).messages.map((letter) => ({
      ...letter,
      topic: new Map(letter.userProperties).get("jangada-topic")!,
    }));
  }),
  "redriven dead letters": deadLetters(async (attempt) => {
    await attempt.stage.json(ROOT, `POST /consumers/${attempt.name}/redrive`);
    return pulled(attempt, attempt.login, asking(attempt));
  }),
  "webhook with records": webhook("record"),
  "webhook with payloads": webhook("payload"),
  "MQTT live": live(),
  "MQTT with topic aliases and versions": live({
    properties: { topicAliasMaximum: 50, userProperties: { "jangada-versions": "true" } },
  }),
  "MQTT latest values": live({}, { "jangada-latest": "100ms" }, "", 0),
  "MQTT retained": late(),
  "MQTT retained in a persistent session": late(PERSISTENT),
  "MQTT history": late({}, { "jangada-last": "99" }),
  async "MQTT resumed session"(attempt) {
    const before = await subscribed(attempt, PERSISTENT);
    await eventually(() => expect(before.packets).toHaveLength(1));
    await before.client.endAsync();
    return async () => {
      const after = await attempt.stage.subscriber(attempt.login, { clientId: attempt.name, ...PERSISTENT });
      // A session does not keep QoS 0 messages for a client that is offline.
      const kept = TOPICS.filter((topic) => topic !== "m/qos-0");
      return received(attempt, [before, after], kept);
    };
  },
  async "MQTT shared subscription"(attempt) {
    const subscriber = await subscribed(attempt, {}, {}, `$share/${attempt.name}/`);
    // A shared subscription gets no retained messages.
    return () =>
      received(
        attempt,
        [subscriber],
        TOPICS.filter((topic) => topic !== "m/old"),
      );
  },
};
