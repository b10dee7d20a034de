/** Probes for event streams: those of a node, and those that an app serves to its own clients. */
import { createServer } from "node:http";
import { Jangada } from "jangada";
import { streamTopics } from "jangada/fastify";
import { type StreamOptions, sendStream, streamResponse } from "jangada/streams";
import { expect } from "vitest";
import { listening } from "../../../support/endpoints.ts";
import { eventually } from "../../../support/eventually.ts";
import { SSE, serve } from "../../embed/fastify-app.ts";
import { headersOf, urlOf } from "../matrix-stage.ts";
import { cookieOf, requestOf } from "./http-probes.ts";
import type { Visit, Way } from "./visit.ts";

type Probe = Way["run"];
/** Sends the request for a stream. */
type Opener = (visit: Visit) => Promise<Response>;

interface Reader {
  readonly text: string;
  readonly isEnded: boolean;
}

/** Reads a response as it arrives. A refusal gives a reader that has ended without text. */
async function readerOf(visit: Visit, answer: Promise<Response>): Promise<Reader> {
  const response = await answer;
  if (!response.ok) {
    const text = await response.text();
    // An app responds with 502 when the broker refuses its token.
    visit.assertRefusal(
      response.status === 502 && text.includes("login_failed") ? 401 : response.status,
      text,
    );
    return { text: "", isEnded: true };
  }
  const reader = { text: "", isEnded: false };
  const abort = new AbortController();
  const record = new WritableStream<string>({
    write(text) {
      reader.text += text;
    },
  });
  void response
    .body!.pipeThrough(new TextDecoderStream())
    .pipeTo(record, { signal: abort.signal })
    .catch(() => undefined)
    .then(() => {
      reader.isEnded = true;
    });
  visit.atEnd(() => abort.abort());
  return reader;
}

const byRow: Opener = (visit) => visit.send(requestOf(visit));

export const byBody: Opener = (visit) => visit.send(requestOf(visit), { topics: [{ topic: visit.filter }] });

export const byPart: Opener = (visit) =>
  visit.send(requestOf(visit), { streams: [{ topics: [visit.filter] }] });

export const byBodyWithStart: Opener = (visit) =>
  visit.send(requestOf(visit), { topics: [{ topic: visit.filter, since: "1h" }, { topic: visit.fresh }] });

export const byCookie: Opener = async (visit) =>
  visit.send(requestOf(visit), undefined, await cookieOf(visit));

async function ticketOf(visit: Visit, filter: string, options: object = {}): Promise<string> {
  const text = await visit.textOf(visit.send("POST /tickets", { topics: [filter], ...options }));
  return /\/stream\?ticket=[^"]+/.exec(text)?.[0] ?? "";
}

/** Uses the ticket that the guest got before the withdrawal. */
export const byOldTicket: Opener = async (visit) =>
  visit.send(
    `GET ${await visit.once("ticket", () => ticketOf(visit, `${visit.guest.root}/#`))}`,
    undefined,
    {},
  );

/** Opens a stream, and then has both topics published. */
export const followsLive =
  (open: Opener = byRow, query = ""): Probe =>
  async (visit) => {
    const reader = await readerOf(visit, open(visit));
    await visit.meanwhile();
    await visit.publish(query);
    return visit.received(reader);
  };

/** Opens a stream that starts with stored messages. */
export const followsStored =
  (open: Opener = byRow): Probe =>
  async (visit) =>
    visit.received(await readerOf(visit, open(visit)));

/** Opens a stream for each topic, and then has both published. */
export const followsEach: Probe = async (visit) => {
  await visit.publish();
  const open = (topic: string): Promise<Reader> => readerOf(visit, visit.send(requestOf(visit, topic)));
  const readers = await Promise.all(visit.topics.map(open));
  await visit.meanwhile();
  await visit.publish();
  await eventually(() => expect(readers.every((it) => it.isEnded || it.text.includes(".5625"))).toBe(true));
  return readers.map(({ text }) => text).join();
};

export const followsNewTicket =
  (options?: object): Probe =>
  async (visit) => {
    const path = await ticketOf(visit, visit.filter, options);
    return path && followsStored(() => visit.send(`GET ${path}&from=earliest`, undefined, {}))(visit);
  };

/** Resumes after an event that precedes the messages of both topics. */
export const resumes: Probe = async (visit) => {
  const { id } = await visit.admin(`POST /topic/messages?topic=${visit.prefix}/first`, 1);
  await visit.publish();
  const headers = { ...headersOf(visit.guest.token), "last-event-id": id };
  return followsStored(() => visit.send(requestOf(visit), undefined, headers))(visit);
};

/** Has an alarm raised for each topic. */
export const followsAlarms: Probe = async (visit) => {
  await visit.admin(`PUT /alarms/${visit.name}`, { filter: visit.filter, when: "> 0" });
  return followsLive(() => visit.send(`GET /stream?topic=$alarms/${visit.name}/%23`))(visit);
};

/** Waits until exactly the awaited topics show a presence. */
export const presencesOf = (visit: Visit): Promise<string> =>
  visit.settled(() => visit.stage.do(`GET /retained?topic=${encodeURIComponent(visit.filter)}`));

export const announcesEach: Probe = async (visit) => {
  const readers = [];
  for (const topic of visit.topics) readers.push(await readerOf(visit, visit.send(requestOf(visit, topic))));
  for (const [at, { isEnded }] of readers.entries())
    if (!isEnded) await eventually(async () => expect(await visit.stored()).toContain(visit.topics[at]), 50);
  await visit.meanwhile();
  return presencesOf(visit);
};

const APP_SETTINGS = {
  secret: "the secret with which the app signs ids",
  logger: { debug() {}, info() {}, warn() {}, error() {} },
};

/** Returns the client of an app that uses the guest's token. */
function appClientOf(visit: Visit): Jangada {
  const client = new Jangada(urlOf(visit.node, ""), { token: visit.guest.token });
  visit.atEnd(() => client.close());
  return client;
}

export const byStreamResponse =
  (options: Omit<StreamOptions, "topics"> = {}): Opener =>
  (visit) => {
    const choice = { topics: visit.filter, user: "ana", ...options };
    return streamResponse(appClientOf(visit), new Request("http://app.test/"), choice, APP_SETTINGS);
  };

export const bySendStream: Opener = async (visit) => {
  const client = appClientOf(visit);
  const server = createServer((request, response) =>
    sendStream(client, request, response, visit.filter, APP_SETTINGS),
  );
  return fetch((await listening(server)).url);
};

/** The app is started once, because the plugin refuses to start with a revoked token. */
export const byFastify: Opener = async (visit) => {
  const { node, guest } = visit;
  const options = { url: urlOf(node, ""), token: guest.token, secret: APP_SETTINGS.secret };
  const route = streamTopics(() => `${guest.root}/#`);
  const start = async (): Promise<string> => (await serve(options, (app) => app.get("/", SSE, route))).url;
  return fetch(await visit.once("app", start), { headers: { accept: "text/event-stream" } });
};
