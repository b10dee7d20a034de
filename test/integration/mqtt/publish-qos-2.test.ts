/** Tests QoS 2 publishes byte for byte (MQTT 3.1.1 and 5.0, 4.3.3). A message that is resent before PUBREL is stored only once. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { until } from "../../support/until.ts";
import { RawClient } from "./support/raw-client.ts";
import { startMqtt, type TestServer } from "./support/server.ts";
import { type ConnectOptions, connack, connected, connectPacket, KEPT, publishPacket } from "./support/v5.ts";

let server: TestServer;
beforeEach(async () => {
  server = await startMqtt();
});
afterEach(async () => {
  server.broker.refusal = null;
  await server.close();
});

function published(): string[] {
  return server.broker.store.messages.map(({ payload }) => Buffer.from(payload).toString());
}

interface Kind {
  readonly open: () => Promise<RawClient>;
  readonly publish: (id: number, payload: string, first?: number) => Buffer;
  /** The expected PUBCOMP for an identifier that is not in use. */
  readonly unknown: string;
}

function of5(options: ConnectOptions, unknown: string): Kind {
  return {
    open: () => connected(server.port, "publisher", options),
    publish: (id, payload, first = 0x34) => publishPacket("a", payload, { id, qos: 2, dup: first === 0x3c }),
    unknown,
  };
}

function of3(connect: string): Kind {
  return {
    async open() {
      const client = await RawClient.open(server.port);
      client.send(connect);
      await client.expect("20 02 00 00");
      return client;
    },
    publish: (id, payload, first = 0x34) =>
      Buffer.concat([
        Buffer.from([first, 5 + payload.length, 0, 1, 0x61, id >> 8, id & 255]),
        Buffer.from(payload),
      ]),
    unknown: "70 02 00 09",
  };
}

const KINDS: readonly (readonly [string, Kind])[] = [
  ["5.0, a clean session", of5({}, "70 02 00 09")],
  ["5.0, a persistent session", of5(KEPT, "70 02 00 09")],
  ["3.1.1, a clean session", of3("10 0e 00 04 'MQTT' 04 02 00 00 00 02 'ab'")],
  ["3.1.1, a persistent session", of3("10 0e 00 04 'MQTT' 04 00 00 00 00 02 'ab'")],
];

describe.each(KINDS)("%s", (_what, { open, publish, unknown }) => {
  let client: RawClient;
  beforeEach(async () => {
    client = await open();
  });

  it("PUBREC is sent only after the commit, and PUBCOMP after PUBREL (MQTT-4.3.3-8, 4.3.3-11)", async () => {
    const commit = server.broker.holdCommits();
    client.send(publish(1, "x"));
    await until(() => server.broker.publishes.length === 1);
    await client.expectNothing();
    commit();
    await client.expect("50 02 00 01");
    client.send("62 02 00 01");
    await client.expect("70 02 00 01");
    expect(published()).toEqual(["x"]);
  });

  it("an identifier that is repeated before PUBREL is stored once, with or without DUP (MQTT-4.3.3-10)", async () => {
    client.send(Buffer.concat([publish(1, "x"), publish(1, "x", 0x3c)]));
    await client.expect("50 02 00 01 50 02 00 01");
    client.send(publish(1, "x"));
    await client.expect("50 02 00 01");
    expect(published()).toEqual(["x"]);
  });

  it("an identifier that is reused after PUBCOMP is a new message (MQTT-4.3.3-12)", async () => {
    for (const payload of ["x", "y"]) {
      client.send(publish(1, payload));
      await client.expect("50 02 00 01");
      client.send("62 02 00 01");
      await client.expect("70 02 00 01");
    }
    expect(published()).toEqual(["x", "y"]);
  });

  it("PUBRECs follow the order of the PUBLISHes, and PUBCOMPs that of the PUBRELs (MQTT-4.6.0-3, 4.6.0-4)", async () => {
    client.send(Buffer.concat([publish(7, "a"), publish(3, "b"), publish(300, "c")]));
    await client.expect("50 02 00 07 50 02 00 03 50 02 01 2c");
    client.send("62 02 00 03 62 02 01 2c 62 02 00 07");
    await client.expect("70 02 00 03 70 02 01 2c 70 02 00 07");
  });

  it("a PUBREL for an unused identifier gets a PUBCOMP (3.7.2.1)", async () => {
    client.send("62 02 00 09");
    await client.expect(unknown);
  });

  it("a repeated PUBREL gets a PUBCOMP", async () => {
    client.send(publish(9, "x"));
    await client.expect("50 02 00 09");
    client.send("62 02 00 09");
    await client.expect("70 02 00 09");
    client.send("62 02 00 09");
    await client.expect(unknown);
  });
});

/** Reconnects and resumes the session. */
async function resumed(): Promise<RawClient> {
  const client = await RawClient.open(server.port);
  client.send(connectPacket("publisher", KEPT));
  await client.expect(connack(1));
  return client;
}

