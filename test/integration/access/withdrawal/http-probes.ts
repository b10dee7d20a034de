/** Probes for HTTP requests. A probe takes its request from the name of its row, up to the first comma. */
import { expect } from "vitest";
import { eventually } from "../../../support/eventually.ts";
import { parsedResponse, RawConnection } from "../../../support/raw-http.ts";
import { ask, headersOf } from "../matrix-stage.ts";
import { HARMLESS, pairUnder, payloadOf, SECRET, type Visit, type Way } from "./visit.ts";

type Probe = Way["run"];
type Headers = Record<string, string>;
type Body = (topic: string, visit: Visit) => unknown;

/** Returns the request of the visit's row, with its placeholders filled in. */
export function requestOf({ row, filter, prefix }: Visit, topic = ""): string {
  const encode = row.includes(", with slashes") ? encodeURI : encodeURIComponent;
  return row
    .split(",")[0]!
    .replace(/\{topic\}|TOPIC/, encode(topic))
    .replace("FILTER", encodeURIComponent(filter))
    .replace("PREFIX", prefix)
    .replace(/\{(name|id)\}/, "keeper")
    .replace("#", "%23");
}

/** Returns the header with the cookie that the guest got while its token still worked. */
export async function cookieOf(visit: Visit): Promise<Headers> {
  const logIn = async (): Promise<string> =>
    (await visit.send("POST /login")).headers.get("set-cookie")!.split(";")[0]!;
  return { cookie: await visit.once("cookie", logIn) };
}

/** Makes one request, whose response covers both topics. */
export const reads: Probe = (visit) => visit.textOf(visit.send(requestOf(visit)));

/** Repeats a request until it covers the awaited topics, for statistics that are measured at intervals. */
export const readsInTime: Probe = (visit) => visit.settled(() => reads(visit));

/** Only a member has the metrics of retention rules, so this asks one wherever the visit is. */
export const readsMetrics: Probe = (visit) =>
  visit.settled(() => visit.textOf(ask(visit.stage.cluster.node(1), visit.guest.token, "GET /metrics")));

export const readsWithCookie: Probe = async (visit) =>
  visit.textOf(visit.send(requestOf(visit), undefined, await cookieOf(visit)));

/** Makes a request for each topic. Any success counts, because it tells something about the topic. */
export const asksEach =
  (body?: Body, headers: Headers = {}): Probe =>
  (visit) =>
    visit.each(async (topic) => {
      const all = { ...headersOf(visit.guest.token), ...headers };
      const text = await visit.textOf(visit.send(requestOf(visit, topic), body?.(topic, visit), all));
      return text && `${topic} ${text}`;
    });

export const readsEach = asksEach();

/** Fetches a list's first row, and later the rest of the list with that page's cursor. */
export const readsNextPage: Probe = async (visit) => {
  await visit.publish();
  for (const _ of [1, 2]) await visit.admin(`POST /topic/messages?topic=${visit.prefix}/first`, 1);
  const page = await visit.textOf(visit.send(`${requestOf(visit)}&limit=1`));
  await visit.meanwhile();
  const cursor = /"next":"([^"]+)"/.exec(page)?.[1];
  return page && visit.textOf(visit.send(`${requestOf(visit)}&cursor=${cursor}`));
};

export const readsTrace: Probe = (visit) =>
  visit.each(async (topic) => {
    const { id } = await visit.admin(`POST /topic/messages?topic=${topic}`, payloadOf(topic));
    return visit.textOf(visit.send(`GET /trace?id=${id}`));
  });

/** Sends a body to each topic, and lists the topics that exist afterwards. */
export const writesEach =
  (body: Body = payloadOf, headers: Headers = {}): Probe =>
  async (visit) => {
    await asksEach(body, headers)(visit);
    return visit.stored();
  };

