/** Tests a node with settings imported from mosquitto, and the workarounds that the import suggests for unsupported listeners. */
import { existsSync } from "node:fs";
import { connect } from "node:net";
import { MqttClient } from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { findProgram } from "../../../load/lib/paths.ts";
import { freePort } from "../../../load/lib/support.ts";
import { jangada } from "../cli/in-process.ts";
import { PROGRAM } from "../cli/support.ts";
import { clientOf, mosquittoOr, OWN_ACCOUNT, PATIENCE_MS, Site } from "./support.ts";

const TLS = "certfile @/certs/server.pem\nkeyfile @/certs/server.key";

async function started(program: string, args: readonly string[]): Promise<Child> {
  const child = await Child.start(program, args, { env: { JANGADA_HTTP_PORT: "0" } });
  onTestFinished(async () => void (await child.stop()));
  return child;
}

/** Starts a node, and returns the fields of its ready log line. */
async function serve(site: Site, ...flags: readonly string[]): Promise<Record<string, unknown>> {
  const node = await started(process.execPath, [
    PROGRAM,
    "serve",
    "--config",
    site.path("jangada.yaml"),
    ...flags,
  ]);
  const read = (line: string) => (line.includes('"msg":"ready"') ? JSON.parse(line) : undefined);
  return await node.waitForLine(read, PATIENCE_MS, "the node");
}

/** Creates a client that keeps reconnecting until the listener is up. */
function localClient(place: { path: string } | { port: number; host: string }): MqttClient {
  const client = new MqttClient(() => connect(place), { reconnectPeriod: 50 });
  client.on("error", () => undefined);
  onTestFinished(() => client.endAsync(true));
  return client;
}

/** Checks delivery in both directions. The messages are retained, so that the order of connecting does not matter. */
async function expectTalk(one: MqttClient, other: MqttClient): Promise<void> {
  for (const [from, to, topic] of [
    [one, other, "there"],
    [other, one, "back"],
  ] as const) {
    const heard: string[] = [];
    to.on("message", (name, payload) => heard.push(`${name} ${payload}`));
    await expect.poll(() => from.connected && to.connected).toBe(true);
    await to.subscribeAsync(topic, { qos: 1 });
    await from.publishAsync(topic, "hello", { qos: 1, retain: true });
    await expect.poll(() => heard).toContain(`${topic} hello`);
  }
}

it("no MQTT over TLS port is opened if mosquitto had TLS only on WebSocket", async () => {
  const port = await freePort();
  const site = new Site({
    "mosquitto.conf": `allow_anonymous true\nlistener ${port} 127.0.0.1\nprotocol websockets\n${TLS}`,
  });
  await site.certify();
  await site.import();
  const ready = await serve(site);
  expect([ready["https"], ready["mqtts"]]).toEqual([`127.0.0.1:${port}`, undefined]);
  await clientOf({ protocol: "wss", port, rejectUnauthorized: false });
});

it("the socat command that the report suggests for a Unix socket works", async ({ skip }) => {
  const socat = findProgram("socat") ?? skip("socat is not installed here");
  const port = await freePort();
  const site = new Site({
    "mosquitto.conf": `allow_anonymous true\nlistener 0 @/s\nlistener ${port} 127.0.0.1`,
  });
  const [, listen = "", target = ""] = /socat (\S+) (\S+)/.exec((await site.import()).notes) ?? [];
  expect(target).toBe(`TCP:127.0.0.1:${port}`);
  await serve(site);
  await started(socat, [listen.replace(":", `:${site.folder}/`), target]);
  await expect.poll(() => existsSync(site.path("s"))).toBe(true);
  await expectTalk(localClient({ path: site.path("s") }), await clientOf({ port }));
});

it.for(["loopback", "socket"])(
  "the workaround that the report suggests for anonymous clients on a %s works",
  async (kind, { skip }) => {
    const program = mosquittoOr(skip);
    const port = await freePort(2);
    const listener = `listener ${kind === "socket" ? "0 @/s" : `${port + 1} 127.0.0.1`}\nallow_anonymous true`;
    const site = new Site({
      "mosquitto.conf": `per_listener_settings true\nlistener ${port} 127.0.0.1\npassword_file @/passwd\n${listener}`,
    });
    site.addUsers({ ann: "one" });
    await site.import();
    await serve(site);
    const [, way = ""] = /to serve them as they are, (.*)/.exec((await site.import(["--dry-run"])).all) ?? [];
    expect(way).toContain(`"address 127.0.0.1:${port}"`);
    await site.import();
    const [, add = "", grant = ""] = /^run jangada (.*) and jangada (.*), and keep/.exec(way) ?? [];
    const admin = { JANGADA_DATA_DIR: site.path("data") };
    const password = (await jangada(add, admin)).out.trim();
    await jangada(grant.replaceAll("'", ""), admin);
    const lines = [...way.matchAll(/"(.*?)"/g)].map(([, line]) => line?.replace("PASSWORD", password));
    site.write("local.conf", [OWN_ACCOUNT, listener, ...lines].join("\n"));
    await started(program, ["-c", site.path("local.conf")]);
    const local = localClient(
      kind === "socket" ? { path: site.path("s") } : { host: "127.0.0.1", port: port + 1 },
    );
    await expectTalk(local, await clientOf({ port, username: "ann", password: "one" }));
    await expect(clientOf({ port })).rejects.toThrow(/Not authorized/);
  },
);
