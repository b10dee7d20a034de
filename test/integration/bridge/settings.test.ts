/** Tests how a bridge's settings are stored, shown and validated. */
import { createServer } from "node:net";
import { rootCertificates } from "node:tls";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { basicAuth } from "../../support/http-calls.ts";
import { startTestNode } from "../../support/test-node.ts";
import { Admin } from "../clients/closed-node.ts";
import { Api } from "../consumers/api.ts";
import { certify, root } from "../tls/certificates.ts";
import { startTlsNode, type TlsNode } from "../tls/support.ts";
import { PlayedBroker } from "./brokers.ts";
import { CONNECTED } from "./support.ts";

const device = await certify("CN=site-7", { by: root });

/** The bridges connect to this server, which never responds. */
const silent = createServer((socket) => socket.on("error", () => undefined).resume());
let place: string;
let node: TlsNode;
let admin: Admin;
let api: Api;
beforeAll(async () => {
  await new Promise<void>((resolve) => silent.listen(0, "127.0.0.1", resolve));
  place = `127.0.0.1:${(silent.address() as { port: number }).port}`;
  node = await startTlsNode();
  admin = await Admin.close(`http://${node.node.http}`);
  api = new Api(admin.url, basicAuth("root", admin.account.password));
});
afterAll(async () => {
  await node.close();
  silent.close();
});

it("a new bridge has the default settings and no webhook secret", async () => {
  const made = await api.add("plain", { to: `MQTT://${place}/` });
  expect(made).toMatchObject({
    to: `mqtt://${place}`,
    order: "none",
    maxOpen: 2_000,
    clientId: expect.stringMatching(/^jangada-plain-[0-9a-f]{8}$/),
    in: [],
    username: null,
    password: null,
    verifyHostname: true,
    protocol: "auto",
    keepAliveSeconds: 30,
    link: { connected: false, protocol: null },
    received: 0,
    refused: 0,
  });
  expect(made).not.toHaveProperty("secret");
  expect((await api.ask("POST /consumers/plain/rotate")).json.detail).toMatch(/bridge.*password/);
});

it("PUT replaces every bridge setting except the client id, and PATCH keeps omitted settings", async () => {
  const to = `mqtt://${place}`;
  const { clientId } = await api.add("kept", { to, prefix: "a/", in: ["x"], username: "ann", password: "1" });
  const patched = await api.do("PATCH /consumers/kept", { in: ["y"], password: null });
  expect(patched).toMatchObject({ clientId, prefix: "a/", in: ["y"], username: "ann", password: null });
  expect(await api.add("kept", { to })).toMatchObject({ clientId, prefix: "", in: [], username: null });
  expect(await api.do("PATCH /consumers/kept", { clientId: "own" })).toMatchObject({ clientId: "own" });
});

it("a consumer can change between bridge, webhook and pull consumer, and gets each kind's defaults", async () => {
  const change = (to: string | null) => api.do("PATCH /consumers/turn", { to });
  await api.add("turn");
  expect(await change(`mqtt://${place}`)).toMatchObject({ maxOpen: 2_000, order: "none", link: {} });
  const hook = await change(`http://${place}/`);
  expect(hook).toMatchObject({
    maxOpen: 16,
    order: "topic",
    body: "record",
    secret: expect.stringMatching(/^whsec_/),
  });
  expect(hook).not.toHaveProperty("link");
  expect(await change(`ws://${place}/mqtt`)).toMatchObject({ maxOpen: 2_000, order: "none" });
  expect(await change(null)).toMatchObject({ maxOpen: 1_000, to: null });
});

it("adding an outgoing topic mapping adds its filter to the bridge, and removing the mapping removes the filter", async () => {
  const out = { pattern: "#", direction: "both", localPrefix: "m/", prefix: "r/" };
  const settings = {
    to: `mqtt://${place}`,
    localPrefix: "own/",
    mappings: [out, { pattern: "c/#", direction: "in" }],
  };
  const { filters } = await api.add("maps", { ...settings, filters: ["own/#"] });
  expect([...filters].sort()).toEqual(["m/#", "own/#"]);
  expect((await api.add("maps", { ...settings, filters })).filters).toEqual(filters);
  expect((await api.do("PATCH /consumers/maps", { mappings: null })).filters).toEqual(["own/#"]);
  expect((await api.do("PUT /consumers/maps", { to: settings.to, in: ["c/#"] })).filters).toEqual([]);
  expect((await api.ask("PATCH /consumers/maps", { to: null })).json.detail).toMatch(/^filters: /);
});

