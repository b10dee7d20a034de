/** Tests session takeover and other disconnects by the server (MQTT 5.0, 3.1.4 and 4.13), and the reason code of each. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { until } from "../../support/until.ts";
import { RawClient } from "./support/raw-client.ts";
import { startMqtt, type TestServer } from "./support/server.ts";
import { connack, connected, connectPacket, KEPT, subscribePacket } from "./support/v5.ts";

let server: TestServer;
beforeEach(async () => {
  server = await startMqtt();
});
afterEach(() => server.close());

const OPEN_ELSEWHERE = {
  kind: "open-session",
  clientId: "me",
  cleanStart: false,
  expirySeconds: 60,
  will: null,
} as const;

/** Reconnects and resumes the session. */
async function resumed(): Promise<RawClient> {
  const client = await RawClient.open(server.port);
  client.send(connectPacket("me", KEPT));
  await client.expect(connack(1));
  return client;
}

describe("session takeover (MQTT-3.1.4-3)", () => {
  it("a connection to another node disconnects the old one, in MQTT 5.0 and 3.1.1", async () => {
    const first = await connected(server.port, "me");
    const other = await RawClient.connected(server.port, "other");
    server.broker.performElsewhere("2", OPEN_ELSEWHERE);
    server.broker.performElsewhere("2", { ...OPEN_ELSEWHERE, clientId: "other" });
    await first.expect("e0 01 8e");
    await first.expectClosed();
    await other.expectClosed();
    await until(() => server.mqttServer.clients().length === 0);
    // The other node now owns the session, so this node must not close it.
    await until(() => server.broker.commands.filter(({ kind }) => kind === "close-session").length === 2);
    for (const id of ["me", "other"])
      expect(server.broker.state.sessions.byClientId(id)?.owner?.node).toBe("2");
  });

  it("a session can be taken back from another node", async () => {
    server.broker.performElsewhere("2", OPEN_ELSEWHERE);
    const client = await resumed();
    await client.expectNothing();
    expect(server.broker.state.sessions.byClientId("me")?.owner).toEqual({ node: "1", incarnation: 1 });
  });

  it("a pending SUBSCRIBE of the old connection has no effect", async () => {
    const first = await connected(server.port, "me", KEPT);
    const commit = server.broker.holdCommits();
    first.send(subscribePacket(1, [["a", 0]]));
    await until(() => server.broker.commands.some(({ kind }) => kind === "subscribe"));
    server.broker.performElsewhere("2", OPEN_ELSEWHERE);
    commit();
    await first.expect("e0 01 8e");
    await first.expectClosed();
    expect(server.broker.state.sessions.byClientId("me")?.subscriptions).toEqual([]);
  });
});

describe("a client is disconnected", () => {
  it.each([true, false])("by an operator on any node (deleting the session: %s)", async (forget) => {
    const client = await connected(server.port, "me", KEPT);
    await server.broker.perform({ kind: "displace-session", clientId: "me", forget });
    await client.expect("e0 01 98");
    await client.expectClosed();
    expect(server.broker.state.sessions.byClientId("me") === undefined).toBe(forget);
    expect(server.metrics.of("refused kicked")).toBe(1);
  });

  it("when the cluster declares its node down, and can then resume its session", async () => {
    const client = await connected(server.port, "me", KEPT);
    server.broker.performElsewhere("2", { kind: "node-down", node: "1", incarnation: 1 });
    await client.expect("e0 01 89");
    await client.expectClosed();
    expect(server.metrics.of("refused node_down")).toBe(1);
    await resumed();
  });

  it("by an operator on its own node, and its session stays", async () => {
    const client = await connected(server.port, "me", KEPT);
    expect(server.mqttServer.kick("me")).toBe(true);
    await client.expect("e0 01 98");
    await client.expectClosed();
    await until(() => server.broker.state.sessions.byClientId("me")?.owner === null);
  });

  it("when a snapshot shows that its session has moved, while other clients stay", async () => {
    const gone = await connected(server.port, "me");
    const stays = await connected(server.port, "stays");
    server.broker.replaceState(() => server.broker.performElsewhere("2", OPEN_ELSEWHERE));
    await gone.expect("e0 01 8e");
    await gone.expectClosed();
    await stays.expectNothing();
  });
});

describe("a stopping MQTT server", () => {
  it.each([
    ["0x8b if there is no other node", null, "e0 01 8b"],
    ["0x9c and the address of another node (4.11)", "b:1883", "e0 0b 9c 09 1c 00 06 'b:1883'"],
  ])("sends DISCONNECT with %s", async (_what, elsewhere, disconnect) => {
    const leaving = await startMqtt();
    leaving.broker.elsewhere = elsewhere;
    const client = await connected(leaving.port, "me", KEPT);
    await leaving.close();
    await client.expect(disconnect);
    await client.expectClosed();
    // The session was recorded as offline before the MQTT server finished stopping.
    expect(leaving.broker.state.sessions.byClientId("me")?.owner).toBeNull();
  });

  it("sends CONNACK, then DISCONNECT, to a client whose session was still being opened", async () => {
    const leaving = await startMqtt();
    const commit = leaving.broker.holdCommits();
    const client = await RawClient.open(leaving.port);
    client.send(connectPacket("late"));
    await until(() => leaving.broker.commands.length === 1);
    const stopped = leaving.close();
    commit();
    await client.expect(connack(0));
    await client.expect("e0 01 8b");
    await stopped;
    expect(leaving.broker.state.sessions.byClientId("late")).toBeUndefined();
  });
});