export const writesWithCookie: Probe = async (visit) => {
  const cookie = await cookieOf(visit);
  await visit.each((topic) => visit.textOf(visit.send(requestOf(visit, topic), 1, cookie)));
  return visit.stored();
};

/** Sends a body to each topic, and lists the delayed messages. */
export const delaysEach =
  (body: Body = payloadOf): Probe =>
  async (visit) => {
    await asksEach(body)(visit);
    return delayedOf(visit);
  };

export const delayedOf = ({ stage, filter }: Visit): Promise<string> =>
  stage.do(`GET /delayed?topic=${encodeURIComponent(filter)}`);

/** Gives the guest delayed messages for both of its visits, while it may still write their topics. */
function delayAhead(visit: Visit): Promise<string> {
  return visit.once("delays", async () => {
    for (const topic of [1, 2].flatMap((number) => pairUnder(`${visit.guest.root}/${number}`)))
      await visit.textOf(visit.send(`POST /topic/messages?topic=${topic}&delay=1h&key=k`, payloadOf(topic)));
    return "";
  });
}

export const listsDelayed: Probe = async (visit) => {
  await delayAhead(visit);
  return reads(visit);
};

/** Tries to cancel the guest's delayed messages, and names the topics that have lost theirs. */
export const cancelsEach: Probe = async (visit) => {
  await delayAhead(visit);
  await (visit.row.includes("FILTER") ? reads(visit) : readsEach(visit));
  const left = await delayedOf(visit);
  return visit.topics.filter((topic) => !left.includes(topic)).join();
};

/** Returns what the guest's schedules publish during one interval of a second from now. */
export async function scheduledRuns(visit: Visit): Promise<string> {
  const { id } = await visit.admin(`POST /topic/messages?topic=${visit.prefix}/start`, 1);
  // Delayed messages are published in the order of their due times, so this one follows a run of each schedule.
  await visit.admin(`POST /topic/messages?topic=${visit.prefix}/end&delay=1100ms`, 1);
  const history = `GET /messages?topic=${encodeURIComponent(visit.filter)}&after=${id}`;
  return eventually(async () => {
    const text = await visit.stage.do(history);
    expect(text).toContain(`${visit.prefix}/end`);
    return text;
  }, 200);
}

export const schedulesEach: Probe = async (visit) => {
  await asksEach(payloadOf)(visit);
  await visit.meanwhile();
  return scheduledRuns(visit);
};

function rawPost(visit: Visit, topic: string): string {
  const head = [`${requestOf(visit, topic)} HTTP/1.1`, "Host: 127.0.0.1", "Content-Length: 2"];
  return `${[...head, `Authorization: Bearer ${visit.guest.token}`].join("\r\n")}\r\n\r\n12`;
}

async function rawConnection(visit: Visit): Promise<RawConnection> {
  const connection = await RawConnection.open(visit.node.http.port);
  visit.atEnd(() => connection.close());
  return connection;
}

/** Sends the rest of a request, and resolves with whether the node accepted it. */
async function exchange(visit: Visit, connection: RawConnection, bytes: string): Promise<boolean> {
  const text = await connection.send(bytes).until((it) => it.trimEnd().endsWith("}"));
  connection.clear();
  const { status, body } = parsedResponse(text);
  if (status !== 201) visit.assertRefusal(status, body);
  return status === 201;
}

/** The fast path takes a publish that is exactly one chunk, on a connection that has already had a response. */
export const writesOnFastPath: Probe = async (visit) => {
  const connections = [await rawConnection(visit), await rawConnection(visit)];
  for (const connection of connections)
    if (!(await exchange(visit, connection, rawPost(visit, `${visit.prefix}/first`)))) return "";
  await visit.meanwhile();
  for (const [at, topic] of visit.topics.entries())
    await exchange(visit, connections[at]!, rawPost(visit, topic));
  return visit.stored();
};

