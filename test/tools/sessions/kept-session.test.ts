/** Tests that the MQTT client of the fault-injection campaigns can disconnect while it is still waiting for CONNACK. */
import { createServer, type Server, type Socket } from "node:net";
import { afterEach, expect, test } from "vitest";
import { KeptSession } from "../../../load/campaigns/harness/kept-session.ts";
import { ClusterNode } from "../../../load/lib/cluster-node.ts";
import { until } from "../../support/until.ts";

const HOST = "127.0.0.1";
const CONNACK = Buffer.from([0x20, 0x02, 0x00, 0x00]);

let server: Server;
afterEach(() => new Promise((resolve) => server.close(resolve)));

function nodeAt(port: number): ClusterNode {
  const address = { host: HOST, port };
  const files = { dataDir: "none", logFile: "none", launcher: [], flags: [] };
  return new ClusterNode(
    1,
    { http: address, mqtt: address, peer: address, advertised: address, ...files },
    [],
  );
}

test("a client that is asked to leave while it waits for CONNACK completes the disconnect", async () => {
  const asking: Socket[] = [];
  server = createServer((socket) => {
    socket.once("data", () => {
      asking.push(socket);
      if (asking.length === 1) socket.write(CONNACK);
    });
    socket.on("error", () => undefined);
  });
  const port = await new Promise<number>((resolve) => {
    server.listen(0, HOST, () => {
      const address = server.address();
      resolve(address !== null && typeof address === "object" ? address.port : 0);
    });
  });
  const session = new KeptSession({ name: "guest", level: 4, events: {}, report: () => undefined });
  await session.settle(nodeAt(port), true);
  session.hop(false);
  await until(() => asking.length === 2);
  const left = session.leave().then(() => "left");
  asking[1]?.write(CONNACK);
  expect(await left).toBe("left");
});
