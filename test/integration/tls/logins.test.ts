/** Tests client certificates and the PROXY protocol on a node with users. */
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { Agent } from "node:https";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { json, text } from "node:stream/consumers";
import { connect as connectTls, type TLSSocket } from "node:tls";
import { generate } from "mqtt-packet";
import { afterAll, expect, test } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { jangada } from "../cli/in-process.ts";
import { Admin } from "../clients/closed-node.ts";
import { certify, middle, root } from "./certificates.ts";
import { ask, askJson, mqttAt, placeOf, startTlsNode } from "./support.ts";

const { node, mqtts, https, lines, folder, close } = await startTlsNode({
  corsOrigins: ["*"],
  proxyProtocolFrom: ["127.0.0.0/8"],
});
afterAll(close);
const admin = await Admin.close(`http://${node.http}`);
await admin.grant("@devices", "d/%u", ["read", "write"]);
const { user: username, password } = admin.account;
const auth = `${username}:${password}`;
const device = await certify("O=devices, O=admins, O=São Paulo, CN=joão", { by: root });
const stranger = await certify("CN=joão", { by: await certify("CN=root") });

test("a client certificate's CN names the user and its O fields the groups, except @admins; a password or cookie overrides it", async () => {
  expect(await askJson(https, "/login", device)).toMatchObject({
    user: "joão",
    groups: ["@São Paulo", "@devices"],
    admin: false,
    write: ["d/joão"],
  });
  expect(await askJson(https, "/login")).toMatchObject({ user: null });
  expect(await askJson(https, "/login", { ...device, auth: "root:wrong" })).toMatchObject({ status: 401 });
  const { headers } = (await ask(https, "/login", { ...stranger, auth, method: "POST" })).resume();
  for (const [cookie, user] of [
    [String(headers["set-cookie"]), "root"],
    ["other=1", "joão"],
  ])
    expect(await askJson(https, "/login", { ...device, headers: { cookie } })).toMatchObject({ user });
  await (await mqttAt(`mqtts://${mqtts}`, { ...device, username, password })).subscribeAsync("all");
  expect(await admin.readersOf("all")).toEqual(["root"]);
});

test.each([
  ["is not trusted", stranger],
  ["is not trusted", await certify("CN=self")],
  ["has expired", await certify("CN=a", { by: root, days: [-9, -1] })],
  ["not valid yet", await certify("CN=a", { by: root, days: [1, 9] })],
  ["clientAuth", await certify("CN=a", { by: root, usage: "serverAuth" })],
  ["names no user", await certify("O=devices", { by: root })],
  ["names no user", await certify("CN=@local", { by: root })],
  ["a user with a password", await certify("O=devices, CN=root", { by: root })],
])("a certificate is refused with: %s", async (cause, pair) => {
  expect(await askJson(https, "/topics", pair)).toMatchObject({
    code: "login_failed",
    detail: expect.stringContaining(cause),
  });
  await expect(mqttAt(`mqtts://${mqtts}`, pair)).rejects.toMatchObject({ code: 0x86 });
});

test("a certificate does not authenticate a cross-origin request, even on an authenticated connection", async () => {
  const agent = new Agent({ ...device, keepAlive: true, maxSockets: 1 });
  const origin = "https://other.test";
  for (const headers of [{ origin }, { origin: "null" }, { "sec-fetch-site": "cross-site" }]) {
    expect(await askJson(https, "/login", { agent, headers: { origin: `https://${https}` } })).toMatchObject({
      user: "joão",
    });
    expect(await askJson(https, "/login", { agent, headers })).toMatchObject({ user: null });
  }
  agent.destroy();
  await expect(mqttAt(`wss://${https}`, { ...device, wsOptions: { origin } })).rejects.toMatchObject({
    code: 0x87,
  });
});

