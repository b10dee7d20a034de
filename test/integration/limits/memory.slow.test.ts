/** Fills a real node's small heap until it refuses data, then kills it and checks that it recovers. */
import { connect } from "node:net";
import { generate } from "mqtt-packet";
import { expect, it, onTestFinished } from "vitest";
import { connectTo, Fleet, PREFIX, QUOTA_EXCEEDED, reasonOf } from "../../../load/campaigns/harness/fleet.ts";
import { ClusterNode } from "../../../load/lib/cluster-node.ts";
import { askOnce } from "../../../load/lib/http-client.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";

/** Shrink V8's young generation too. Otherwise V8 would spend half of its time on full collections with so small a heap. */
const SMALL_HEAP = ["--max-old-space-size=56", "--max-semi-space-size=1"];

it("a node with a full heap refuses new data, loses nothing in a restart, and recovers after deletions", async () => {
  const directory = temporaryDirectory("memory");
  const place = await new LoopbackTestbed(directory).place(1);
  const node = new ClusterNode(1, place, [], SMALL_HEAP);
  onTestFinished(() => node.kill().then(() => removeDirectory(directory)));
  const get = async (path: string): Promise<string> => (await askOnce(node.http, "GET", path)).body;
  const post = (topic: string) => askOnce(node.http, "POST", `/topic/messages?topic=${topic}`, "x");
  const fleet = new Fleet(500);
  await node.start();
  await fleet.grow(node);
  await node.kill();
  await node.start();
  expect(fleet.acknowledged.size).toBeGreaterThan(500);
  expect(await fleet.check(node)).toEqual([]);

  expect(await post("new")).toMatchObject({ status: 507, body: expect.stringContaining('"memory_full"') });
  expect((await post(`${PREFIX}0/state`)).status).toBe(201);
  expect(await get("/metrics")).toContain("\njangada_memory_full 1\n");
  expect(JSON.parse(await get("/overview")).problems).toContainEqual(
    expect.objectContaining({ kind: "memory_full", severity: "critical", node: "1" }),
  );

  // An MQTT 3.1.1 client must be disconnected, because a PUBACK would mean that the message is stored.
  const old = await connectTo(node, { protocolVersion: 4 });
  const outcome = await new Promise((resolve) => {
    old.on("error", () => undefined).once("close", () => resolve("closed"));
    old.publish("new", "x", { qos: 1 }, () => resolve("acknowledged"));
  });
  expect(outcome).toBe("closed");
  await old.endAsync(true);

  // The memory held for clients. It grows while a subscriber has retained messages left to receive.
  const clientBytes = async () => Number(/holder="clients"} (\d+)/.exec(await get("/metrics"))?.[1]);
  const reader = connect(node.mqtt).on("error", () => undefined);
  const limited = {
    cmd: "connect",
    clientId: "",
    protocolVersion: 5,
    properties: { receiveMaximum: 1 },
  } as const;
  const subscriptions = [{ topic: "#", qos: 1 as const }];
  reader.write(generate(limited));
  reader.write(generate({ cmd: "subscribe", messageId: 1, subscriptions }, { protocolVersion: 5 }));
  await expect.poll(clientBytes).toBeGreaterThan(20 * fleet.acknowledged.size);
  reader.destroy();
  await expect.poll(clientBytes).toBeLessThan(20 * fleet.acknowledged.size);

  // Subscribe to so many filters that the memory limit for clients is reached.
  const client = await connectTo(node);
  onTestFinished(() => client.endAsync(true));
  await client.subscribeAsync(Array.from({ length: 5_000 }, (_, at) => `filter/${at}`));
  await expect(client.subscribeAsync("more")).rejects.toThrow("Quota exceeded");
  expect(await reasonOf(connectTo(node))).toBe(QUOTA_EXCEEDED);
  expect(await get("/stream?topic=a")).toContain('"memory_full"');

  expect((await askOnce(node.http, "DELETE", `/topics?prefix=${PREFIX}`)).status).toBe(200);
  expect((await post("new")).status).toBe(201);
  await client.subscribeAsync("more");
  expect(await get("/metrics")).toContain("\njangada_memory_full 0\n");
});
