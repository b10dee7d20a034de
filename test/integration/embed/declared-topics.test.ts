/** Tests that the clients of an embedded broker and of the Fastify plugin use declared topics. */
import Fastify from "fastify";
import { defineTopics } from "jangada";
import { jangada } from "jangada/fastify";
import { startBroker } from "jangada/server";
import { expect, it, onTestFinished } from "vitest";
import * as z from "zod";
import { autoClose } from "../../support/cleanup.ts";

const topics = defineTopics({ "readings/+": z.object({ n: z.number().default(1) }) });

it("startBroker and the plugin give `topics` to their client", async () => {
  const broker = await autoClose(startBroker({ topics, allowAnonymous: true, durability: "os" }));
  await broker.client.publish("readings/1", {}, { retain: true });
  expect((await broker.client.retained("readings/1"))?.value).toEqual({ n: 1 });
  for (const options of [{ url: broker.url }, { durability: "os" }] as const) {
    const app = Fastify();
    onTestFinished(() => app.close());
    await app.register(jangada, { ...options, topics });
    await expect(app.jangada.publish("readings/1", { n: "1" })).rejects.toMatchObject({
      code: "invalid_payload",
    });
  }
});

it("startBroker refuses `topics` that are not a declaration", async () => {
  await expect(startBroker({ topics: topics.schemas as never })).rejects.toMatchObject({
    code: "invalid_option",
  });
});
