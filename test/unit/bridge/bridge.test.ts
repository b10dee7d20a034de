/** Tests how a bridge connects, and what it reports. */
import { expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { destination, dialing, linked, local } from "./played-bridge.ts";

it("a bridge that cannot connect tries each address in turn, and doubles its backoff after each round", async () => {
  const node = await dialing({ destination: destination({ url: "one", fallbacks: ["two"] }) });
  const pauses = [];
  for (let tries = 0; tries < 16; tries += 1) {
    await node.hangUp();
    pauses.push(node.clock.nextTimerMs!);
    await node.settle(pauses.at(-1));
  }
  expect(node.links.slice(0, 4).map(({ url }) => url)).toEqual(["one", "two", "one", "two"]);
  expect([...pauses.slice(0, 5), pauses.at(-1)]).toEqual([
    250,
    500,
    500,
    1_000,
    1_000,
    limits.bridgePauseMsMax,
  ]);
});

it("a bridge's status shows an outage, and later the restored connection and any subscription error", async () => {
  const node = await dialing();
  await node.hangUp();
  expect(node.consumer).toMatchObject({
    link: null,
    downSinceMs: node.clock.nowMs(),
    lastError: { message: "it hung up" },
  });
  await node.settle(500);
  await node.accept({ protocol: "3.1.1" }, "a filter was refused");
  expect(node.consumer).toMatchObject({
    link: { protocol: "3.1.1", sinceMs: node.clock.nowMs() },
    downSinceMs: 0,
    lastError: { message: "a filter was refused" },
  });
});

it("a bridge that has connected keeps submitting its new status until the status is committed", async () => {
  const node = await dialing();
  node.refuses = "report-push";
  await node.accept();
  node.refuses = null;
  expect(node.consumer.link).toBeNull();
  await node.settle(250);
  expect(node.consumer.link).toMatchObject({ protocol: "5.0" });
});

it("changing a connected bridge's settings causes a reconnect only if the destination changed", async () => {
  const node = await dialing();
  await node.hangUp();
  await node.put({ maxOpen: 5 });
  await node.accept();
  await node.put({ maxOpen: 6, destination: destination() });
  expect(node.links.map(({ state }) => state)).toEqual(["closed", "open"]);
  await node.put({ destination: destination({ password: "new" }) });
  expect([node.links.map(({ state }) => state), node.consumer.link]).toEqual([
    ["closed", "closed", "open"],
    null,
  ]);
});

it("a paused bridge disconnects, and the pause does not count as a delivery attempt", async () => {
  const node = await linked();
  await node.run(local("a"));
  await node.put({}, { isPaused: true });
  await node.settle(60_000);
  expect([node.links.length, node.link.state, node.consumer.link, node.consumer.open.size]).toEqual([
    1,
    "closed",
    null,
    0,
  ]);
  await node.put({}, { isPaused: false });
  await node.accept();
  expect([...node.consumer.open]).toMatchObject([{ attempt: 1 }]);
  expect(await node.puback()).toBe("a");
});

it("a bridge keeps its session on the remote broker after a leader change, but ends the session when deleted", async () => {
  const node = await linked();
  for (const leads of [false, true]) {
    node.leads = leads;
    node.service.lookAtAll();
  }
  await node.run();
  await node.run({ kind: "delete-consumer", consumer: node.consumer.number });
  expect([node.links.map(({ state }) => state), node.clock.nextTimerMs]).toEqual([
    ["closed", "closed for good"],
    null,
  ]);
});

it("when a bridge is changed into a webhook, the webhook delivers the bridge's pending messages", async () => {
  const node = await linked();
  await node.run(local("a"));
  await node.put({ destination: "{}" });
  expect([node.link.state, await node.answer({ kind: "done" })]).toEqual(["closed", "1#1"]);
});
