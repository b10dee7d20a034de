/** Tests thousands of subscriptions per client. Filters over the limit are refused one by one (MQTT-3.8.4-6), without a disconnect. */
import { afterEach, expect, it } from "vitest";
import { type Clock, systemClock } from "../../../src/base/runtime/clock.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import type { SubscribeRequest, Subscription } from "../../../src/topics/subscriber.ts";
import { FakeBroker } from "../../support/fake-broker.ts";
import { publishPacket, RawClient, subscribePacket } from "./support/raw-client.ts";
import { startMqtt, type TestServer } from "./support/server.ts";
import * as v5 from "./support/v5.ts";

let server: TestServer;
afterEach(() => server.close());

const names = (count: number, from = 0): string[] =>
  Array.from({ length: count }, (_, i) => `device/${from + i}`);

const granted = (suback: Buffer, count: number): boolean =>
  suback.subarray(-count).every((code) => code === 0);

it("a client can subscribe to 4,500 topics, with up to 1,500 in one packet", async () => {
  server = await startMqtt();
  const client = await RawClient.connected(server.port, "hub");
  for (let from = 0; from < 3_000; from += 500) {
    client.send(subscribePacket(1, 0, ...names(500, from)));
    expect(granted(await client.takePacket(), 500)).toBe(true);
  }
  client.send(subscribePacket(2, 0, ...names(1_500, 3_000)));
  expect(granted(await client.takePacket(), 1_500)).toBe(true);
  const publisher = await RawClient.connected(server.port, "device");
  for (const topic of ["device/0", "device/2999", "device/4499"]) {
    publisher.send(publishPacket(topic, "on"));
    await client.expect(publishPacket(topic, "on"));
  }
});

const SESSIONS = [
  ["clean", {}],
  ["persistent", v5.KEPT],
] as const;

it.each(SESSIONS)(
  "at the subscription limit of a %s session, a new filter is refused and logged, and an existing one is replaced",
  async (_what, options) => {
    const lines: object[] = [];
    const logger = { ...silentLogger, warn: (facts: object) => void lines.push(facts) };
    server = await startMqtt({ logger, subscriptionsMax: 5 });
    const client = await v5.connected(server.port, "hub", options);
    const ask = (id: number, ...filters: readonly string[]) =>
      client.send(
        v5.subscribePacket(
          id,
          filters.map((filter) => [filter, 0] as const),
        ),
      );
    ask(1, "a", "b", "c");
    await client.expect("90 06 00 01 00 00 00 00");
    ask(2, "d", "a", "e", "f", "g", "b");
    await client.expect("90 09 00 02 00 00 00 00 97 97 00");
    client.send("a2 06 00 03 00 00 01 'c'");
    await client.expect("b0 04 00 03 00 00");
    ask(4, "g", "h");
    await client.expect("90 05 00 04 00 00 97");
    expect(server.metrics.of("refused too_many_subscriptions")).toBe(3);
    expect(lines).toEqual([
      expect.objectContaining({
        clientId: "hub",
        code: "too_many_subscriptions",
        filter: "f",
        detail: expect.stringContaining("--max-subscriptions"),
      }),
    ]);
  },
);

it("a client whose SUBSCRIBE took long to process is paused briefly, so that other clients are served", async () => {
  let nowMs = 0;
  let wake = (): void => undefined;
  const clock: Clock = {
    ...systemClock,
    monotonicMs: () => nowMs,
    after: (delayMs, task) => {
      if (delayMs !== 200) return systemClock.after(delayMs, task);
      wake = task;
      return () => undefined;
    },
  };
  const broker = new (class extends FakeBroker {
    override subscribe(request: SubscribeRequest): Subscription {
      nowMs += 50;
      return super.subscribe(request);
    }
  })();
  server = await startMqtt({ clock, broker });
  const client = await RawClient.connected(server.port, "hub");
  client.send(subscribePacket(1, 0, "a"));
  await client.expect("90 03 00 01 00");
  client.send("c0 00");
  const other = await RawClient.connected(server.port, "other");
  await other.expectNothing();
  expect(client.receivedBytes).toBe(0);
  wake();
  await client.expect("d0 00");
});

it("an MQTT 3.1.1 client gets 0x80 for each filter over the limit (3.9.3)", async () => {
  server = await startMqtt({ subscriptionsMax: 2 });
  const client = await RawClient.connected(server.port, "hub");
  client.send(subscribePacket(1, 1, "a", "b", "c"));
  await client.expect("90 05 00 01 01 01 80");
  await client.expectNothing();
});

it("subscriptions that are not yet committed count towards the limit", async () => {
  server = await startMqtt({ subscriptionsMax: 5 });
  const client = await v5.connected(server.port, "hub", v5.KEPT);
  const commit = server.broker.holdCommits();
  for (let id = 1; id <= 3; id += 1) {
    client.send(
      v5.subscribePacket(
        id,
        names(2, 2 * id).map((name) => [name, 0] as const),
      ),
    );
  }
  await client.expectNothing();
  commit();
  await client.expect("90 05 00 01 00 00 00 90 05 00 02 00 00 00 90 05 00 03 00 00 97");
});
