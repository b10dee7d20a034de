/** Tests that real nodes agree on each message's publisher, keep it through snapshots and backups, and erase it. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { connectAsync } from "mqtt";
import { expect, it } from "vitest";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { sendJson } from "../../support/http-calls.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { nodeIn, said } from "../backup/support.ts";
import { run } from "../cli/in-process.ts";
import { overviewAt } from "../retention/support.ts";
import { GrownCluster } from "./grown-cluster.ts";

const OFF = "--no-record-publishers";

/** These clusters have no users, so nothing verifies the user name, and it must not be recorded. */
async function publishAs(clientId: string, { node }: TestNode, topic: string): Promise<void> {
  const client = await connectAsync(`mqtt://${node.mqtt}`, {
    clientId,
    username: "root",
    reconnectPeriod: 0,
  });
  await client.publishAsync(topic, "21.5", { qos: 1, retain: true });
  await client.endAsync();
}

/** Returns the publishers of a topic's stored messages, or of its retained message. */
async function publishersAt({ url }: TestNode, topic: string, route = "/topic/messages"): Promise<unknown[]> {
  const response = await fetch(`${url}${route}?topic=${encodeURIComponent(topic)}&publisher=true`);
  const { messages = [] } = (await response.json()) as { messages?: { publisher: unknown }[] };
  return messages.map(({ publisher }) => publisher);
}

it("members with different --record-publishers settings follow the leader's, and report the difference", async () => {
  const cluster = new GrownCluster();
  await cluster.start(1);
  await publishAs("first", await cluster.start(2, "--learner", OFF), "t");
  const problems = async () => (await overviewAt(cluster.node(2).url)).problems;
  await expect.poll(problems).toContainEqual(
    expect.objectContaining({
      kind: "settings_differ",
      cause: expect.stringContaining("--record-publishers is on at node 1 and off at node 2"),
    }),
  );

  await cluster.start(1, OFF);
  await publishAs("second", await cluster.start(2, "--learner"), "t");
  for (const id of [1, 2]) {
    expect(await publishersAt(cluster.node(id), "t")).toEqual([{ clientId: "first" }, null]);
    expect(await publishersAt(cluster.node(id), "t", "/retained")).toEqual([null]);
  }
});

it("a new edge, a new member and a restored node have the publishers of earlier messages", async () => {
  const directory = testDirectory("publishers");
  const cluster = new GrownCluster();
  const first = await cluster.start(1);
  await publishAs("sensor-1", first, "t");
  await said(`backup ${directory}/backup --url ${first.url}`);
  await said(`restore ${directory}/backup --data-dir ${directory}/restored`);
  const copies = [
    await autoClose(startTestNode({ edgeOf: [first.url] })),
    await cluster.start(2, "--learner"),
    await nodeIn(`${directory}/restored`),
  ];
  for (const copy of copies)
    for (const route of ["/topic/messages", "/retained"])
      expect(await publishersAt(copy, "t", route)).toEqual([{ clientId: "sensor-1" }]);
});

it("erasing a deleted topic removes its publisher from the disk, and from its dead letter", async () => {
  const node = await autoClose(startTestNode());
  await sendJson(node.url, "PUT /consumers/mail", { filters: ["users/#"] });
  await publishAs("phone-that-stays", node, "users/1");
  await publishAs("phone-to-forget", node, "users/2");
  const pulled = await sendJson(node.url, "POST /consumers/mail/pull?max=2");
  const { messages } = (await pulled.json()) as { messages: { receipt: string }[] };
  await sendJson(node.url, "POST /consumers/mail/ack", {
    dead: messages.map(({ receipt }) => ({ receipt })),
  });
  const stays = { clientId: "phone-that-stays" };
  await expect.poll(() => publishersAt(node, "$dead/mail")).toEqual([stays, { clientId: "phone-to-forget" }]);

  await sendJson(node.url, "DELETE /topic?topic=users/2");
  expect(await publishersAt(node, "$dead/mail")).toEqual([stays, null]);
  await run(["topics", "erase", "--url", node.url]);
  await node.stop();
  const files = readdirSync(node.dataDir, { recursive: true, withFileTypes: true }).filter((it) =>
    it.isFile(),
  );
  const holding = (text: string): string[] =>
    files.flatMap(({ parentPath, name }) =>
      readFileSync(join(parentPath, name)).includes(text) ? [name] : [],
    );
  expect(holding("phone-to-forget")).toEqual([]);
  expect(holding("phone-that-stays")).not.toEqual([]);
  const restarted = await autoClose(startTestNode({ dataDir: node.dataDir }));
  expect(await publishersAt(restarted, "$dead/mail")).toEqual([stays, null]);
});
