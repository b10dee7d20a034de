/** Tests copying retained messages from a real mosquitto with `--from`. Each must arrive once and intact, or the error must say why. */

import { existsSync } from "node:fs";
import type { Socket } from "node:net";
import type { IPublishPacket } from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { freePort, waitUntil } from "../../../load/lib/support.ts";
import { sample } from "../../support/effort.ts";
import { startTestNode } from "../../support/test-node.ts";
import { clientOf, mosquittoOr, OWN_ACCOUNT, PATIENCE_MS, Site, startMosquitto } from "./support.ts";

/** The number of retained messages. It far exceeds mosquitto's queue, and in a full run also MQTT's 65,535 packet ids. */
const MANY = sample(2_000, 100_000);

async function openMosquitto(program: string) {
  const port = await freePort();
  const site = new Site({
    "mosquitto.conf": `${OWN_ACCOUNT}\nmax_queued_messages 100\nset_tcp_nodelay true\nlistener ${port} 127.0.0.1\nallow_anonymous true\n`,
  });
  await startMosquitto(program, site.path("mosquitto.conf"), port);
  const node = await startTestNode();
  onTestFinished(() => node.close());
  const flags = ["--from", `mqtt://127.0.0.1:${port}`, "--url", node.url];
  const old = await clientOf({ port, protocolVersion: 5 });
  (old.stream as Socket).setNoDelay();
  return { site, node, flags, old };
}

async function retainedAt(port: number, count: number): Promise<ReadonlyMap<string, IPublishPacket>> {
  const found = new Map<string, IPublishPacket>();
  const client = await clientOf({ port, protocolVersion: 5 });
  client.on("message", (topic, _payload, packet) => found.set(topic, packet));
  await client.subscribeAsync("#", { qos: 2 });
  await waitUntil(() => found.size >= count, 4 * PATIENCE_MS);
  return found;
}

it("`import mosquitto --from` copies every retained message once, with its QoS, bytes and properties", {
  timeout: 300_000,
}, async ({ skip }) => {
  const { site, node, flags, old } = await openMosquitto(mosquittoOr(skip));
  const qosOf = (nth: number) => ([0, 2][nth % 10] ?? 1) as 0 | 1 | 2;
  for (let at = 0; at < MANY; at += 20)
    await Promise.all(
      Array.from({ length: 20 }, (_, nth) =>
        old.publishAsync(`dev/${at + nth}/state`, `${at + nth}`, { qos: qosOf(nth), retain: true }),
      ),
    );
  const bytes = Buffer.from(Array.from({ length: 300_000 }, (_, at) => at % 256));
  const properties = {
    contentType: "image/png",
    responseTopic: "answers/1",
    correlationData: Buffer.from([0, 255]),
    userProperties: { unit: ["C", "K"], é: "ü" },
  };
  await old.publishAsync("/câmera 1/", bytes, {
    qos: 2,
    retain: true,
    properties: { ...properties, messageExpiryInterval: 3_600 },
  });

  const first = await site.import(flags);
  expect(first.out).toContain(`brought ${MANY + 1} retained messages`);
  expect([first.code, first.notes.includes("warning")]).toEqual([0, false]);
  const found = await retainedAt(node.mqttPort, MANY + 1);
  const wrong = Array.from({ length: MANY }, (_, nth) => nth).filter((nth) => {
    const { qos, payload } = found.get(`dev/${nth}/state`) ?? {};
    return qos !== qosOf(nth) || String(payload) !== `${nth}`;
  });
  expect(wrong).toEqual([]);
  const camera = found.get("/câmera 1/");
  expect([camera?.qos, bytes.equals(camera?.payload as Buffer)]).toEqual([2, true]);
  expect(camera?.properties).toMatchObject(properties);
  expect(camera?.properties?.messageExpiryInterval).toBeGreaterThan(3_000);
  const position = async () =>
    (await fetch(`${node.url}/retained?topic=none`)).headers.get("jangada-position");
  const before = await position();
  expect((await site.import(flags)).out).toContain("nothing to change");
  expect([before === null, await position()]).toEqual([false, before]);
});