test("`user block` disconnects a certificate user's MQTTS, WSS and SSE connections", async () => {
  const { cert, key } = await certify("O=devices, CN=lost", { by: middle });
  const pair = { cert: cert + middle.cert, key };
  const clients = [
    await mqttAt(`mqtts://${mqtts}`, { ...pair, username: "root" }),
    await mqttAt(`wss://${https}`, pair),
  ];
  for (const client of clients) await client.subscribeAsync("d/lost");
  const stream = (await ask(https, "/topic/stream?topic=d/lost", pair)).resume();
  expect(await admin.readersOf("d/lost")).toEqual(["lost", "lost", "lost"]);
  await jangada("user block lost", { JANGADA_DATA_DIR: join(folder, "data") });
  await eventually(() =>
    expect([!stream.closed, ...clients.map(({ connected }) => connected)]).not.toContain(true),
  );
  expect(await askJson(https, "/topics", pair)).toMatchObject({ status: 401 });
});

/** Connects with a PROXY header. On a plain port, the header and the first bytes are sent in one packet. */
async function proxied(address: string, source: string, bytes: string | Buffer): Promise<Socket> {
  const socket = connect(placeOf(address));
  const header = Buffer.from(`PROXY TCP4 ${source} 192.0.2.1 9 80\r\n`);
  const isPlain = address === node.mqtt || address === node.http;
  await new Promise((done) =>
    socket.write(isPlain ? Buffer.concat([header, Buffer.from(bytes)]) : header, done),
  );
  if (isPlain) return socket;
  const secure = connectTls({ socket, host: "127.0.0.1", ca: root.cert });
  secure.write(bytes);
  return secure;
}

const get = (path: string, login: string): string =>
  `GET ${path} HTTP/1.0\r\nAuthorization: Basic ${btoa(login)}\r\n\r\n`;
const CONNECT = generate({ cmd: "connect", clientId: "", username, password: Buffer.from(password) });

test.each([
  ["MQTT", node.mqtt, "192.0.2.11", CONNECT],
  ["MQTTS", mqtts, "192.0.2.12", CONNECT],
  ["HTTP", node.http, "192.0.2.13", get("/topics/a/stream", auth)],
  ["HTTPS", https, "192.0.2.14", get("/topics/a/stream", auth)],
])("/clients has the address from the PROXY header: %s", async (_name, address, source, bytes) => {
  const socket = await proxied(address, source, bytes);
  await once(socket, "data");
  expect(JSON.stringify(await admin.ask("GET", "/clients"))).toContain(`"${source}:9"`);
  socket.destroy();
});

test("login throttling and the audit log distinguish the clients behind a load balancer", async () => {
  await admin.ask("POST", "/access/users", { name: "ana", password: "a chosen password" });
  const answer = async (source: string, given: string): Promise<string> =>
    text(await proxied(https, source, get("/login", `ana:${given}`)));
  const answers = await Promise.all(
    Array.from({ length: 14 }, (_, index) => answer("192.0.2.20", `wrong ${index}`)),
  );
  expect(answers.join()).toContain("rate_limited");
  expect(await answer("192.0.2.21", "a chosen password")).toContain("200 OK");
  expect(JSON.stringify(lines)).toContain('"from":"192.0.2.20"');
});

test("a resumed TLS session keeps its authentication result, and cannot be resumed after the client CA changes", async () => {
  const agents = (["TLSv1.2", "TLSv1.3"] as const).flatMap((maxVersion) =>
    [device, stranger, {}].map((pair) => new Agent({ ...pair, maxVersion })),
  );
  const round = async (isResumed: boolean, ofDevice: object): Promise<void> => {
    for (const [index, agent] of agents.entries()) {
      const answer = await ask(https, "/login", { agent });
      expect((answer.socket as TLSSocket).isSessionReused()).toBe(isResumed);
      expect(await json(answer)).toMatchObject([ofDevice, { status: 401 }][index % 3] ?? { user: null });
    }
  };
  await round(false, { user: "joão" });
  await round(true, { user: "joão" });
  writeFileSync(join(folder, "ca.pem"), (await certify("CN=next")).cert);
  await eventually(() => expect(JSON.stringify(lines)).toContain("the new client CA is used"));
  await round(false, { status: 401 });
});
