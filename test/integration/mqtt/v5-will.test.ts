/** Tests MQTT 5.0 wills (3.1.2.5, 3.1.3.2): properties, the will delay and the reason codes of DISCONNECT. */
import { afterEach, beforeEach, describe, it } from "vitest";
import { until } from "../../support/until.ts";
import { RawClient } from "./support/raw-client.ts";
import { startMqtt, type TestServer } from "./support/server.ts";
import { connack, connected, connectPacket, publishPacket, subscribe } from "./support/v5.ts";

let server: TestServer;
let watcher: RawClient;
beforeEach(async () => {
  server = await startMqtt();
  watcher = await connected(server.port, "watcher");
  await subscribe(watcher, "#", 0);
});
afterEach(() => server.close());

const WILL = "00 00 07 'wills/m' 00 04 'gone'";
const DELAYED = "05 18 00 00 00 05 00 07 'wills/m' 00 04 'gone'";
const GONE = publishPacket("wills/m", "gone");

/** Drops the connection, and waits until the session is recorded as offline. */
async function lose(client: RawClient): Promise<void> {
  client.drop();
  await until(() => server.broker.state.sessions.byClientId("mortal")?.owner === null);
}

/** Advances the time, and applies a command so that the state machine sees the new time. */
async function later(ms: number): Promise<void> {
  await server.broker.advance(ms);
}

it("a will is published with its properties (3.1.3.2)", async () => {
  const properties = "18 01 01 02 00 00 00 09 03 00 01 'c' 08 00 01 'r' 09 00 01 ff 26 00 00 00 00";
  const mortal = await connected(server.port, "mortal", {
    flags: 0x06,
    rest: `${properties} 00 07 'wills/m' 00 04 'gone'`,
  });
  mortal.drop();
  await watcher.expect(
    publishPacket("wills/m", "gone", {
      properties: "02 00 00 00 09 03 00 01 'c' 01 01 08 00 01 'r' 09 00 01 ff 26 00 00 00 00",
    }),
  );
});

describe("DISCONNECT", () => {
  it.each([
    ["with 0x00 discards the will (MQTT-3.14.4-3)", "e0 00", false],
    ["with an explicit 0x00 and empty properties discards the will", "e0 02 00 00", false],
    ["with 0x04 publishes the will (3.14.2.1)", "e0 01 04", true],
    ["with an error code publishes the will (MQTT-3.1.2-8)", "e0 01 81", true],
  ])("%s", async (_what, script, comes) => {
    const mortal = await connected(server.port, "mortal", { flags: 0x06, rest: WILL });
    mortal.send(script);
    await mortal.expectClosed();
    if (comes) await watcher.expect(GONE);
    await watcher.expectNothing();
  });
});

describe("a will with a delay (3.1.3.2.2)", () => {
  const options = { flags: 0x04, properties: "11 00 00 00 0a", rest: DELAYED };
  let mortal: RawClient;
  beforeEach(async () => {
    mortal = await connected(server.port, "mortal", options);
    await lose(mortal);
    await watcher.expectNothing();
  });

  it("is published once, after the delay", async () => {
    await later(4_900);
    await watcher.expectNothing();
    await later(200);
    await watcher.expect(GONE);
    await later(60_000);
    await watcher.expectNothing();
  });

  it("is published early if the session ends", async () => {
    await later(4_000);
    // A clean start ends the session.
    await connected(server.port, "mortal");
    await watcher.expect(GONE);
  });

  it("is cancelled if the client reconnects in time (MQTT-3.1.3-9)", async () => {
    await later(4_000);
    const again = await RawClient.open(server.port);
    again.send(connectPacket("mortal", { flags: 0, properties: "11 00 00 00 0a" }));
    await again.expect(connack(1));
    await later(60_000);
    await watcher.expectNothing();
  });
});

it("a delayed will is published at once if the session ends with the connection (3.1.3.2.2)", async () => {
  const mortal = await connected(server.port, "mortal", { flags: 0x06, rest: DELAYED });
  mortal.drop();
  await watcher.expect(GONE);
});

it("the will of a connection that is taken over is published (3.1.4)", async () => {
  await connected(server.port, "mortal", { flags: 0x06, rest: WILL });
  await connected(server.port, "mortal");
  await watcher.expect(GONE);
});

it("a retained will reaches later subscribers (MQTT-3.1.2-15)", async () => {
  const mortal = await connected(server.port, "mortal", { flags: 0x26, rest: WILL });
  mortal.drop();
  await watcher.expect(GONE);
  const late = await connected(server.port, "late");
  await subscribe(late, "wills/+", 0);
  await late.expect(publishPacket("wills/m", "gone", { retain: true }));
});
