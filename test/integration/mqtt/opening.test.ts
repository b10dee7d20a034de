/** Tests what happens while a CONNECT waits for its session to be committed, and when that commit fails (MQTT 5.0, 3.1.4). */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { until } from "../../support/until.ts";
import { RawClient } from "./support/raw-client.ts";
import { startMqtt, type TestServer } from "./support/server.ts";
import {
  type ConnectOptions,
  connack,
  connected,
  connectPacket,
  KEPT,
  publishPacket,
  subscribe,
  subscribePacket,
} from "./support/v5.ts";

let server: TestServer;
beforeEach(async () => {
  server = await startMqtt();
});
afterEach(async () => {
  server.broker.refusal = null;
  await server.close();
});

async function asked(id: string, options: ConnectOptions = {}): Promise<RawClient> {
  const client = await RawClient.open(server.port);
  client.send(connectPacket(id, options));
  return client;
}

function opens(): number {
  return server.broker.commands.filter(({ kind }) => kind === "open-session").length;
}

describe("while a CONNECT waits for its commit", () => {
  it("nothing is sent to the client, and its further packets wait (MQTT-3.1.4-4)", async () => {
    const commit = server.broker.holdCommits();
    const client = await asked("eager");
    client.send(Buffer.concat([subscribePacket(1, [["a", 0]]), publishPacket("a", "x", { id: 7 })]));
    client.send("c0 00");
    await until(() => opens() === 1);
    client.send(publishPacket("a", "y", { id: 8 }));
    const other = await RawClient.open(server.port);
    other.send("c0 00");
    await other.expectClosed();
    expect(client.receivedBytes).toBe(0);
    expect(server.broker.commands.map(({ kind }) => kind)).toEqual(["open-session"]);
    commit();
    await client.expect(connack(0));
    await client.expect("90 04 00 01 00 00 d0 00");
    const rest = (await client.take(2 * 4 + 2 * 7)).toString("hex");
    for (const part of ["40020007", "40020008", "3005000161" + "0078", "3005000161" + "0079"]) {
      expect(rest).toContain(part);
    }
  });

  it("a client that disconnects is marked offline afterwards, and its will is published (MQTT-3.1.2-8)", async () => {
    const watcher = await connected(server.port, "watcher");
    await subscribe(watcher, "wills", 0);
    const commit = server.broker.holdCommits();
    const client = await asked("brief", { ...KEPT, flags: 0x04, rest: "00 00 05 'wills' 00 04 'gone'" });
    await until(() => opens() === 2);
    client.drop();
    commit();
    await watcher.expect("30 0c 00 05 'wills' 00 'gone'");
    await until(() => server.broker.state.sessions.byClientId("brief")?.owner === null);
  });

  it.each([
    ["two log entries are both accepted, then the first is taken over", 2],
    ["one log entry give only the second a CONNACK", 1],
  ])("two CONNECTs with one client id in %s (MQTT-3.1.4-3)", async (_what, entries) => {
    const commit = server.broker.holdCommits();
    // Start another commit first, so that both CONNECTs have to wait and are batched into one log entry.
    if (entries === 1) void server.broker.perform({ kind: "tick" });
    const first = await asked("twin");
    await until(() => opens() === 1);
    const second = await asked("twin");
    await until(() => opens() === 2);
    commit();
    await second.expect(connack(0));
    await second.expectNothing();
    if (entries === 2) {
      await first.expect(connack(0));
      await first.expect("e0 01 8e");
    }
    await first.expectClosed();
    expect(server.mqttServer.clients().length).toBe(1);
  });

  it("the connection already counts towards the connection limit", async () => {
    const small = await startMqtt({ connectionsMax: 1 });
    const commit = small.broker.holdCommits();
    const first = await RawClient.open(small.port);
    first.send(connectPacket("a"));
    await until(() => small.broker.commands.length === 1);
    const second = await RawClient.open(small.port);
    second.send(connectPacket("b"));
    await second.expect("20 03 00 89 00");
    commit();
    await first.expect(connack(0));
    first.send("e0 00");
    await first.expectClosed();
    const third = await RawClient.open(small.port);
    third.send(connectPacket("b"));
    await third.expect(connack(0));
    await small.close();
  });
});

describe("when opening the session is rejected", () => {
  it.each([
    ["no_leader", "88"],
    ["overloaded", "89"],
    ["disk_full", "97"],
    ["shutting_down", "88"],
  ] as const)("%s maps to its CONNACK reason code (3.2.2.2)", async (code, reason) => {
    server.broker.refusal = code;
    const client = await asked("a");
    await client.expect(`20 03 00 ${reason} 00`);
    await client.expectClosed();
    expect(server.metrics.of(`refused ${code}`)).toBe(1);
    expect(server.mqttServer.clients()).toEqual([]);
  });

  it("no_leader redirects the client to another node, if one is known (4.11)", async () => {
    server.broker.refusal = "no_leader";
    server.broker.elsewhere = "b.example:1883";
    const client = await asked("a");
    await client.expect("20 14 00 9c 11 1c 00 0e 'b.example:1883'");
    await client.expectClosed();
  });

  it.each([null, "b.example:1883"])(
    "a 3.1.1 client is closed without a CONNACK, which it would treat as final (other node: %s)",
    async (elsewhere) => {
      server.broker.refusal = "no_leader";
      server.broker.elsewhere = elsewhere;
      const client = await RawClient.open(server.port);
      client.send("10 0e 00 04 'MQTT' 04 02 00 3c 00 02 'ab'");
      await client.expectClosed();
    },
  );

  it("because CONNACK would exceed the client's maximum packet size, the new session is closed (MQTT-3.1.2-24)", async () => {
    const client = await asked("a", { properties: "27 00 00 00 0f" });
    await client.expectClosed();
    await until(() => server.broker.state.sessions.byClientId("a") === undefined);
    expect(opens()).toBe(1);
  });
});

describe("when opening the session has an unknown outcome", () => {
  it("the client is refused, and a session that was opened anyway is closed", async () => {
    server.broker.loseNext("open-session");
    const client = await asked("lost", KEPT);
    await client.expect("20 03 00 88 00");
    await client.expectClosed();
    await until(() => server.broker.state.sessions.byClientId("lost")?.owner === null);
  });

  it("the session is not closed if another connection has taken it meanwhile", async () => {
    server.broker.loseNext("open-session");
    const first = await asked("lost", KEPT);
    await first.expect("20 03 00 88 00");
    const second = await asked("lost", KEPT);
    await second.expect(connack(1));
    await server.broker.perform({ kind: "tick" });
    await second.expectNothing();
    expect(server.broker.state.sessions.byClientId("lost")?.owner).not.toBeNull();
  });

  it("closing the session is retried until it succeeds", async () => {
    server.broker.loseNext("open-session");
    const client = await asked("lost", KEPT);
    await client.expect("20 03 00 88 00");
    server.broker.refusal = "no_leader";
    await client.expectClosed();
    server.broker.refusal = null;
    await until(() => server.broker.state.sessions.byClientId("lost")?.owner === null);
  });
});
