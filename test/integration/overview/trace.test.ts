/** Traces lost and delivered messages on three members and an edge. The devices use node 2, and others are asked. */
import type { IClientOptions, MqttClient } from "mqtt";
import { expect, it } from "vitest";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { freePort } from "../../../load/lib/support.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { eventually } from "../../support/eventually.ts";
import type { TestNode } from "../../support/test-node.ts";
import { run } from "../cli/in-process.ts";
import { clientAt, edgeOf, started } from "../edges/stage.ts";
import { read, seriesAt } from "../edges/watching.ts";

const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 3_600 } };

const commandsOf = (id: string): string => `devices/${id}/commands`;

async function traceAt(node: TestNode, id: string): Promise<string> {
  const trace = (await read(node, `/trace?topic=${commandsOf(id)}&client=${id}`)) as unknown as Wire.Trace;
  return trace.deliveries.map(({ state, reason }) => `${state} ${reason}`).join();
}

/** A way to lose a command: the device subscribes and leaves, the command is published, and the device returns. */
interface Loss {
  readonly connect: IClientOptions;
  readonly subscribeQos?: 0;
  readonly publish?: Parameters<MqttClient["publishAsync"]>[2];
  /** The trace with `$clients/` on, and without it if that differs. */
  readonly traced: string;
  readonly withoutEvents?: string;
}

const LOSSES: Readonly<Record<string, Loss>> = {
  ttl: {
    connect: PERSISTENT,
    publish: { qos: 1, properties: { messageExpiryInterval: 1 } },
    traced: "dropped expired",
  },
  small: {
    connect: { clean: false, properties: { sessionExpiryInterval: 3_600, maximumPacketSize: 200 } },
    traced: "dropped packet_too_large",
  },
  "short-session": {
    connect: { clean: false, properties: { sessionExpiryInterval: 1 } },
    traced: "not_subscribed session_expired",
  },
  "clean-start": { connect: { ...PERSISTENT, clean: true }, traced: "dropped clean_start" },
  "publish-qos-0": { connect: PERSISTENT, publish: { qos: 0 }, traced: "dropped qos0_publish" },
  "subscribe-qos-0": { connect: PERSISTENT, subscribeQos: 0, traced: "dropped qos0_subscription" },
  "clean-session": {
    connect: { protocolVersion: 4, clean: true },
    traced: "not_subscribed clean_session",
    withoutEvents: "unknown clean_session",
  },
  "no-expiry": {
    connect: { clean: false },
    traced: "not_subscribed no_session_expiry",
    withoutEvents: "unknown no_session_expiry",
  },
};

async function device(
  node: TestNode,
  clientId: string,
  { connect, subscribeQos }: Loss,
): Promise<MqttClient> {
  const client = await clientAt(node, { clientId, ...connect });
  await client.subscribeAsync(commandsOf(clientId), { qos: subscribeQos ?? 1 });
  return client;
}

/** Loses one command in each of the eight ways. The client ids begin with `prefix`. The devices end up connected. */
async function loseCommands(node: TestNode, prefix: string): Promise<MqttClient[]> {
  const backend = await clientAt(node);
  const lose = async ([name, loss]: [string, Loss]): Promise<MqttClient> => {
    const id = prefix + name;
    await (await device(node, id, loss)).endAsync();
    const outlives = name !== "short-session" && (loss.connect.properties?.sessionExpiryInterval ?? 0) > 0;
    await eventually(async () => {
      const response = await fetch(`${node.url}/sessions/${id}`);
      expect(await response.json()).toMatchObject(outlives ? { connected: false } : { status: 404 });
    }, 100);
    await backend.publishAsync(commandsOf(id), "x".repeat(300), loss.publish ?? { qos: 1 });
    await eventually(async () => {
      const { message } = await read(node, `/trace?topic=${commandsOf(id)}&client=${id}`);
      expect(message).toMatchObject({ expired: name === "ttl" });
    }, 100);
    return device(node, id, loss);
  };
  return Promise.all(Object.entries(LOSSES).map(lose));
}

async function expectTraces(node: TestNode, prefix: string, expected: (loss: Loss) => string): Promise<void> {
  const entries = Object.entries(LOSSES);
  await eventually(async () => {
    const traced = await Promise.all(
      entries.map(async ([name]) => [name, await traceAt(node, prefix + name)]),
    );
    expect(traced).toEqual(entries.map(([name, loss]) => [name, expected(loss)]));
  }, 100);
}

it("each of eight lost commands is explained at other nodes, and with $clients/ also after a restart of all nodes", async () => {
  const initialCluster = await Promise.all(
    ["1", "2", "3"].map(async (id) => ({ id, peer: `127.0.0.1:${await freePort()}` })),
  );
  const startAll = (before: readonly TestNode[] = []) =>
    Promise.all(
      initialCluster.map(({ id }, at) =>
        started({ nodeId: id, initialCluster, ...(before[at] && { dataDir: before[at].dataDir }) }),
      ),
    );
  const members = await startAll();
  const [first, second, third] = members as [TestNode, TestNode, TestNode] & typeof members;
  await eventually(
    async () => expect((await read(first, "/overview"))["behaviour"]).toBe(NEWEST_CLUSTER_VERSION),
    100,
  );
  const edge = await edgeOf([third]);

  await loseCommands(second, "a-");
  for (const node of [first, edge])
    await expectTraces(node, "a-", (loss) => loss.withoutEvents ?? loss.traced);
  expect(await seriesAt(second)).toMatchObject({
    'jangada_messages_dropped_total{edge="mqtt",reason="expired"}': 1,
  });
  const { stdout } = await run(["trace", commandsOf("a-ttl"), "--url", first.url]);
  expect(stdout.toString()).toMatch(
    /^\S+ {2}devices\/a-ttl\/commands\n {2}published .*QoS 1, 300 bytes, expired \S+\n {2}client a-ttl: dropped \(expired\) at \S+\n {4}The message's expiry .*\n {4}Publish with .*\n$/,
  );

  expect((await run(["presence", "clients", "on", "--url", first.url])).code).toBe(0);
  await loseCommands(edge, "b-");
  await expectTraces(first, "b-", ({ traced }) => traced);

  await edge.stop();
  await Promise.all(members.map((member) => member.stop()));
  const [, , restarted] = (await startAll(members)) as [TestNode, TestNode, TestNode] & typeof members;
  await expectTraces(restarted, "b-", ({ traced }) => traced);
}, 120_000);
