/** Tests encryption between peers by placing a relay between them. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { expect, it, onTestFinished } from "vitest";
import { acceptTls, dialTls } from "../../../../cluster/transport/peer-tls.ts";
import { addressOf, makePeer } from "../../../support/tcp-nodes.ts";
import { until } from "../../../support/until.ts";

const PAYLOAD = "a known payload";
type Relay = (near: Socket, far: Socket, join: (a: Socket, b: Socket) => void) => void;
const wire: Relay = (near, far, join) => join(near, far);

/** Makes node 1 send the payload to node 2 repeatedly through the relay. */
async function through(relay: Relay, one = makePeer("1"), two = makePeer("2")) {
  await Promise.all([one.transport.start(), two.transport.start()]);
  let seen = "";
  const carry = (from: Socket, to: Socket) => {
    from.on("data", (chunk) => {
      seen += chunk.toString("latin1");
    });
    from
      .on("error", () => undefined)
      .on("close", () => to.destroy())
      .pipe(to);
  };
  const server = createServer((near) => {
    const far = connect(Number(addressOf(two).split(":")[1]), "127.0.0.1").on("error", () => undefined);
    relay(
      near.on("error", () => undefined),
      far,
      (a, b) => {
        carry(a, b);
        carry(b, a);
      },
    );
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  one.transport.setPeers(new Map([["2", [`127.0.0.1:${(server.address() as AddressInfo).port}`]]]));
  const sending = setInterval(
    () => one.transport.send("2", { kind: "proposal", group: 0, payload: Buffer.from(PAYLOAD) }),
    5,
  );
  onTestFinished(async () => {
    clearInterval(sending);
    server.close();
    await Promise.all([one.transport.stop(), two.transport.stop()]);
  });
  return { one, two, seen: () => seen };
}

it("with TLS between peers, a relay can read neither the payloads nor the handshake", async () => {
  const { two, seen } = await through(wire);
  await until(() => two.received.length > 0);
  expect(seen()).not.toMatch(new RegExp(`${PAYLOAD}|clusterId`));
});

it.each([
  ["TLS", dialTls],
  ["plain", (far: Socket) => far],
])("a relay that terminates TLS and forwards in %s is refused", async (_, onward) => {
  const { one, two, seen } = await through((near, far, join) =>
    acceptTls(near, (inside) => join(inside, onward(far))),
  );
  await until(() => one.refused.length > 0);
  expect(one.refused[0]?.code).toBe("peer_unauthorized");
  expect(two.met).toEqual([]);
  expect(seen()).not.toContain(PAYLOAD);
});

it("a relay that drops TLS connections cannot force a plain-text link", async () => {
  const { one, two, seen } = await through((near, far, join) =>
    acceptTls(near, (chosen) => (chosen === near ? join(near, far) : chosen.destroy())),
  );
  await until(() => one.warnings.some((it) => it.includes("cannot be reached")));
  expect(seen()).toContain("clusterId");
  expect(seen()).not.toContain(PAYLOAD);
  expect(two.met).toEqual([]);
});