it("a bridge's password and private key appear in no response or log line", async () => {
  const to = `wss://ann:sesame@${place}/mqtt?token=sesame`;
  const both = device.cert + device.key;
  const made = await api.add("hidden", { to, fallbacks: [to], ca: root.cert + root.key, cert: both });
  const masked = `wss://${place}/mqtt?***`;
  const shown = {
    to: masked,
    fallbacks: [masked],
    username: "ann",
    password: "***",
    key: "***",
    cert: device.cert,
  };
  expect(made).toMatchObject({ ...shown, ca: root.cert });
  expect(await api.add("hidden", shown)).toMatchObject(shown);
  const refused = await api.ask("PATCH /consumers/hidden", { password: "sesame", key: root.key });
  expect(refused.json.detail).toMatch(/^key: .*does not belong/);
  await api.do("PATCH /consumers/hidden", { password: "sesame", ...device });
  const seen = JSON.stringify([
    made,
    refused.json,
    await api.do("GET /consumers"),
    await api.do("GET /overview"),
    node.lines,
  ]);
  expect(seen).toContain("PATCH /consumers/hidden");
  for (const secret of ["sesame", "PRIVATE KEY"]) expect(seen).not.toContain(secret);
});

it("after an update with the password ***, the bridge still sends the stored password", async () => {
  const other = await PlayedBroker.start();
  await api.add("starred", { to: other.url, username: "ann", password: "sesame" });
  onTestFinished(async () => void (await api.do("DELETE /consumers/starred")));
  await api.add("starred", { to: other.url, username: "bo", password: "***" });
  await expect
    .poll(() => other.got("connect").at(-1))
    .toMatchObject({ username: "bo", password: Buffer.from("sesame") });
});

it("a monitoring user sees a bridge's connection state, but not its settings", async () => {
  const { password } = await admin.addUser("watcher");
  await admin.grant("watcher", "$SYS/#");
  await api.add("watched", { to: `mqtt://${place}`, username: "ann", password: "1", in: ["private/#"] });
  const shown = await new Api(api.url, basicAuth("watcher", password)).show("watched");
  expect(shown).toMatchObject({ to: "***", link: { connected: false }, received: 0 });
  expect(JSON.stringify(shown)).not.toMatch(/ann|private|jangada-watched/);
});

it("`ca` accepts a bundle twice the size of all public root certificates", async () => {
  const ca = `${rootCertificates.join("\n")}\n`.repeat(2);
  expect((await api.add("bundle", { to: `mqtts://${place}`, ca })).ca).toContain(
    rootCertificates[0]?.slice(0, 80),
  );
});

it("a bridge that runs as a user refuses incoming messages for topics that this user may not write", async () => {
  const other = await PlayedBroker.start();
  await admin.addUser("site");
  const settings = { to: other.url, as: "site", filters: [], in: ["down/#"] };
  expect((await api.ask("PUT /consumers/limited", settings)).json.detail).toMatch(
    /"site" may write nothing of "down\/#".*jangada grant/,
  );
  await admin.grant("site", "down/mine", ["write"]);
  await api.add("limited", settings);
  onTestFinished(async () => void (await api.do("DELETE /consumers/limited")));
  await api.shows("limited", CONNECTED);
  other.publish(1, "down/yours", "1");
  other.publish(2, "down/mine", "2");
  await api.shows("limited", { received: 1, refused: 1 });
  expect((await api.do("GET /topics?prefix=down/")).topics).toMatchObject([{ name: "down/mine" }]);
});

it("the address restriction --push-networks applies to a bridge's main address and to its fallbacks", async () => {
  const own = await autoClose(startTestNode({ pushNetworks: ["127.0.0.1"] }));
  const at = new Api(own.url);
  const [allowed, refused] = [`mqtt://${place}`, `mqtt://${place.replace("127.0.0.1", "127.0.0.2")}`];
  const detailOf = async (settings: object) =>
    (await at.ask("PUT /consumers/b", { filters: ["a"], ...settings })).json.detail;
  expect(await detailOf({ to: refused })).toMatch(/^to: 127.0.0.2 .*--push-networks/);
  expect(await detailOf({ to: refused.replace("127.0.0.2", "0x7f.2") })).toMatch(/^to: 127.0.0.2 /);
  expect(await detailOf({ to: allowed })).toBeUndefined();
  expect(await detailOf({ to: allowed, fallbacks: [refused] })).toMatch(/^fallbacks.0: 127.0.0.2 /);
});

