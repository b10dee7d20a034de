/** Tests the proxy that simulates network partitions between nodes. It holds data back during a partition, and delivers it afterwards. */
import { connect, createServer, type Socket } from "node:net";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { ProxyNetwork } from "../../../load/lib/proxy-network.ts";
import { delay, waitUntil } from "../../../load/lib/support.ts";
import { type Cut, LoopbackTestbed, type Place } from "../../../load/lib/testbed.ts";
import { PATIENCE_MS, until } from "../../support/until.ts";

const QUIET_MS = 50;

/** Node 1 connects to node 2, which replies to each byte with "!". */
describe("ProxyNetwork", () => {
  const network = new ProxyNetwork(new LoopbackTestbed("/nowhere"), "hello");
  const heard = { byOne: "", byTwo: "" };
  let dialer: Socket;
  let place: Place;
  const listener = createServer((socket) => {
    socket.on("error", () => undefined);
    socket.on("data", (bytes) => {
      heard.byTwo += bytes.toString();
      socket.write("!".repeat(bytes.length));
    });
  });

  beforeEach(async () => {
    heard.byOne = "";
    heard.byTwo = "";
    place ??= await network.place(2);
    if (!listener.listening) {
      await new Promise<void>((resolve) => listener.listen(place.peer.port, place.peer.host, resolve));
    }
    dialer = connect(place.advertised);
    dialer.on("data", (bytes) => {
      heard.byOne += bytes.toString();
    });
    dialer.write('{"id":"1"}');
    await waitUntil(() => heard.byOne.length === 10, PATIENCE_MS, 1);
  });

  afterEach(async () => {
    dialer.destroy();
    await network.heal();
  });

  it("passes bytes in both directions", () => {
    expect(heard).toEqual({ byOne: "!".repeat(10), byTwo: '{"id":"1"}' });
  });

  const cuts: readonly (readonly [number, Cut, "none" | "all"])[] = [
    [1, "both", "none"],
    [1, "speaking", "none"],
    [1, "hearing", "all"],
    [2, "both", "none"],
    [2, "hearing", "none"],
    [2, "speaking", "all"],
    [3, "both", "all"],
  ];
  it.each(cuts)(
    "with node %i cut off (%s), node 2 receives %s of node 1's data, and everything after healing",
    async (id, cut, what) => {
      await network.cut(id, cut);
      dialer.write("more");
      if (what === "all")
        expect(await waitUntil(() => heard.byTwo.endsWith("more"), PATIENCE_MS, 1)).toBe(true);
      if (id === 3) await until(() => heard.byOne.length === 14);
      await delay(QUIET_MS);
      expect(heard.byTwo.endsWith("more")).toBe(what === "all");
      expect(heard.byOne.length === 14).toBe(id === 3);
      await network.heal();
      expect(await waitUntil(() => heard.byOne.length === 14, PATIENCE_MS, 1)).toBe(true);
      expect(heard.byTwo).toBe('{"id":"1"}more');
    },
  );

  it("closes its connections when it is closed", async () => {
    const closed = new Promise((resolve) => dialer.once("close", resolve));
    await network.close();
    await closed;
    listener.close();
  });
});
