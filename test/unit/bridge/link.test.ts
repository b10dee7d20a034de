/** Tests a bridge's SUBACK timeout. A healthy broker can be late with the SUBACK, because it first sends the session's backlog. */
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { generate } from "mqtt-packet";
import { expect, it, vi } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { ADDRESS_CLASSES } from "../../../src/config/networks.ts";
import { createDialer } from "../../../src/protocols/bridge/link.ts";
import { systemDial } from "../../../src/protocols/dial/connect.ts";
import { createGuard } from "../../../src/protocols/dial/guard.ts";
import { SocketBudget } from "../../../src/protocols/socket-budget.ts";
import { bridgeSettings } from "../../support/bridge-settings.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const SETTINGS = bridgeSettings({ in: ["a"], protocol: "3.1.1", keepAliveSeconds: 600 });

it("the SUBACK timeout does not expire while a backlog may be ahead of the SUBACK", async ({
  onTestFinished,
}) => {
  const broker = createServer();
  await once(broker.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void broker.close());
  const clock = new ManualClock();
  const dialer = createDialer({
    guard: createGuard(ADDRESS_CLASSES),
    resolve: async () => ["127.0.0.1"],
    dial: systemDial,
    sockets: new SocketBudget(1),
    clock,
  });
  const listener = { connected: vi.fn(), subscribed: vi.fn(), received: vi.fn(), ended: vi.fn() };
  const link = dialer.open(SETTINGS, `mqtt://127.0.0.1:${(broker.address() as AddressInfo).port}`, listener);
  onTestFinished(() => link.close(false));
  const [socket] = (await once(broker, "connection")) as [Socket];
  onTestFinished(() => void socket.destroy());
  await once(socket, "data");
  socket.write(generate({ cmd: "connack", returnCode: 0, sessionPresent: true }));
  await once(socket, "data");

  for (const messageId of [1, 2]) {
    socket.write(
      generate({ cmd: "publish", topic: "a", payload: "", qos: 1, messageId, dup: false, retain: false }),
    );
    await expect.poll(() => listener.received.mock.calls.length).toBe(messageId);
    clock.advance(3 * limits.bridgeConnectMs);
    expect(listener.ended).not.toHaveBeenCalled();
  }
  link.pause();
  clock.advance(3 * limits.bridgeConnectMs);
  expect(listener.ended).not.toHaveBeenCalled();
  link.resume();
  clock.advance(3 * limits.bridgeConnectMs);
  expect(listener.ended.mock.calls[0]?.[0].reason).toContain("did not acknowledge the subscription");
});