const mapped = (mapping: object) => ({ mappings: [{ pattern: "#", direction: "both", ...mapping }] });
const TLS = { to: "mqtts://PLACE" };

it.for<[object, RegExp]>([
  [{ to: "tcp://PLACE" }, /^to: .*mqtt:\/\//],
  [{ to: "ssl://PLACE" }, /^to: .*mqtts:\/\//],
  [{ to: "PLACE" }, /^to: .*http:\/\/.*mqtt:\/\//],
  [{ to: "mqtt://" }, /^to: .*a host/],
  [{ to: "mqtt://127.0.0.1:99999" }, /^to: .*host and port/],
  [{ to: "mqtt://PLACE/sensors" }, /^to: .*`prefix`.*ws:\/\//],
  [{ to: "mqtt://ann:100%@PLACE" }, /^to: .*%25/],
  [{ to: "mqtt://ann:sesame@PLACE", username: "bo" }, /^username: .*address/],
  [{ to: "ws://PLACE/?***" }, /^to: .*whole address/],
  [{ fallbacks: ["http://PLACE"] }, /^fallbacks.0: .*mqtt:\/\//],
  [{ to: "http://PLACE", in: ["a"] }, /^in: only a bridge.*mqtt:\/\//],
  [{ to: null, prefix: "a/" }, /^prefix: only a bridge/],
  [{ filters: [] }, /^filters: .*`in`/],
  [{ prefix: "site/#" }, /^prefix: .*without \+ and #/],
  [{ prefix: "site", filters: ["#"] }, /^filters: .*"site#".*end the prefix with \//],
  [{ localPrefix: "here/" }, /^filters: .*"here\/"/],
  [{ localPrefix: "a/", in: ["b/#"] }, /^in: .*"a\/"/],
  [{ in: ["a/#/b"] }, /^in: .*not a topic filter/],
  [{ in: ["$SYS/#"] }, /^in: .*cannot be stored.*prefix/],
  [mapped({ direction: "up" }), /^mappings.0.direction: /],
  [mapped({ pattern: "" }), /^mappings.0: .*empty pattern/],
  [mapped({ prefix: "site" }), /^mappings.0: .*"site#"/],
  [mapped({ pattern: "$SYS/#", direction: "in" }), /^mappings.0: .*cannot be stored/],
  [{ username: "ann", password: "***" }, /^password: .*no password/],
  [{ ca: root.cert }, /^ca: .*mqtts:\/\//],
  [{ verifyHostname: false }, /^verifyHostname: .*mqtts:\/\//],
  [{ ...TLS, fallbacks: ["mqtt://PLACE"] }, /^fallbacks.0: .*TLS/],
  [{ ...TLS, ca: "/etc/ssl/ca.pem" }, /^ca: .*text of a PEM file/],
  [{ ...TLS, ca: root.cert.slice(0, 200) }, /^ca: .*cut off/],
  [{ ...TLS, cert: device.cert }, /^cert: .*`key`/],
  [{ ...TLS, key: device.key }, /^key: .*`cert`/],
  [{ ...TLS, cert: device.key, key: device.cert }, /^cert: .*a key and no certificate/],
  [{ keepAliveSeconds: 70_000 }, /^keepAliveSeconds: .*65535/],
  [{ order: "topic" }, /^order: .*bridge/],
  [{ backoffSeconds: [1] }, /^backoffSeconds: .*bridge/],
])(
  "an invalid setting gets a 400 that names the field and hides the password (%#)",
  async ([settings, detail]) => {
    const body = JSON.stringify({ filters: ["a/#"], to: "mqtt://PLACE", ...settings }).replaceAll(
      "PLACE",
      place,
    );
    const { status, json } = await api.ask("PUT /consumers/wrong", JSON.parse(body));
    expect([status, json.detail]).toEqual([400, expect.stringMatching(detail)]);
    expect(json.detail).not.toContain("sesame");
  },
);
