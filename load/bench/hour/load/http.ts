/** The HTTP clients of the one-hour benchmark: event streams, a consumer's worker, and their publisher. */
import type { Socket } from "node:net";
import { askJson, finish, pull } from "../../../lib/consumer-api.ts";
import { drainSocket } from "../../../lib/drain-socket.ts";
import { HttpConnection, topicPath } from "../../../lib/http-client.ts";
import { openSse } from "../../../lib/sse-stream.ts";
import { AnswerReader } from "../../clients/http-answers.ts";
import { messageIn, readingOf, topicOf } from "../readings.ts";
import { type Begin, comeAndGo, detach, joinAll, type Send, type Stage } from "./stage.ts";

const CONNECTIONS_MAX = 64;
const CONSUMER = "hour";

/** Opens a connection that sends one request at a time. Time in its queue counts as latency. */
async function openLane({ flow, http }: Stage): Promise<(request: string) => void> {
  const [answers, unanswered] = [new AnswerReader(), [] as string[]];
  const socket: Socket = await drainSocket(http, {
    onBytes(buffer, length) {
      for (const status of answers.feed(buffer.toString("latin1", 0, length))) {
        if (status < 300) flow.acknowledge();
        else flow.fail(`a publish was answered with ${status}`);
        unanswered.shift();
        if (unanswered[0] !== undefined) socket.write(unanswered[0], "latin1");
      }
    },
    onClose: () => flow.fail("a publisher's connection was closed"),
  });
  return (request) => {
    if (unanswered.push(request) === 1) socket.write(request, "latin1");
  };
}

/** Returns a publisher that always uses the same connection for a topic, because a connection pool could reorder messages. */
async function backEnd(stage: Stage): Promise<Send> {
  const { kind, flow, http, plan } = stage;
  const length = Math.min(CONNECTIONS_MAX, flow.topics);
  const lanes = await Promise.all(Array.from({ length }, () => openLane(stage)));
  return (message, topic) => {
    const body = readingOf(message, topic, plan.noiseBytes);
    const head = `POST ${topicPath(topicOf(kind, topic))}/messages HTTP/1.1\r\nHost: ${http.host}`;
    lanes[topic % length]?.(
      `${head}\r\nContent-Type: application/json\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
    );
  };
}

/** Opens an event stream, and resolves with a function that closes it. */
async function openStream(
  { kind, flow, http }: Stage,
  topic: number,
  take: (message: number, id: string | undefined) => void,
  { query = "", lastId = null }: { query?: string; lastId?: string | null } = {},
): Promise<() => void> {
  let hasLeft = false;
  const stream = await openSse(http, `${topicPath(topicOf(kind, topic))}/stream${query}`, lastId, {
    onEvent({ event = "message", data, id }) {
      if (hasLeft || event === "position") return;
      if (event === "message") take(messageIn(data), id);
      else flow.fail(`a stream got the event ${event}`);
    },
    onClose() {
      if (!hasLeft) flow.fail("a stream was closed");
    },
  });
  return () => {
    hasLeft = true;
    stream.close();
  };
}

/** Opens event streams, assigned to the flow's topics round-robin. */
export const streams: Begin = async (stage) => {
  await joinAll(stage.plan.sizes[stage.kind].count, async (at) => {
    const topic = at % stage.flow.topics;
    const take = stage.flow.reader(topic);
    await openStream(stage, topic, (message) => take(message));
  });
  return backEnd(stage);
};

export const resumers: Begin = async (stage) => {
  await joinAll(stage.flow.topics, (at) => {
    const take = stage.flow.reader(at);
    let lastId: string | null = null;
    return comeAndGo(stage, at, (backMs) => {
      const onMessage = (message: number, id: string | undefined): void => {
        lastId = id ?? lastId;
        take(message, backMs);
      };
      return openStream(stage, at, onMessage, lastId === null ? { query: "?from=earliest" } : { lastId });
    });
  });
  return backEnd(stage);
};

/** Creates a job consumer and starts its worker. The consumer has `order: "topic"`, because jobs could otherwise arrive out of order. */
export const consumer: Begin = async (stage) => {
  const { kind, flow, http } = stage;
  const connection = new HttpConnection(http);
  await askJson(connection, "PUT", `/consumers/${CONSUMER}`, { filters: [`${kind}/#`], order: "topic" });
  const readers = new Map(
    Array.from({ length: flow.topics }, (_, at) => [topicOf(kind, at), flow.reader(at)]),
  );
  const work = async (): Promise<void> => {
    for (;;) {
      const pulled = await pull(connection, CONSUMER, "max=100&wait=10");
      for (const { topic, payload = "" } of pulled.messages) {
        const take = readers.get(topic);
        if (take === undefined) flow.fail(`the worker got a message of ${topic}`);
        else take(messageIn(payload));
      }
      if (pulled.messages.length > 0) await finish(connection, CONSUMER, pulled);
    }
  };
  detach(stage, work());
  return backEnd(stage);
};
