/** Tests that a node tolerates the same device quirks as mosquitto: a forbidden will, dummy credentials, and a password ending in NUL. */
import { pbkdf2Sync } from "node:crypto";
import type { IClientOptions } from "mqtt";
import { afterAll, expect, it } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { Admin, KEY, tokenOf } from "../clients/closed-node.ts";
import { certify, root } from "../tls/certificates.ts";
import { mqttAt, startTlsNode } from "../tls/support.ts";

const { node, mqtts, lines, close } = await startTlsNode();
afterAll(close);
const url = `mqtt://${node.mqtt}`;
const admin = await Admin.close(`http://${node.http}`);
const asRoot = { username: admin.account.user, password: admin.account.password };
await admin.grant("@everyone", "news");
await admin.ask("PUT", "/access/issuers?name=shop", {
  audience: "jangada",
  algorithms: ["HS256"],
  keys: [KEY],
});
const device = await certify("CN=dev", { by: root });

/** Connects, and returns the user that the client is authenticated as, or "" if it is anonymous. */
async function userOf(address: string, options: IClientOptions): Promise<string | undefined> {
  const client = await mqttAt(address, options);
  const { clients } = await admin.ask<{ clients: { id: string; user: string }[] }>("GET", "/clients");
  return clients.find(({ id }) => id === client.options.clientId)?.user;
}

it.for([
  [4, "state", "not_authorized"],
  [5, "state", "not_authorized"],
  [4, "$SYS/broker/uptime", "invalid_topic"],
] as const)(
  "a client of protocol level %i with a forbidden will for %s connects, and the will is dropped and logged",
  async ([protocolVersion, topic, code]) => {
    const clientId = `reader-${protocolVersion}-${code}`;
    const monitor = await mqttAt(url, asRoot);
    const heard: string[] = [];
    monitor.on("message", (_, payload) => heard.push(String(payload)));
    await monitor.subscribeAsync("state");
    const will = { topic, payload: Buffer.from("gone"), qos: 1, retain: false } as const;
    const reader = await mqttAt(url, { clientId, protocolVersion, will });
    expect(await reader.subscribeAsync("news")).toMatchObject([{ qos: 0 }]);
    expect(lines).toContainEqual(
      expect.objectContaining({ msg: "a will was dropped", clientId, topic, code }),
    );
    // Take over the connection. If the forbidden will had been kept, it would be published before this CONNACK.
    await mqttAt(url, { clientId });
    await monitor.publishAsync("state", "end");
    await eventually(() => expect(heard).toEqual(["end"]));
  },
);

it("a password without a user name is ignored, unless it is a token", async () => {
  expect(await userOf(url, { username: "", password: "placeholder" })).toBe("");
  expect(await userOf(url, { username: "", password: await tokenOf("ana") })).toBe("ana");
  const expired = await tokenOf("ana", -3_600);
  await expect(mqttAt(url, { username: "", password: expired })).rejects.toMatchObject({ code: 0x86 });
  await expect(mqttAt(url, { username: "who", password: "x" })).rejects.toMatchObject({ code: 0x86 });
});

it("a client with a certificate may send a placeholder user name and password, but real credentials are checked", async () => {
  const secure = `mqtts://${mqtts}`;
  expect(await userOf(secure, { ...device, username: "DVES_USER", password: "DVES_PASS" })).toBe("dev");
  expect(await userOf(secure, { ...device, username: "dev", password: "x" })).toBe("dev");
  expect(await userOf(secure, { ...device, ...asRoot })).toBe("root");
  expect(await userOf(secure, { ...device, username: "x", password: await tokenOf("ana") })).toBe("ana");
  const stranger = await certify("CN=dev");
  for (const options of [
    { ...device, username: "root", password: "wrong" },
    { ...stranger, username: "DVES_USER", password: "DVES_PASS" },
  ])
    await expect(mqttAt(secure, options)).rejects.toMatchObject({ code: 0x86 });
});

it("an imported password matches with and without a trailing NUL", async () => {
  const salt = Buffer.from("twelve bytes");
  const hash = `$7$101$${salt.toString("base64")}$${pbkdf2Sync("pw", salt, 101, 64, "sha512").toString("base64")}`;
  await admin.ask("POST", "/access/import", { passwords: `fleet:${hash}\n` });
  for (const password of ["pw\0", "pw", "pw\0rest of the buffer"])
    expect(await userOf(url, { username: "fleet", password })).toBe("fleet");
  await expect(mqttAt(url, { username: "fleet", password: "p\0w" })).rejects.toMatchObject({ code: 0x86 });
});
