/** Tests who may use a new node that listens on the network but has no users, and the admin secret that the node saves for local use. */
import { existsSync, mkdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import mqtt from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { defaultConfig, type ServeConfig } from "../../../src/config/config.ts";
import { startNode } from "../../../src/node/node.ts";
import { readLocalSecret } from "../../../src/services/security/local-secret.ts";
import { testDirectory } from "../../support/cleanup.ts";

function newDirectory(): string {
  const directory = testDirectory("first-start");
  return directory;
}

async function start(settings: Partial<ServeConfig>) {
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (_: object, text: string) => warnings.push(text) };
  const node = await startNode({ ...defaultConfig(), mqttPort: 0, httpPort: 0, ...settings }, { logger });
  onTestFinished(() => node.stop());
  return { node, warnings: warnings.join("\n") };
}

async function connect(address: string, options = {}): Promise<void> {
  await (await mqtt.connectAsync(`mqtt://${address}`, options, false)).endAsync();
}

it("on a network address, a new node admits only the local admin secret, or everyone with --allow-anonymous", async () => {
  const dataDir = join(newDirectory(), "data");
  const closed = await start({ dataDir, host: "0.0.0.0" });
  expect(closed.warnings).toMatch(/jangada user add admin.*--allow-anonymous/);
  const local = readLocalSecret(dataDir)!;
  expect(local.http).toBe(closed.node.http.replace("0.0.0.0", "127.0.0.1"));
  expect([".", "groups", "admin.json"].map((name) => statSync(join(dataDir, name)).mode & 0o077)).toEqual([
    0, 0, 0,
  ]);
  await expect(connect(local.mqtt)).rejects.toThrow("Connection refused");
  await connect(local.mqtt, { username: "any", password: local.secret });
  const status = async (headers = {}) => (await fetch(`http://${local.http}/topics`, { headers })).status;
  expect([await status(), await status({ authorization: `Bearer ${local.secret}` })]).toEqual([401, 200]);

  await expect(start({ dataDir })).rejects.toMatchObject({ code: "directory_locked" });
  expect(readLocalSecret(dataDir)).toEqual(local);
  await closed.node.stop();
  expect(existsSync(join(dataDir, "admin.json"))).toBe(false);

  writeFileSync(join(dataDir, "admin.json.tmp"), "left by a crash");
  const open = await start({ dataDir, host: "0.0.0.0", allowAnonymous: true });
  expect(open.warnings).toContain("every client that reaches this address");
  const next = readLocalSecret(dataDir)!;
  expect(next.secret).not.toBe(local.secret);
  await connect(next.mqtt);
});

it("a node that cannot write the local admin secret warns and still serves clients", async () => {
  const dataDir = newDirectory();
  mkdirSync(join(dataDir, "admin.json"));
  const { node, warnings } = await start({ dataDir });
  expect(warnings).toContain("the local secret cannot be written");
  expect(readLocalSecret(dataDir)).toBeNull();
  await connect(node.mqtt);
});
