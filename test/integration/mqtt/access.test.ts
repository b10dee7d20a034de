/** Tests permissions that change during a connection, and per-user limits. test/integration/access has the permission matrix. */
import { afterEach, beforeEach, expect, it } from "vitest";
import type { AccessChange } from "../../../src/base/access/model.ts";
import { systemClock } from "../../../src/base/runtime/clock.ts";
import { until } from "../../support/until.ts";
import { change, grant, limit, revoke, user } from "../../unit/access/changes.ts";
import { publishOf } from "../../unit/commands/arbitrary-command.ts";
import { RawClient } from "./support/raw-client.ts";
import { startMqtt, type TestServer } from "./support/server.ts";
import {
  connack,
  connected,
  connectPacket,
  KEPT,
  publishPacket,
  subscribe,
  subscribePacket,
} from "./support/v5.ts";

let server: TestServer;
/** The delays that the MQTT server has asked its clock for, in milliseconds. The clock itself does not advance. */
let waits: number[];
beforeEach(async () => {
  waits = [];
  const after: typeof systemClock.after = (ms, end) => {
    waits.push(ms);
    return systemClock.after(ms, end);
  };
  server = await startMqtt({ clock: { ...systemClock, monotonicMs: () => 0, after } });
});
afterEach(() => server.close());

const set = (...changes: AccessChange[]) => server.broker.perform(change(...changes));
const CLEAN = { flags: 0xc2, rest: "00 01 'a' 00 02 'pw'" };
const RESUMED = { ...CLEAN, ...KEPT, flags: 0xc0 };

async function send(qos: 0 | 1 | 2, ...topics: string[]): Promise<void> {
  for (const topic of topics) await server.broker.perform(publishOf(topic, "m", {}, { qos }));
}

async function answered(id: string, options: typeof CLEAN, answer: string | Buffer): Promise<RawClient> {
  const client = await RawClient.open(server.port);
  client.send(connectPacket(id, options));
  await client.expect(answer);
  return client;
}

async function expectDisconnect(client: RawClient, reason: number): Promise<void> {
  const [first, , code] = await client.takePacket();
  expect([first, code]).toEqual([0xe0, reason]);
}

it.each([
  ["clean", CLEAN],
  ["persistent", RESUMED],
])(
  "a %s session subscribed to # follows grant changes, and is disconnected only if a grant that it uses is revoked",
  async (_, options) => {
    await set(user("a"), grant("a", "read", "x"), grant("a", "read", "$SYS/#"));
    const client = await connected(server.port, "c", options);
    await subscribe(client, "#", 0);
    await send(0, "y", "x");
    await client.expect(publishPacket("x", "m"));
    await Promise.all([set(grant("a", "read", "y"), revoke("a", "read", "$SYS/#")), send(0, "y")]);
    await client.expect(publishPacket("y", "m"));
    await Promise.all([set(revoke("a", "read", "x")), send(0, "x")]);
    await expectDisconnect(client, 0x87);
  },
);

it("a resumed session gets only PUBREL for an unfinished QoS 2 message of a revoked topic, and gets the others again", async () => {
  await set(user("a"), grant("a", "read", "x"), grant("a", "read", "y"));
  const first = await connected(server.port, "c", RESUMED);
  await subscribe(first, "#", 2);
  await send(2, "x", "y");
  await first.expect(publishPacket("x", "m", { id: 1, qos: 2 }));
  await set(revoke("a", "read", "x"));
  const second = await answered("c", RESUMED, connack(1));
  await second.expect(publishPacket("y", "m", { id: 2, qos: 2, dup: true }));
  await second.expect("62 02 00 01");
});

it("a session created before the node had users can resume with credentials, and gets only the messages that it may read", async () => {
  const first = await connected(server.port, "c", RESUMED);
  await subscribe(first, "#", 1);
  await set(user("a"));
  await expectDisconnect(first, 0x87);
  await Promise.all(Array.from({ length: 10_000 }, () => send(1, "secret")));
  await send(1, "x");
  await answered("c", RESUMED, "20 03 00 87 00");
  await set(grant("@everyone", "read", "x"));
  await answered("c", { flags: 0x02, rest: "" }, "20 03 00 87 00");
  const second = await answered("c", RESUMED, connack(1));
  await second.expect(publishPacket("x", "m", { id: 10_001 }));
});

it("connections and subscriptions count towards the user's limits until they end", async () => {
  await set(user("a", "@admins"), limit("a", { connections: 2, subscriptions: 2 }));
  await subscribe(await connected(server.port, "one", RESUMED), "x", 0);
  const two = await connected(server.port, "two", CLEAN);
  await answered("three", CLEAN, "20 03 00 97 00");
  two.send(
    subscribePacket(1, [
      ["x", 0],
      ["y", 0],
      ["x", 1],
    ]),
  );
  await two.expect("90 06 00 01 00 00 97 01");
  await connected(server.port, "one", CLEAN);
  await subscribe(two, "y", 0);
  await two.leave();
  await until(() => server.mqttServer.clients().length === 1);
  await subscribe(await connected(server.port, "three", CLEAN), "x", 0);
});

it("publishes above the rate limit wait until DISCONNECT or a higher limit, while pings are still answered", async () => {
  await set(user("a", "@admins"), limit("a", { bytesPerSecond: 1 }));
  const one = await connected(server.port, "one", CLEAN);
  one.send(publishPacket("x", "m".repeat(72), { id: 1 }));
  await one.expect("40 02 00 01");
  const older = await RawClient.open(server.port);
  older.send("10 14 00 04 'MQTT' 04 c2 00 00 00 01 'o' 00 01 'a' 00 02 'pw'");
  await older.expect("20 02 00 00");
  older.send("30 04 00 01 'x' 'm' 30 04 00 01 'x' 'n'");
  await older.expectNothing();
  expect(server.broker.head).toBe(1);
  older.send("e0 00");
  await older.leave();
  await until(() => server.broker.head === 3);
  // Only a publish that waits for another connection is refused.
  const two = await connected(server.port, "two", CLEAN);
  two.send(publishPacket("x", "m", { id: 1 }));
  await two.expect("40 03 00 01 97");
  one.send(publishPacket("x", "m"));
  await one.expectNothing();
  expect(server.broker.head).toBe(3);
  expect(waits).toContain(77_000);
  await set(limit("a", { bytesPerSecond: 1_000 }));
  await until(() => server.broker.head === 4);
});

it("resuming a session is refused if its subscriptions would exceed the user's limit", async () => {
  await set(user("a", "@admins"), limit("a", { subscriptions: 1 }));
  const one = await connected(server.port, "one", RESUMED);
  await subscribe(one, "x", 0);
  await one.leave();
  await subscribe(await connected(server.port, "two", CLEAN), "x", 0);
  await answered("one", RESUMED, "20 03 00 97 00");
});

it("a user's offline persistent sessions can block a new persistent session, but not a clean or resumed one", async () => {
  await set(user("a"), limit("a", { connections: 2 }));
  for (const id of ["one", "two"]) await (await connected(server.port, id, RESUMED)).leave();
  await until(() => server.broker.state.sessions.awayOf("a") === 2);
  await answered("three", RESUMED, "20 03 00 97 00");
  await connected(server.port, "three", CLEAN);
  await answered("one", RESUMED, connack(1));
});