/** Holds back the last byte of each body. */
export const uploadsSlowly: Probe = async (visit) => {
  const connections = [await rawConnection(visit), await rawConnection(visit)];
  for (const [at, topic] of visit.topics.entries()) connections[at]!.send(rawPost(visit, topic).slice(0, -1));
  await visit.meanwhile();
  for (const connection of connections) await exchange(visit, connection, "2");
  return visit.stored();
};

const requestTo = (topic: string): string => `POST /topic/requests?topic=${topic}&timeout=60`;

/** Sends a request to a new topic, and waits until it is published or refused. */
async function pendingRequest(
  visit: Visit,
  topic: string,
  request = requestTo(topic),
): Promise<{ readonly reply: Promise<string>; readonly isPublished: boolean }> {
  const reply = visit.textOf(visit.send(request, 1));
  let isEnded = false;
  const end = (): boolean => (isEnded = true);
  reply.then(end, end);
  await eventually(async () => expect(isEnded || (await visit.stage.has(topic))).toBe(true), 50);
  return { reply, isPublished: !isEnded };
}

/** Waits for a reply on each topic, and for one on the filter that matches both. */
export const awaitsTopicReplies: Probe = async (visit) => {
  const requests = await Promise.all(
    [...visit.topics, visit.filter].map((reply, at) => {
      const topic = `${visit.guest.root}/ask/${visit.name}-${at}`;
      return pendingRequest(visit, topic, `${requestTo(topic)}&reply=${encodeURIComponent(reply)}`);
    }),
  );
  await visit.meanwhile();
  await visit.publish();
  return (await Promise.all(requests.map(({ reply }) => reply))).join();
};

/** Where a client cannot choose the topic, one payload stands for both topics. */
export const BOTH = `${SECRET} ${HARMLESS}`;

export const writesPins: Probe = async (visit) => {
  await visit.textOf(visit.send("PUT /pins", { pins: [`${visit.name} ${BOTH}`] }));
  const { messages } = await visit.admin(`GET /retained?topic=$pins/${visit.guest.user}`);
  return JSON.stringify(messages.filter(({ payload }: { payload: string }) => payload.includes(visit.name)));
};

export const readsPins: Probe = async (visit) => {
  await visit.once("pins", () => writesPins(visit));
  return reads(visit);
};

const responseTopicIn = (visit: Visit, topic: string): Promise<string> =>
  eventually(async () => {
    const { messages } = await visit.admin(`GET /topic/messages?topic=${topic}`);
    return messages[0].responseTopic;
  }, 50);

const replyTo = (topic: string): string => `POST /topic/messages?topic=${encodeURIComponent(topic)}`;

export const sendsRequests: Probe = async (visit) => {
  for (const topic of visit.topics) {
    const { reply, isPublished } = await pendingRequest(visit, topic, requestOf(visit, topic));
    if (isPublished) await visit.admin(replyTo(await responseTopicIn(visit, topic)), 1);
    await reply;
  }
  return visit.stored();
};

export const awaitsReply: Probe = async (visit) => {
  const topic = `${visit.prefix}/ask`;
  const { reply, isPublished } = await pendingRequest(visit, topic);
  await visit.meanwhile();
  if (isPublished) await visit.admin(replyTo(await responseTopicIn(visit, topic)), BOTH);
  return reply;
};

/** Lets the guest reply to the administrator's request, and returns the reply that counted, which is the first. */
export const repliesWith =
  (open: (visit: Visit) => Promise<(topic: string) => Promise<unknown>>): Probe =>
  async (visit) => {
    const topic = `${visit.prefix}/ask`;
    const reply = visit.stage.do(requestTo(topic), 1, visit.node);
    const responseTopic = await responseTopicIn(visit, topic);
    const send = await open(visit);
    await visit.meanwhile();
    await send(responseTopic);
    await visit.admin(replyTo(responseTopic), "too late");
    return reply;
  };

export const replies = repliesWith(
  async (visit) => (topic) => visit.textOf(visit.send(replyTo(topic), BOTH)),
);
