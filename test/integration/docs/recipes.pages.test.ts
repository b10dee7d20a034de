/** Runs the recipes in docs/ as documented, with the real nginx, Caddy and mosquitto if they are installed. */
import { networkInterfaces } from "node:os";
import { Jangada } from "@jangada/client";
import mqtt from "mqtt";
import { afterEach, describe, expect, it, type TestContext } from "vitest";
import { findProgram } from "../../../load/lib/paths.ts";
import { accepts, waitUntil } from "../../../load/lib/support.ts";
import { readText } from "../../tidy/source.ts";
import { commandsOf } from "./doc-commands.ts";
import { Terminal } from "./terminal.ts";

const TIMEOUT_MS = 120_000;
const PATIENCE_MS = 30_000;

/** Skips the test if its program is missing or cannot run. nginx needs root to buffer bodies in a system directory. */
function needs(program: string, context: TestContext): void {
  if (findProgram(program) === null) context.skip(`${program} is not installed here`);
  if (program === "nginx" && process.getuid?.() !== 0) context.skip("nginx needs the rights of root");
}

/** Returns this machine's non-loopback IPv4 addresses. */
function outerAddresses(): readonly string[] {
  const all = Object.values(networkInterfaces()).flatMap((found) => found ?? []);
  return all.flatMap(({ internal, family, address }) => (internal || family !== "IPv4" ? [] : [address]));
}

/** Returns the documented commands for one reverse proxy, nginx or Caddy. */
const inFront = (program: string): readonly string[] =>
  commandsOf(readText("docs/operations/deploying.md"), "Behind nginx or Caddy").filter((text) =>
    text.startsWith(program),
  );

let terminal: Terminal | undefined;
afterEach(() => terminal?.close());

describe.each(["nginx", "caddy"])("behind %s", (program) => {
  it(
    "an open cluster refuses; with a user, one address serves publishes, streams and MQTT over WebSocket, and HTTP continues when a node dies",
    async (context) => {
      needs(program, context);
      terminal = await Terminal.open();
      const nodes = commandsOf(readText("docs/operations/cluster.md"), "Three nodes on one machine").filter(
        (text) => /^export|openssl|jangada serve/.test(text),
      );
      expect(nodes).toHaveLength(6);
      await terminal.type([...nodes, ...inFront(program).slice(0, 1)]);
      const address = `127.0.0.1:${terminal.ports.front}`;
      for (const outside of outerAddresses())
        expect(await accepts(terminal.ports.front, outside)).toBe(false);
      const refused = await fetch(`http://${address}/backup`, { method: "POST" });
      expect([refused.status, await refused.text()]).toEqual([
        403,
        expect.stringContaining("jangada user add"),
      ]);
      await expect(
        mqtt.connectAsync(`ws://${address}/mqtt`, { reconnectPeriod: 0 }, false),
      ).rejects.toThrow();
      const [username, password] = ["admin", "a long password"];
      await using direct = new Jangada(`http://127.0.0.1:${terminal.ports.http}`);
      await direct.users.set(username, { password, groups: ["@admins"] });
      const jangada = new Jangada(`http://${address}`, { user: username, password });
      const device = await mqtt.connectAsync(`ws://${address}/mqtt`, { username, password });
      const told: string[] = [];
      device.on("message", (_, payload) => told.push(payload.toString()));
      await device.subscribeAsync("room/2", { qos: 1 });

      await jangada.publish("room/2", "before");
      const seen: string[] = [];
      for await (const message of jangada.subscribe("room/2", { from: "earliest" })) {
        seen.push(message.text());
        if (seen.length === 1) {
          expect(await waitUntil(() => told.includes("before"), PATIENCE_MS)).toBe(true);
          await terminal.kill(nodes[3] ?? "");
          await jangada.publish("room/2", "after");
        }
        if (seen.length === 2) break;
      }
      expect(seen).toEqual(["before", "after"]);
      await device.endAsync(true);
    },
    TIMEOUT_MS,
  );
});

it("the documented stop command stops nginx", { timeout: TIMEOUT_MS }, async (context) => {
  needs("nginx", context);
  terminal = await Terminal.open();
  const [start = "", stop = "", ...others] = inFront("nginx");
  expect(others).toEqual([]);
  await terminal.type(["npx jangada serve", start]);
  const { front } = terminal.ports;
  expect(await accepts(front)).toBe(true);
  await terminal.type([stop]);
  expect(await waitUntil(async () => !(await accepts(front)), PATIENCE_MS)).toBe(true);
});

describe("a mosquitto at a remote site", () => {
  it(
    "forwards its devices' messages, and receives commands for them",
    async (context) => {
      needs("mosquitto", context);
      terminal = await Terminal.open();
      const [bridge, listen, say, ...more] = commandsOf(
        readText("docs/operations/deploying.md"),
        "A mosquitto at a remote site",
      );
      expect(more).toEqual([]);
      await terminal.type(["npx jangada serve", bridge ?? ""]);
      // The listening command returns once it has printed a message, which must have crossed the bridge. Publish until that happens.
      let isHeard = false;
      const heard = terminal.type([listen ?? ""]).then(() => {
        isHeard = true;
      });
      while (!isHeard) await terminal.type([say ?? ""]);
      await heard;

      const device = await mqtt.connectAsync(`mqtt://127.0.0.1:${terminal.ports.edge}`);
      const told: string[] = [];
      device.on("message", (topic, payload) => told.push(`${topic} ${payload}`));
      await device.subscribeAsync("commands/#", { qos: 1 });
      await new Jangada(`http://127.0.0.1:${terminal.ports.http}`).publish("site-7/commands/restart", "now");
      expect(await waitUntil(() => told.length > 0, PATIENCE_MS)).toBe(true);
      expect(told).toEqual(["commands/restart now"]);
      await device.endAsync(true);
    },
    TIMEOUT_MS,
  );
});
