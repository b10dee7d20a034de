/**
 * A Fastify app that serves event streams without a broker: each POST goes to its topic's streams through
 * `@fastify/sse`, and nothing is stored. It uses Jangada's paths, so the same load runs against both. Prints
 * {"msg":"ready","http":"host:port"}.
 */
import { fastifySSE, type SSEReplyInterface } from "@fastify/sse";
import Fastify from "fastify";

interface OfTopic {
  Params: { topic: string };
}

const streamsByTopic = new Map<string, Set<SSEReplyInterface>>();
let lastId = 0;

const app = Fastify();
// Each publish serializes its JSON once, so the streams must not serialize it again.
await app.register(fastifySSE, { serializer: (text: string) => text });

app.get<OfTopic>("/topics/:topic/stream", { sse: "only" }, async ({ params: { topic } }, { sse }) => {
  const streams = streamsByTopic.get(topic) ?? new Set();
  streamsByTopic.set(topic, streams.add(sse));
  sse.keepAlive();
  sse.onClose(() => streams.delete(sse));
  await sse.send({ event: "hello", data: "{}" });
});

app.post<OfTopic>("/topics/:topic/messages", async ({ params: { topic }, body }, reply) => {
  const message = { id: String(++lastId), data: JSON.stringify(body) };
  await Promise.allSettled([...(streamsByTopic.get(topic) ?? [])].map((sse) => sse.send(message)));
  return reply.code(201).send({ topic, id: message.id });
});

const { host } = new URL(await app.listen({ host: "127.0.0.1", port: 0 }));
console.log(JSON.stringify({ msg: "ready", http: host }));
