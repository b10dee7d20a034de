/** Runs the five commands of docs/devices/mosquitto.md, which migrate a running mosquitto to a node, and then rolls back. */
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { promisify } from "node:util";
import type { IClientOptions, MqttClient } from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { quoted } from "../../../common/format.ts";
import { Child } from "../../../load/lib/children.ts";
import { freePort, waitUntil } from "../../../load/lib/support.ts";
import { readText } from "../../tidy/source.ts";
import { PROGRAM } from "../cli/support.ts";
import { commandsOf } from "../docs/doc-commands.ts";
import { clientOf, mosquittoOr, OWN_ACCOUNT, PATIENCE_MS, Site, startMosquitto } from "./support.ts";

const PASSWORDS = { admin: "all of it", sensor: "pão de açúcar", site7: "to the hub" };
const TLS = "cafile @/certs/ca.pem\ncertfile @/certs/server.pem\nkeyfile @/certs/server.key";

async function siteWith(plain: number, secure: number, hub: number): Promise<Site> {
  const site = new Site({
    "hub.conf": `${OWN_ACCOUNT}\npassword_file @/hub-passwd\nlistener ${hub} 127.0.0.1\n${TLS}\n`,
    "mosquitto.conf": `${OWN_ACCOUNT}\npid_file @/mosquitto.pid\npersistence true\npersistence_location @/\ninclude_dir @/conf.d\n`,
    "conf.d/access.conf": "allow_anonymous false\npassword_file @/passwd\nacl_file @/acl\n",
    "conf.d/listeners.conf": `listener ${plain} 127.0.0.1\nlistener ${secure} 127.0.0.1\n${TLS}\n`,
    "conf.d/bridge.conf": `connection cloud\naddress localhost:${hub}\nbridge_cafile @/certs/ca.pem
remote_username site7\nremote_password ${PASSWORDS.site7}\nnotifications false
topic sensors/# out 1 "" site-7/\ntopic # in 1 commands/ site-7/commands/\n`,
    acl: "user admin\ntopic #\n\nuser sensor\ntopic write sensors/#\ntopic read commands/#\ntopic read config/#\n",
  });
  await site.certify();
  site.addUsers({ admin: PASSWORDS.admin, sensor: PASSWORDS.sensor });
  site.addUsers({ site7: PASSWORDS.site7 }, "hub-passwd");
  return site;
}

async function hearing(client: MqttClient, filter: string): Promise<string[]> {
  const heard: string[] = [];
  client.on("message", (topic, payload) => heard.push(`${topic} ${payload}`));
  await client.subscribeAsync(filter, { qos: 1 });
  return heard;
}

async function hears(heard: readonly string[], line: string): Promise<void> {
  expect(await waitUntil(() => heard.includes(line), PATIENCE_MS), `${line} in ${heard}`).toBe(true);
}

/** Runs the manual's commands in the test's folder. The node's HTTP ports are replaced with free ones. */
function shellOf(site: Site, plain: number) {
  const place = { cwd: site.folder, env: { PATH: process.env["PATH"] ?? "" } };
  const typed = (command: string): string =>
    command
      .replace("npx jangada", `exec ${quoted(process.execPath)} ${quoted(PROGRAM)}`)
      .replace("/etc/mosquitto/", `${site.folder}/`)
      .replace("localhost:1883", `127.0.0.1:${plain} --from-password-file -`);
  return {
    async type(command = ""): Promise<string> {
      const running = promisify(execFile)("sh", ["-c", typed(command)], place);
      running.child.stdin?.on("error", () => undefined).end(`${PASSWORDS.admin}\n`);
      const { stdout, stderr } = await running;
      for (const password of Object.values(PASSWORDS)) expect(stdout + stderr).not.toContain(password);
      return stdout + stderr;
    },
    async serve(command = ""): Promise<Child> {
      const env = { ...place.env, JANGADA_HTTP_PORT: "0", JANGADA_HTTPS_PORT: "0" };
      const node = await Child.start("sh", ["-c", typed(command).replace(/ &$/, "")], { ...place, env });
      onTestFinished(async () => void (await node.stop()));
      await node.waitForLine((line) => line.includes('"msg":"ready"') || undefined, PATIENCE_MS, "the node");
      return node;
    },
  };
}

