/** Tests that each way to connect a bridge works, and that each wrong setting gives an error with the cause and the remedy. */
import { createHash, randomBytes } from "node:crypto";
import { createServer as createHttpServer } from "node:http";
import { createServer } from "node:net";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Admin } from "../clients/closed-node.ts";
import { Api } from "../consumers/api.ts";
import { certify, middle, root, server } from "../tls/certificates.ts";
import { startTlsNode } from "../tls/support.ts";
import { PlayedBroker, serve, startAedes, startMosquitto } from "./brokers.ts";
import { connectBridge, failureOf } from "./support.ts";

const device = await certify("CN=device", { by: root });
const stranger = await certify("CN=stranger");
const elsewhere = await certify("CN=elsewhere", { by: root, names: ["hub.example"] });
const expired = await certify("CN=old", { by: root, names: ["127.0.0.1"], days: [-9, -1] });
const TLS = "allow_anonymous true\ncafile DIR/ca\ncertfile DIR/cert\nkeyfile DIR/key";
const FILES = { ca: root.cert, cert: server.cert + middle.cert, key: server.key };

let node: TestNode;
let api: Api;
let bridges = 0;
beforeAll(async () => {
  node = await startTestNode();
  api = new Api(node.url);
});
afterAll(() => node.close());

const failure = (settings: object): Promise<string> => failureOf(api, `wrong${++bridges}`, settings);

/** Asserts that a bridge with these settings connects and gets a message acknowledged. */
async function works(settings: object): Promise<void> {
  const name = `right${++bridges}`;
  await connectBridge(api, name, settings);
  await api.publish(`${name}/a`, "1");
  await api.shows(name, { done: 1, dead: 0 });
}

/** Returns a line of mosquitto's password file, in the format of mosquitto 1.6. */
function passwordLine(user: string, password: string): string {
  const salt = randomBytes(12);
  const hash = createHash("sha512").update(password).update(salt).digest("base64");
  return `${user}:$6$${salt.toString("base64")}$${hash}\n`;
}

it("a bridge to a port where nothing listens reports that the connection was refused", async () => {
  const port = await freePort();
  expect(await failure({ to: `mqtt://127.0.0.1:${port}` })).toMatch(
    new RegExp(`127.0.0.1:${port}.*refused.*port`, "i"),
  );
});

