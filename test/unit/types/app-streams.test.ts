/** Tests the types of an app's streams. The compiler checks them (`npm run check`). */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { FastifyRequest } from "fastify";
import type { Jangada, MessageRecord } from "jangada";
import { expectTypeOf, it } from "vitest";
import * as z from "zod";
import type { MessageRecord as FollowedRecord } from "../../../clients/js/src/follow-stream.ts";
import { streamTopics } from "../../../src/embed/fastify/plugin.ts";
import { type StreamOptions, sendStream, streamResponse } from "../../../src/embed/streams/streams.ts";

const client = {} as Jangada;
const request = {} as Request;
const schema = z.object({ celsius: z.string().transform(Number) });

it("with a schema, toEvent gets the schema's output as value", () => {
  const event = (celsius: number) => ({ data: celsius });
  const topics = "readings/#";
  void (() => streamResponse(client, request, { topics, schema, toEvent: (it) => event(it.value.celsius) }));
  void ((incoming: IncomingMessage, response: ServerResponse) =>
    sendStream(client, incoming, response, async () => ({
      topics,
      schema,
      toEvent: ({ value }) => event(value.celsius),
    })));
  void (() =>
    streamResponse(client, request, () =>
      request.headers.has("cookie")
        ? { topics, schema, toEvent: ({ value }) => event(value.celsius) }
        : new Response(null, { status: 401 }),
    ));
  // TypeScript infers the schema from a function's result only if the function's parameters have types.
  streamTopics(({ url }: FastifyRequest) => ({
    topics: url,
    schema,
    toEvent: ({ value }) => event(value.celsius),
  }));
  // @ts-expect-error The schema has no such field.
  streamTopics(() => ({ topics, schema, toEvent: ({ value }) => event(value.kelvin) }));
});

it("without a type argument, StreamOptions accepts any schema, and value is unknown", () => {
  const options: StreamOptions = {
    topics: "a",
    schema,
    toEvent: ({ value }) => ({ data: expectTypeOf(value).toBeUnknown() }),
  };
  void (() => streamResponse(client, request, options));
});

it("the type of a stream's records is exported by the client and by jangada/follow", () => {
  expectTypeOf<MessageRecord["topic"]>().toBeString();
  expectTypeOf<FollowedRecord>().toEqualTypeOf<MessageRecord>();
});