it("the documented steps migrate a mosquitto with TLS, passwords, an ACL, retained messages and a bridge", async ({
  skip,
}) => {
  const program = mosquittoOr(skip);
  const commands = commandsOf(readText("docs/devices/mosquitto.md"), "Migration steps");
  expect(commands).toHaveLength(5);
  const [dryRun, first, stop, serve, last] = commands;
  const plain = await freePort(3);
  const [secure, hubPort] = [plain + 1, plain + 2];
  const site = await siteWith(plain, secure, hubPort);
  const shell = shellOf(site, plain);
  const tls: IClientOptions = {
    protocol: "mqtts",
    ca: readFileSync(site.path("certs/ca.pem")),
    reconnectPeriod: 50,
  };
  const asSensor = { ...tls, port: secure, username: "sensor", password: PASSWORDS.sensor };
  const asAdmin = { port: plain, username: "admin", password: PASSWORDS.admin };
  await startMosquitto(program, site.path("hub.conf"), hubPort);
  const hub = await clientOf({ ...tls, port: hubPort, username: "site7", password: PASSWORDS.site7 });
  const atHub = await hearing(hub, "site-7/sensors/#");
  const old = await startMosquitto(program, site.path("mosquitto.conf"), secure);
  const sensor = await clientOf(asSensor);
  const atSensor = await hearing(sensor, "commands/#");
  await (await clientOf(asAdmin)).publishAsync("config/rate", "10", { qos: 1, retain: true });
  // Wait for a first message to cross the bridge, because mosquitto duplicates retained messages published before it connects.
  await sensor.publishAsync("sensors/heat", "first", { qos: 1 });
  await hears(atHub, "site-7/sensors/heat first");
  await sensor.publishAsync("sensors/heat", "before", { qos: 1, retain: true });
  await hears(atHub, "site-7/sensors/heat before");

  expect(await shell.type(dryRun)).toContain("would bring 2 users, 5 grants and 1 bridge");
  expect(await shell.type(first)).toMatch(
    /brought 2 retained messages\nmade the bridge cloud to \S+ paused\n/,
  );
  await hub.publishAsync("site-7/commands/a", "to mosquitto", { qos: 1 });
  await hears(atSensor, "commands/a to mosquitto");
  // Send one more message across the bridge. Once it arrives, the hub has also received mosquitto's acknowledgement of the command.
  await sensor.publishAsync("sensors/heat", "last", { qos: 1 });
  await hears(atHub, "site-7/sensors/heat last");
  expect(stop).toBe("sudo systemctl disable --now mosquitto");
  await old.stop("SIGTERM");
  await hub.publishAsync("site-7/commands/a", "between", { qos: 1 });
  const node = await shell.serve(serve);
  await sensor.publishAsync("sensors/heat", "early", { qos: 1 });
  expect(await shell.type(last)).toContain("started the bridge cloud\nthe bridge cloud is connected\n");

  await hears(atSensor, "commands/a between");
  await sensor.publishAsync("sensors/heat", "after", { qos: 1 });
  await hub.publishAsync("site-7/commands/a", "after", { qos: 1 });
  await Promise.all([hears(atHub, "site-7/sensors/heat after"), hears(atSensor, "commands/a after")]);
  expect(atHub.map((line) => line.split(" ")[1])).toEqual(["first", "before", "last", "early", "after"]);
  expect(atSensor).toEqual(["commands/a to mosquitto", "commands/a between", "commands/a after"]);
  const atAdmin = await hearing(await clientOf(asAdmin), "#");
  await Promise.all([hears(atAdmin, "config/rate 10"), hears(atAdmin, "sensors/heat before")]);
  const strict = { ...asSensor, protocolVersion: 5, reconnectPeriod: 0 } as const;
  await expect((await clientOf(strict)).publishAsync("config/rate", "0", { qos: 1 })).rejects.toThrow(
    /Not authorized/,
  );
  await expect(clientOf({ ...strict, password: "wrong" })).rejects.toThrow(/Bad User Name or Password/);
  expect(await shell.type(last)).toContain("nothing to change");

  await node.stop("SIGTERM");
  await hub.publishAsync("site-7/commands/a", "back", { qos: 1, retain: true });
  await startMosquitto(program, site.path("mosquitto.conf"), secure);
  const back = await hearing(await clientOf(asAdmin), "#");
  await Promise.all([hears(back, "config/rate 10"), hears(back, "commands/a back")]);
});
