import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { setImmediate } from "node:timers/promises";
import { expect, it, onTestFinished } from "vitest";
import { silentLogger as logger } from "../../../src/base/runtime/logger.ts";
import { SystemdNotifier, startUnderSystemd } from "../../../src/cli/serve/systemd.ts";
import { defaultConfig } from "../../../src/config/config.ts";
import { Lifecycle } from "../../../src/node/lifecycle.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { ManualClock } from "../../support/manual-clock.ts";

function starting(awaited: string, lacksPeers: boolean) {
  const clock = new ManualClock();
  const lifecycle = new Lifecycle(clock);
  lifecycle.awaited = () => awaited;
  lifecycle.lacksPeers = () => lacksPeers;
  const sent: string[] = [];
  const send = async (args: readonly string[]) => sent.push(args.join(" "));
  const notifier = new SystemdNotifier({ clock, logger, electionTimeoutMs: 1_000, send });
  notifier.watch(lifecycle);
  const sentWithin = async (seconds: number): Promise<string[]> => {
    clock.advance(seconds * 1_000);
    await setImmediate();
    return sent.splice(0);
  };
  return { lifecycle, notifier, sentWithin };
}

it("a node that is loading or catching up reports readiness to systemd only when it serves", async () => {
  const { notifier, sentWithin } = starting("the leader\nREADY=1", false);
  expect(await sentWithin(600)).toEqual(["--status=waiting for the leader READY=1"]);
  notifier.ready();
  expect(await sentWithin(10)).toEqual(["--ready --status=running"]);
});

it("a node whose peers stay absent reports readiness to systemd after five seconds", async () => {
  const { sentWithin } = starting("node 2", true);
  expect(await sentWithin(4)).toEqual(["--status=waiting for node 2"]);
  expect(await sentWithin(1)).toEqual(["--ready --status=waiting for node 2"]);
});

it("a node that fails while waiting for peers never reports readiness", async () => {
  const { lifecycle, sentWithin } = starting("node 2", true);
  await sentWithin(4);
  lifecycle.fail(new Error("removed from the cluster"));
  expect(await sentWithin(10)).toEqual([]);
});

it("a node that its peers reject fails to start", async () => {
  const { lifecycle, sentWithin } = starting("node 2", true);
  lifecycle.rejection = new Error("wrong secret");
  expect(await sentWithin(10)).toEqual(["--status=waiting for node 2"]);
  expect(await lifecycle.failed).toBe(lifecycle.rejection);
});

it("a node whose MQTT port is taken fails without waiting for its cluster", async () => {
  const other = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
  onTestFinished(async () => void (await once(other.close(), "close")));
  await once(other, "listening");
  const { port } = other.address() as AddressInfo;
  const edge = { mqttPort: port, httpPort: 0, edgeOf: [`http://127.0.0.1:${port}`] };
  const config = { ...defaultConfig(), ...edge, dataDir: testDirectory("data") };
  await expect(startUnderSystemd(config, { logger })).rejects.toMatchObject({ code: "port_taken" });
});
