/** Tests subscriptions with the `latest` option or with many filters. */
import { expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode } from "../../support/test-node.ts";

const ROOMS = Array.from({ length: 1_000 }, (_, number) => `organisations/example/rooms/${number}`);

async function connect(): Promise<Jangada> {
  const { url } = await autoClose(startTestNode());
  return autoClose(Promise.resolve(new Jangada(url)));
}

it("a subscription with `latest` delivers the newest message of each topic, also when it uses a ticket", async () => {
  const client = await connect();
  await client.publishBatch("cars/a", ["a1", "a2", "a3"]);
  await client.publishBatch("cars/b", ["b1", "b2"]);
  for (const subscribed of ["cars/+", { ticket: await client.createTicket("cars/+") }]) {
    const messages = await client.subscribe(subscribed, { from: "earliest", latest: "10ms" });
    for (const text of ["a3", "b2"]) expect((await messages.next()).value?.text()).toBe(text);
  }
  await expect(client.subscribe("cars/+", { latest: "soon" })).rejects.toMatchObject({ status: 400 });
});

it("client.subscribe and client.position accept up to 1,000 filters", async () => {
  const client = await connect();
  const from = await client.position(ROOMS);
  await client.publish("elsewhere", "no");
  await client.publish(ROOMS[999]!, "yes");
  expect((await client.subscribe(ROOMS, { from }).next()).value?.text()).toBe("yes");
  await expect(client.subscribe([...ROOMS, "more"])).rejects.toMatchObject({ status: 400 });
});
