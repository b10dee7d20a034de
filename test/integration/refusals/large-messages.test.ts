/** Tests the payload limit with messages of real sizes, and that one which exceeds it holds up no other. */
import { describe, expect, it } from "vitest";
import { memoryBounds } from "../../../src/base/limits/limits.ts";
import type { ServeConfig } from "../../../src/config/config.ts";
import { autoClose } from "../../support/cleanup.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { startTestNode } from "../../support/test-node.ts";
import { startMosquitto } from "../bridge/brokers.ts";
import { connectBridge, sideAt } from "../bridge/support.ts";
import { Api } from "../consumers/api.ts";
import { lettersOf, storedIn } from "../schemas/support.ts";

const MIB = 1024 * 1024;

async function start(settings: Partial<ServeConfig> = {}): Promise<{ api: Api; tcp: string; ws: string }> {
  const { url, mqttPort, httpPort } = await autoClose(startTestNode(settings));
  return { api: new Api(url), tcp: `mqtt://127.0.0.1:${mqttPort}`, ws: `ws://127.0.0.1:${httpPort}/mqtt` };
}

const camera = (url: string) => connectMqttJs(url, { protocolVersion: 4, clientId: "camera" });
const sizesIn = async (api: Api) => (await storedIn(api, "cam")).map(({ length }) => length);
const letterSizesIn = async (api: Api) => (await lettersOf(api, "cam")).map(({ payload }) => payload.length);

it.each([
  [128, 2],
  [192, 3],
  [256, 4],
  [511, 7],
  [512, 8],
  [65_536, 8],
])("with %i MiB of memory, the default payload limit is %i MiB", (memory, payload) => {
  expect(memoryBounds(memory * MIB).payloadBytes).toBe(payload * MIB);
});

it("a camera's picture of 3 MB is stored with default settings", async () => {
  const { api, tcp } = await start();
  await (await camera(tcp)).publishAsync("cam", Buffer.alloc(3_000_000, "x"), { qos: 1 });
  expect(await sizesIn(api)).toEqual([3_000_000]);
});

describe.each(["tcp", "ws"] as const)("over %s", (transport) => {
  it.each([1, 2] as const)(
    "a larger one at QoS %i leaves its first kilobyte as a dead letter",
    async (qos) => {
      const node = await start();
      const client = await camera(node[transport]);
      for (const bytes of [8 * MIB + 1, 4, 12 * MIB, 4])
        await client.publishAsync("cam", Buffer.alloc(bytes, "x"), { qos });
      expect([await sizesIn(node.api), await letterSizesIn(node.api)]).toEqual([
        [4, 4],
        [1_024, 1_024],
      ]);
    },
  );
});

it("a client's report says why its message was refused", async () => {
  const { api, tcp } = await start({ payloadBytesMax: 100 });
  await (await camera(tcp)).publishAsync("cam", Buffer.alloc(101), { qos: 1 });
  const diagnosis = {
    reason: expect.stringContaining("payload is too large"),
    remedy: expect.stringContaining("--max-payload-bytes"),
    isProblem: true,
  };
  expect(await api.do("GET /clients/camera")).toMatchObject({ state: "connected", diagnosis });
});

it.for(["5.0", "3.1.1"])(
  "a bridge over MQTT %s goes on after a message that is too large for any node",
  async (protocol, context) => {
    const { api } = await start();
    const to = `mqtt://${await startMosquitto(context, "allow_anonymous true\nmax_inflight_messages 1")}`;
    await connectBridge(api, "bridge", { to, protocol, in: ["cam"] });
    const far = await sideAt(to, "nothing");
    await far.client.publishAsync("cam", Buffer.alloc(9 * MIB, "x"), { qos: 1 });
    await far.say("cam next");
    await api.shows("bridge", { received: 1, refused: 1 });
    expect(await letterSizesIn(api)).toEqual([1_024]);
  },
);