describe("QoS 2 after a reconnect", () => {
  it("a persistent session does not store a resent message again, and accepts its PUBREL", async () => {
    const first = await connected(server.port, "publisher", KEPT);
    first.send(
      Buffer.concat([publishPacket("a", "x", { id: 1, qos: 2 }), publishPacket("a", "y", { id: 2, qos: 2 })]),
    );
    await first.expect("50 02 00 01 50 02 00 02");
    first.drop();
    const second = await resumed();
    second.send(publishPacket("a", "x", { id: 1, qos: 2, dup: true }));
    await second.expect("50 02 00 01");
    second.send("62 02 00 01 62 02 00 02");
    await second.expect("70 02 00 01 70 02 00 02");
    expect(published()).toEqual(["x", "y"]);
    await until(() => server.broker.state.sessions.byClientId("publisher")?.incoming.size === 0);
  });

  it("a PUBREL that is resent because its PUBCOMP was lost succeeds (3.7.2.1)", async () => {
    const first = await connected(server.port, "publisher", KEPT);
    first.send(publishPacket("a", "x", { id: 1, qos: 2 }));
    await first.expect("50 02 00 01");
    first.send("62 02 00 01");
    await first.expect("70 02 00 01");
    first.drop();
    const second = await resumed();
    second.send("62 02 00 01");
    await second.expect("70 02 00 01");
  });

  it("a new session treats an identifier of the ended session as a new message", async () => {
    const first = await connected(server.port, "publisher");
    first.send(publishPacket("a", "x", { id: 1, qos: 2 }));
    await first.expect("50 02 00 01");
    first.drop();
    const second = await connected(server.port, "publisher", { flags: 0 });
    second.send(publishPacket("a", "y", { id: 1, qos: 2, dup: true }));
    await second.expect("50 02 00 01");
    expect(published()).toEqual(["x", "y"]);
  });
});

describe("when the commit is rejected", () => {
  it.each([
    ["clean", {}],
    ["persistent", KEPT],
  ])(
    "a %s session gets the reason in PUBREC, and may reuse the identifier (4.3.3)",
    async (_what, options) => {
      const client = await connected(server.port, "publisher", options);
      server.broker.refusal = "disk_full";
      client.send(publishPacket("a", "x", { id: 1, qos: 2 }));
      await client.expect("50 03 00 01 97");
      server.broker.refusal = null;
      client.send(publishPacket("a", "y", { id: 1, qos: 2 }));
      await client.expect("50 02 00 01");
      expect(published()).toEqual(["y"]);
    },
  );

  it("a PUBREL closes the connection, and succeeds after a reconnect", async () => {
    const client = await connected(server.port, "publisher", KEPT);
    client.send(publishPacket("a", "x", { id: 1, qos: 2 }));
    await client.expect("50 02 00 01");
    server.broker.refusal = "overloaded";
    client.send("62 02 00 01");
    await client.expect("e0 01 89");
    await client.expectClosed();
    server.broker.refusal = null;
    const next = await resumed();
    next.send("62 02 00 01");
    await next.expect("70 02 00 01");
  });
});

describe("many unacknowledged publishes (MQTT-3.3.4-9)", () => {
  const many = (count: number, from = 1): Buffer =>
    Buffer.concat(Array.from({ length: count }, (_, i) => publishPacket("a", "x", { id: from + i, qos: 2 })));

  it.each([
    ["clean", {}],
    ["persistent", KEPT],
  ])(
    "a %s session may have 65,535 QoS 2 messages waiting for PUBREL, as Receive Maximum says",
    async (_what, options) => {
      const client = await connected(server.port, "publisher", options);
      for (let from = 1; from <= 65_535; from += 13_107) {
        client.send(many(13_107, from));
        await client.take(4 * 13_107);
      }
      expect(published()).toHaveLength(65_535);
      client.send("62 02 ff ff");
      await client.expect("70 02 ff ff");
    },
  );

  it("a burst over the in-flight limit is fully acknowledged, at QoS 1 in 5.0 and at QoS 2 in 3.1.1", async () => {
    const client = await connected(server.port, "publisher");
    const total = 3 * limits.unreleasedMax;
    client.send(
      Buffer.concat(Array.from({ length: total }, (_, i) => publishPacket("a", "x", { id: i + 1 }))),
    );
    await client.take(4 * total);
    const older = await RawClient.connected(server.port, "older");
    const one = (id: number): Buffer => Buffer.from([0x34, 6, 0, 1, 0x61, id >> 8, id & 255, 0x78]);
    older.send(Buffer.concat(Array.from({ length: total }, (_, i) => one(i + 1))));
    await older.take(4 * total);
    await older.expectNothing();
  });
});

describe("QoS 2 in an MQTT 5.0 persistent session while the broker rejects publishes", () => {
  it("a resent message that is already stored still gets a successful PUBREC (MQTT-4.3.3-9)", async () => {
    const first = await connected(server.port, "publisher", KEPT);
    const commit = server.broker.holdCommits();
    first.send(publishPacket("a", "x", { id: 2, qos: 2 }));
    await until(() => server.broker.publishes.length === 1);
    first.drop();
    commit();
    const second = await RawClient.open(server.port);
    second.send(connectPacket("publisher", KEPT));
    await second.expect(connack(1));
    server.broker.refusal = "overloaded";
    second.send(publishPacket("a", "x", { id: 2, qos: 2, dup: true }));
    await second.expect("50 02 00 02");
    server.broker.refusal = null;
    second.send("62 02 00 02");
    await second.expect("70 02 00 02");
    second.send(publishPacket("a", "y", { id: 2, qos: 2 }));
    await second.expect("50 02 00 02");
    expect(published()).toEqual(["x", "y"]);
  });

  it("a new message is refused with the reason in PUBREC (MQTT-4.3.3-9)", async () => {
    const client = await connected(server.port, "publisher", KEPT);
    server.broker.refusal = "disk_full";
    client.send(publishPacket("a", "x", { id: 2, qos: 2 }));
    expect((await client.takePacket()).subarray(2, 5)).toEqual(Buffer.from([0, 2, 0x97]));
    expect(published()).toEqual([]);
  });
});