it("a bridge to an SSH or HTTP server reports an error that suggests another port or ws://", async () => {
  const to = `mqtt://${await serve(createServer((socket) => socket.end("SSH-2.0-OpenSSH_9.2\r\n")))}`;
  expect(await failure({ to })).toMatch(/not respond in MQTT.*port/);
  expect(await failure({ to: node.url.replace("http", "mqtt") })).toMatch(/ws:\/\//);
});

it("a bridge to a WebSocket path that returns 404 reports an error about the path", async () => {
  const site = await serve(createHttpServer((_, response) => response.writeHead(404).end()));
  expect(await failure({ to: `ws://${site}/elsewhere` })).toMatch(/404.*path/);
});

it("when the remote broker refuses a subscription, the error names its filter", async () => {
  const other = await PlayedBroker.start({ grant: (filter) => (filter === "secret/#" ? 0x87 : 1) });
  await api.add("denied", { to: other.url, in: ["open/#", "secret/#"] });
  onTestFinished(async () => void (await api.do("DELETE /consumers/denied")));
  await api.shows("denied", { lastError: { message: expect.stringMatching(/secret\/#.*read/) } });
});

describe("with mosquitto:", () => {
  it("a bridge connects with the right password, and otherwise its error names the flag to fix", async (context) => {
    const to = `mqtt://${await startMosquitto(context, "password_file DIR/users", { users: passwordLine("ann", "sesame") })}`;
    await works({ to, username: "ann", password: "sesame" });
    expect(await failure({ to, username: "ann", password: "barley" })).toMatch(/ann.*--remote-password-file/);
    expect(await failure({ to })).toMatch(/--remote-user/);
  });

  it("a bridge connects over TLS with the right CA, and otherwise its error suggests --remote-ca or mqtts://", async (context) => {
    const place = await startMosquitto(context, TLS, FILES);
    const to = `mqtts://${place}`;
    await works({ to, ca: root.cert });
    expect(await failure({ to })).toMatch(/certificate.*--remote-ca/);
    expect(await failure({ to, ca: stranger.cert })).toMatch(/certificate.*--remote-ca/);
    expect(await failure({ to: `mqtt://${place}` })).toMatch(/mqtts:\/\//);
  });

  it("TLS to a plaintext port gives an error that suggests mqtt://", async (context) => {
    expect(await failure({ to: `mqtts://${await startMosquitto(context)}` })).toMatch(
      /mqtt:\/\/ if it has no TLS/,
    );
  });

  it("a certificate for another host name is refused unless host name verification is off", async (context) => {
    const to = `mqtts://${await startMosquitto(context, TLS, { ...FILES, ...elsewhere })}`;
    expect(await failure({ to, ca: root.cert })).toMatch(/hub\.example.*--no-verify-hostname/);
    await works({ to, ca: root.cert, verifyHostname: false });
    expect(await failure({ to, ca: stranger.cert, verifyHostname: false })).toMatch(/--remote-ca/);
  });

  it("an expired certificate gives an error that says to renew it", async (context) => {
    const to = `mqtts://${await startMosquitto(context, TLS, { ...FILES, ...expired })}`;
    expect(await failure({ to, ca: root.cert })).toMatch(/expired.*renew/i);
  });

  it("a bridge connects with a trusted client certificate, and otherwise its error suggests --remote-cert", async (context) => {
    const to = `mqtts://${await startMosquitto(context, `${TLS}\nrequire_certificate true`, FILES)}`;
    await works({ to, ca: root.cert, ...device });
    expect(await failure({ to, ca: root.cert })).toMatch(/client certificate.*--remote-cert/);
    expect(await failure({ to, ca: root.cert, ...stranger })).toMatch(/client certificate.*--remote-cert/);
  });

  it("the bridge connects over WebSocket", async (context) => {
    // This mosquitto does not start with a WebSocket listener alone.
    const lines = `protocol websockets\nallow_anonymous true\nlistener ${await freePort()} 127.0.0.1`;
    await works({ to: `ws://${await startMosquitto(context, lines)}/mqtt` });
  });
});

it("a bridge to aedes (MQTT 3.1.1 only) connects with the right password, and otherwise its error names the flag to fix", async () => {
  const to = await startAedes({
    isOld: true,
    authenticate: (_client, _user, password, done) => done(null, String(password) === "sesame"),
  });
  await works({ to, username: "ann", password: "sesame" });
  expect(await failure({ to, username: "ann", password: "barley" })).toMatch(/ann.*--remote-password-file/);
  expect(await failure({ to, protocol: "5.0" })).toMatch(/version of MQTT.*--protocol auto/);
});

it("a bridge connects to another Jangada node over TLS or WebSocket, with a password or a client certificate", async () => {
  const other = await autoClose(startTlsNode());
  const admin = await Admin.close(`http://${other.node.http}`);
  const { password } = await admin.addUser("site-7", "#");
  await admin.grant("device", "#", ["write"]);
  const login = { username: "site-7", password };
  const ca = root.cert;
  await works({ to: `mqtts://${other.mqtts}`, ca, ...device });
  await works({ to: `mqtts://${other.mqtts}`, ca, ...login });
  await works({ to: `ws://${other.node.http}/mqtt`, ...login });
  await works({ to: `wss://${other.https}/mqtt`, ca, ...login });
  const wrong = await failure({ to: `mqtts://${other.mqtts}`, ca, ...login, password: "barley" });
  expect(wrong).toMatch(/site-7.*--remote-password-file/);
  expect(wrong).not.toContain("barley");
  expect(await failure({ to: `wss://${other.https}/mqtt`, ...login })).toMatch(/certificate.*--remote-ca/);
  expect(await failure({ to: `ws://${other.node.mqtt}/mqtt`, ...login })).toMatch(
    /mqtt:\/\/ if it has no WebSocket/,
  );
});
