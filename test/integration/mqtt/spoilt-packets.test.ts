/** Sends packets with a few corrupted bytes to a running server. It must serve or close the client without an internal error. */
import * as fc from "fast-check";
import { afterEach, beforeEach, expect, it } from "vitest";
import { GOOD_PACKETS } from "../../unit/mqtt/packets/good-packets.ts";
import {
  connectPacket as connect4,
  publishPacket,
  RawClient,
  subscribePacket,
} from "./support/raw-client.ts";
import { startMqtt, type TestServer } from "./support/server.ts";
import { connectPacket } from "./support/v5.ts";

let server: TestServer;
beforeEach(async () => {
  server = await startMqtt();
});
afterEach(() => server.close());

const RUNS = 400;

const level = fc.constantFrom(4 as const, 5 as const);
const packets = level.chain((one) =>
  fc.record({
    level: fc.constant(one),
    packets: fc.array(fc.constantFrom(...GOOD_PACKETS[one]), { minLength: 1, maxLength: 3 }),
  }),
);
const changes = fc.array(fc.record({ at: fc.nat(300), byte: fc.integer({ min: 0, max: 255 }) }), {
  maxLength: 3,
});

/** Sends the corrupted packets, after a valid CONNECT if `isConnected` is set. */
async function play(
  given: { level: 4 | 5; packets: readonly Buffer[] },
  edits: readonly { at: number; byte: number }[],
  isConnected: boolean,
): Promise<void> {
  const spoilt = Buffer.concat(given.packets);
  for (const { at, byte } of edits) spoilt[at % spoilt.length] = byte;
  const client = await RawClient.open(server.port);
  if (isConnected) {
    client.send(given.level === 4 ? connect4("spoilt") : connectPacket("spoilt"));
    await client.takePacket();
  }
  client.send(spoilt);
  await client.leave();
}

it("corrupted packets cause no internal error and do not affect other clients", async () => {
  const bystander = await RawClient.connected(server.port, "bystander");
  bystander.send(subscribePacket(1, 0, "bystander"));
  await bystander.expect("90 03 00 01 00");
  await fc.assert(fc.property(packets, changes, fc.boolean(), play), { numRuns: RUNS });
  expect(server.metrics.of("refused internal")).toBe(0);
  bystander.send(publishPacket("bystander", "still here"));
  await bystander.expect(publishPacket("bystander", "still here"));
});