it("`import mosquitto --from` overwrites a retained message only with --replace, and reports rejected messages", async ({
  skip,
}) => {
  const { site, node, flags, old } = await openMosquitto(mosquittoOr(skip));
  const large = Buffer.alloc(8 * 1024 * 1024 + 1);
  await old.publishAsync("large/0", large, { retain: true });
  for (const [topic, payload] of [
    ["large/1", large],
    ["n".repeat(1_025), "long"],
    ["lamp", "old"],
    ["door", "shut"],
  ] as const)
    await old.publishAsync(topic, payload, { qos: 1, retain: true });
  await fetch(`${node.url}/topics/lamp/messages?retain=true`, { method: "POST", body: "new" });
  const lamp = async () =>
    ((await (await fetch(`${node.url}/topics/lamp/retained`)).json()) as { payload: string }).payload;
  const { code, out, notes } = await site.import(flags);
  expect([code, await lamp()]).toEqual([1, "new"]);
  expect(out).toContain("brought 1 retained message\n");
  expect(notes).toMatch(/another retained message in "lamp", which stays; --replace/);
  expect(notes).toMatch(/"large\/0" was not stored: .*max-payload-bytes/);
  expect(notes).toMatch(/"large\/1" was not stored: .*payload/);
  expect(notes).toMatch(/"n+" was not stored: .*1,024 bytes/);
  await site.import([...flags, "--replace"]);
  expect(await lamp()).toBe("old");
});

it("`import mosquitto --from` explains a wrong address, password or certificate, and changes nothing", async ({
  skip,
}) => {
  const program = mosquittoOr(skip);
  const plain = await freePort(4);
  const [secure, mutual, closed] = [plain + 1, plain + 2, plain + 3];
  const tls = "cafile @/certs/ca.pem\ncertfile @/certs/server.pem\nkeyfile @/certs/server.key";
  const site = new Site({
    "mosquitto.conf": `${OWN_ACCOUNT}\npassword_file @/passwd\nacl_file @/acl\nlistener ${plain} 127.0.0.1
listener ${secure} 127.0.0.1\n${tls}\nlistener ${mutual} 127.0.0.1\n${tls}\nrequire_certificate true\nuse_identity_as_username true\n`,
    acl: "user ann\ntopic home/#\nuser reader\ntopic read #\n",
    password: "s3cr:et@\n",
  });
  const other = new Site();
  await site.certify("reader");
  await other.certify();
  site.addUsers({ ann: "s3cret" });
  await startMosquitto(program, site.path("mosquitto.conf"), mutual);
  const cases = [
    [[`mqtt://127.0.0.1:${closed}`], /nothing listens there; check the host and the port/],
    [[`127.0.0.1:${plain}`], /must be mqtt:\/\/HOST:PORT/],
    [[`mqtt://127.0.0.1:${plain}`], /requires authentication; name a user/],
    [
      [`mqtt://ann@127.0.0.1:${plain}`, "--from-password-file", site.path("password")],
      /refuses the credentials of ann; check/,
    ],
    [[`mqtt://ann:s3cret@127.0.0.1:${secure}`], /a TLS port needs mqtts:\/\//],
    [[`mqtts://ann:s3cret@127.0.0.1:${plain}`], /check that the port is for mqtts|does not speak TLS/],
    [
      [`mqtts://ann:s3cret@127.0.0.1:${secure}`, "--from-ca", other.path("certs/ca.pem")],
      /CA is not trusted here; name it with --from-ca FILE,/,
    ],
    [[`mqtts://127.0.0.1:${mutual}`], /--from-cert/],
  ] as const;
  for (const [flags, message] of cases) {
    const { code, all } = await site.import(["--from", ...flags]);
    expect(all).toMatch(message);
    expect([code === 0, all.includes("s3cr"), existsSync(site.path("jangada.yaml"))]).toEqual([
      false,
      false,
      false,
    ]);
  }
  const asAnn = await site.import(["--dry-run", "--from", `mqtts://ann:s3cret@127.0.0.1:${secure}`]);
  expect(asAnn.notes).toMatch(/ACL may hide retained messages from "ann"; to bring all/);
  const byCertificate = [
    "--from",
    `mqtts://127.0.0.1:${mutual}`,
    "--from-cert",
    site.path("certs/clients/reader.pem"),
  ];
  expect((await site.import(["--dry-run", ...byCertificate])).out).toContain("read 0 retained messages");
  expect(existsSync(site.path("data"))).toBe(false);
});
