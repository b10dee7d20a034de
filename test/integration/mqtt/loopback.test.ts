/** Tests that a node on loopback listens on both 127.0.0.1 and ::1, because programs resolve `localhost` to either. */

import { createServer, type Server } from "node:net";
import { networkInterfaces } from "node:os";
import mqtt from "mqtt";
import { beforeEach, describe, expect, it } from "vitest";
import { accepts, freePort } from "../../../load/lib/support.ts";
import { type Logger, silentLogger } from "../../../src/base/runtime/logger.ts";
import { startHttpHost } from "../../support/http-host.ts";
import { needsLinux } from "../../support/linux.ts";
import { startTestNode } from "../../support/test-node.ts";
import { startMqtt } from "./support/server.ts";

const hasIpv6 = Object.values(networkInterfaces()).some((all) =>
  all?.some(({ address }) => address === "::1"),
);

/** Listens on an address, as another program would. */
async function occupy(host: string, port: number): Promise<Server> {
  const server = createServer((socket) => socket.destroy());
  await new Promise<void>((resolve, reject) => {
    server.once("error", reject).listen({ host, port, ipv6Only: true }, resolve);
  });
  return server;
}

/** Functions that start only the MQTT server or only the HTTP server, with a logger that receives its warnings. */
const SERVERS = {
  MQTT: (host: string, port: number, logger: Logger) => startMqtt({ host, port, logger }),
  HTTP: (host: string, port: number, logger: Logger) => startHttpHost({ host, port, logger }),
};

describe("on a machine with IPv6", () => {
  beforeEach(({ skip }) => {
    if (!hasIpv6) skip("there is no ::1 here");
  });

  it.each(["127.0.0.1", "localhost"])(
    "--host %s listens on both 127.0.0.1 and ::1, on the same ports",
    async (host) => {
      const node = await startTestNode({ host });
      const { mqttPort, httpPort } = node;
      for (const address of ["127.0.0.1", "::1"]) {
        const client = await mqtt.connectAsync({ host: address, port: mqttPort });
        await client.publishAsync("greeting", address, { qos: 1 });
        await client.endAsync();
      }
      const history = await fetch(`http://[::1]:${httpPort}/topics/greeting/messages`);
      const { messages } = (await history.json()) as { messages: { payload: string }[] };
      expect(messages.map(({ payload }) => payload)).toEqual(["127.0.0.1", "::1"]);
      await node.close();
      for (const port of [mqttPort, httpPort]) expect(await accepts(port, "::1")).toBe(false);
    },
  );

  it("the node still reports 127.0.0.1 as its address", async () => {
    const node = await startTestNode();
    expect(node.node.mqtt).toBe(`127.0.0.1:${node.mqttPort}`);
    expect(node.node.http).toBe(`127.0.0.1:${node.httpPort}`);
    await node.close();
  });

  it.for([
    ["127.0.0.2", "127.0.0.1"],
    ["::1", "127.0.0.1"],
  ] as const)("--host %s listens only on that address", async ([host, other], context) => {
    if (host === "127.0.0.2") needsLinux(context, "all addresses of 127.0.0.0/8");
    // Choose the ports here, because a port that the system picks on 127.0.0.1 may be in use by another test on ::1.
    const node = await startTestNode({ host, mqttPort: await freePort(), httpPort: await freePort() });
    expect([await accepts(node.mqttPort, host), await accepts(node.httpPort, host)]).toEqual([true, true]);
    expect([await accepts(node.mqttPort, other), await accepts(node.httpPort, other)]).toEqual([
      false,
      false,
    ]);
    await node.close();
  });

  it.each(["MQTT", "HTTP"] as const)(
    "%s: if the port is in use on ::1, the server logs a warning and serves on 127.0.0.1",
    async (name) => {
      const port = await freePort();
      const other = await occupy("::1", port);
      const warnings: object[] = [];
      const server = await SERVERS[name]("127.0.0.1", port, {
        ...silentLogger,
        warn: (facts) => void warnings.push(facts),
      });
      expect(warnings).toEqual([{ address: "::1", port, code: "EADDRINUSE" }]);
      expect(await accepts(port)).toBe(true);
      await server.close();
      other.close();
    },
  );
});
