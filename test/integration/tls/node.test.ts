/** Tests the TLS ports of a real node without users. */
import { generateKeyPairSync, randomBytes, X509Certificate } from "node:crypto";
import { once } from "node:events";
import { renameSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { type ConnectionOptions, connect as connectTls } from "node:tls";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { saying, start } from "../cli/support.ts";
import { certify, root, server } from "./certificates.ts";
import { ask, askJson, mqttAt, placeOf, startTlsNode } from "./support.ts";

const { node, mqtts, https, lines, folder, close } = await startTlsNode({
  peerPort: 0,
  proxyProtocolFrom: ["192.0.2.0/24"],
});
afterAll(close);

async function servedName(address: string, options: ConnectionOptions = {}): Promise<unknown> {
  const socket = connectTls({ ...placeOf(address), ca: root.cert, ...options });
  await once(socket, "secureConnect");
  const { subject } = socket.getPeerCertificate();
  socket.end().resume();
  return subject.CN;
}

function logged(facts: object): Promise<void> {
  return eventually(() => expect(lines).toContainEqual(expect.objectContaining(facts)));
}

test("a large message goes from HTTPS to MQTTS and WSS", async () => {
  const clients = [await mqttAt(`mqtts://${mqtts}`), await mqttAt(`wss://${https}/mqtt`)];
  for (const client of clients) await client.subscribeAsync("large", { qos: 1 });
  const got = clients.map(
    (client) => new Promise((resolve) => client.on("message", (_topic, bytes) => resolve(String(bytes)))),
  );
  const payload = randomBytes(400_000).toString("hex");
  await askJson(https, "/topics/large/messages", { method: "POST" }, payload);
  expect(await Promise.all(got)).toEqual([payload, payload]);
});

test.each<ConnectionOptions>([
  { maxVersion: "TLSv1.2" },
  { ALPNProtocols: ["h2", "http/1.1"] },
  { ALPNProtocols: ["x-amzn-mqtt-ca"] },
])("both TLS ports accept a client with %j", async (options) => {
  for (const address of [mqtts, https]) expect(await servedName(address, options)).toBe("first");
});

test("the node accepts the host names in its certificate, and reports its TLS ports and certificate expiry", async () => {
  const ports = { mqttsPort: placeOf(mqtts).port, httpsPort: placeOf(https).port };
  expect(await askJson(https, "/node", { headers: { host: "A.broker.test:8443" } })).toMatchObject(ports);
  expect(await askJson(https, "/node", { headers: { host: "other.test" } })).toMatchObject({ status: 421 });
  const [, seconds] =
    /^jangada_tls_certificate_expiry_timestamp_seconds (\d+)/m.exec(
      await text(await ask(https, "/metrics")),
    ) ?? [];
  expect(Number(seconds)).toBeCloseTo(Date.parse(new X509Certificate(server.cert).validTo) / 1_000, -2);
});

test.each([
  ["mqtt", node.mqtt, mqtts, /^$/],
  ["http", node.http, https, /400.*use https:/s],
])(
  "%s: the wrong port, an old TLS version and an unexpected PROXY header are refused and logged",
  async (protocol, plain, secure, answer) => {
    expect(await text(connect(placeOf(secure)).end("GET / HTTP/1.0\r\n\r\n"))).toMatch(answer);
    await expect(servedName(plain)).rejects.toThrow();
    const old = { minVersion: "TLSv1", maxVersion: "TLSv1.1", ciphers: "DEFAULT@SECLEVEL=0" } as const;
    await expect(servedName(secure, old)).rejects.toThrow("protocol version");
    const proxied = "PROXY TCP4 192.0.2.7 192.0.2.1 9 80\r\nGET /healthz HTTP/1.0\r\n\r\n";
    expect(await text(connect(placeOf(plain)).end(proxied))).not.toContain("200 OK");
    for (const code of ["tls_expected", "tls_unexpected", "tls_incompatible", "proxy_header_unexpected"])
      await logged({ edge: protocol, code, address: "127.0.0.1" });
    expect(await text(await ask(https, "/metrics"))).toContain(
      `{edge="${protocol}",code="tls_incompatible"} 1`,
    );
  },
);

test("a renewed certificate is served while a stream continues, and a broken one is logged and ignored", async () => {
  const stream = await ask(https, "/topics/news/stream");
  const client = await mqttAt(`mqtts://${mqtts}`);
  const keys = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const { cert, key } = await certify("CN=renewed", { by: root, names: ["127.0.0.1"], keys });
  const put = (content: string): void => {
    writeFileSync(join(folder, "next"), content);
    renameSync(join(folder, "next"), join(folder, "server.pem"));
  };
  put(cert + key);
  await logged({ msg: "the new TLS certificate is served" });
  expect([await servedName(mqtts), await servedName(https)]).toEqual(["renewed", "renewed"]);
  expect(await askJson(https, "/node", { headers: { host: "A.broker.test:8443" } })).toMatchObject({
    status: 421,
  });
  put(server.cert + key);
  await logged({ reason: expect.stringContaining("does not belong") });
  expect([await servedName(mqtts), await servedName(https)]).toEqual(["renewed", "renewed"]);
  await client.publishAsync("news", "still here", { qos: 1 });
  expect(await saying(stream, "still here")).toContain("still here");
  stream.destroy();
  put(cert + key);
});

test("with TLS on 0.0.0.0, the plain ports stay on loopback and require authentication", async () => {
  const wide = await autoClose(startTlsNode({ host: "0.0.0.0" }));
  const hosts = [wide.node.mqtt, wide.node.http, wide.mqtts, wide.https].map(
    (address) => address.split(":")[0],
  );
  expect(hosts).toEqual(["127.0.0.1", "127.0.0.1", "0.0.0.0", "0.0.0.0"]);
  expect((await fetch(`http://${wide.node.http}/topics`)).status).toBe(401);
});

test("--allow-plain-mqtt exposes the plain MQTT port, but not the plain HTTP port", async () => {
  const wide = await autoClose(startTlsNode({ host: "0.0.0.0", allowPlainMqtt: true }));
  expect([wide.node.mqtt, wide.node.http].map((address) => address.split(":")[0])).toEqual([
    "0.0.0.0",
    "127.0.0.1",
  ]);
});

test("a TLS port in use fails with an error that names its flag", async () => {
  await expect(startTlsNode({ httpsPort: placeOf(https).port })).rejects.toThrow(/is taken.*--https-port/);
});

test("a node joins over HTTPS, and on stopping redirects only TLS clients to the other node's TLS port", async () => {
  const ports = ["mqtt", "http", "mqtts", "https", "peer"].map((name) => `--${name}-port=0`);
  const files = [`--data-dir=${folder}/second`, `--tls-cert=${folder}/server.pem`];
  const child = start(["serve", "--node-id=2", "--learner", `--join=https://${https}`, ...ports, ...files], {
    NODE_EXTRA_CA_CERTS: join(folder, "ca.pem"),
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  const ready = JSON.parse(/.*"ready".*/.exec(await saying(child.stdout, '"ready"}'))?.[0] ?? "");
  const clients = [await mqttAt(`mqtts://${ready.mqtts}`), await mqttAt(`mqtt://${ready.mqtt}`)];
  const references = clients.map(
    (client) =>
      new Promise((resolve) =>
        client.on("disconnect", ({ properties }) => resolve(properties?.serverReference)),
      ),
  );
  child.kill();
  expect(await once(child, "exit")).toEqual([0, null]);
  expect(await Promise.all(references)).toEqual([mqtts, undefined]);
});
