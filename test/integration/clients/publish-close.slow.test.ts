/** Tests closing a client on a slow link while it has publishes that must be sent one by one. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, it } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode } from "../../support/test-node.ts";
import { connectTo, freshJwt, numbers, outcomeOf, textsAt } from "./controlled-network.ts";

async function publishThirty() {
  const { url } = await autoClose(startTestNode());
  const { client } = connectTo(url, (deliver) => sleep(100).then(deliver), {
    token: () => freshJwt({ sub: "ana" }),
  });
  for (const n of numbers(30)) void outcomeOf(client.publish("room", n));
  return { client, texts: () => textsAt(url, "room") };
}

it("with a new JWT for each call, close stores 30 unawaited messages in order", async () => {
  const { client, texts } = await publishThirty();
  await client.close();
  expect(await texts()).toEqual(numbers(30));
});

it("with a timeout that is too short to keep the order, close still stores every message", async () => {
  const { client, texts } = await publishThirty();
  await client.close({ timeoutMs: 500 });
  await expect.poll(async () => (await texts()).sort()).toEqual(numbers(30).sort());
});
