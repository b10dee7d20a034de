/** Tests that an issuer can keep its tokens away from delayed messages and schedules. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { quoted } from "../../../common/format.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { jangada } from "../cli/in-process.ts";
import { KEY } from "../clients/closed-node.ts";
import { clientAt, edgeOf, post, secretFile, started } from "../edges/stage.ts";
import { ask } from "../http/access/closed-host.ts";
import { NOT_AUTHORIZED } from "./login-stage.ts";
import { bearer, openShop, signed } from "./revocation-stage.ts";

const PUBLISH = "POST /topic/messages?topic=rooms/card";
const NDJSON = { "content-type": "application/x-ndjson" };
const CARD = { topic: "rooms/card", payload: "x" };

/** Every HTTP request that creates, lists or cancels a delayed message. */
const REQUESTS: readonly (readonly [line: string, body?: object, headers?: object])[] = [
  [`${PUBLISH}&delay=1h`, {}],
  [`${PUBLISH}&delay=1h&ack=none`, {}],
  [`${PUBLISH}&at=2020-01-01T00:00:00Z`, {}],
  [`${PUBLISH}&retain=true&every=1s&key=k`, {}],
  [`${PUBLISH}&cron=0+3+*+*+*&key=backend`, {}],
  [`${PUBLISH}&delay=1h`, {}, NDJSON],
  ["POST /topic/records?topic=rooms/card&delay=1h", { payload: "x" }, NDJSON],
  ["POST /transactions", { publish: [CARD, { ...CARD, delay: "1h" }] }],
  ["POST /transactions", { publish: [{ ...CARD, every: "1s", key: "k" }] }],
  ["GET /delayed"],
  ["DELETE /delayed?topic=rooms/card&key=backend"],
  ["DELETE /delayed/all?topic=rooms/card&preview=true"],
  ["DELETE /delayed/all?topic=rooms/card"],
];

test.each(["a member", "an edge"])(
  "at %s, a token cannot create, list or cancel delayed messages if its issuer forbids them",
  async (place) => {
    const clusterSecretFile = secretFile();
    const member = await started({ clusterSecretFile });
    const admin = await openShop(member, { forbidDelayed: true, adminGroup: "owners" });
    await admin.trust({ allowDelayed: true, sharedUsers: true }, "other");
    const node = place === "an edge" ? await edgeOf([member], { clusterSecretFile }) : member;
    await admin.call(`${PUBLISH}&delay=1h&key=backend`, {});
    const before = await admin.call("GET /delayed");
    const token = await signed("ana");
    const cookie = (await ask(node.url, "POST /login", bearer(token))).headers
      .get("set-cookie")!
      .split(";")[0]!;

    for (const credentials of [bearer(token), { cookie }])
      for (const [line, body, headers] of REQUESTS)
        expect((await ask(node.url, line, { ...credentials, ...headers }, body)).json, line).toMatchObject({
          code: "not_authorized",
          detail: expect.stringContaining("--forbid-delayed"),
        });
    const device = await clientAt(node, { username: "ana", password: token });
    const reasons: unknown[] = [];
    device.on("packetreceive", (packet) => {
      if (packet.cmd === "puback" || packet.cmd === "pubrec") reasons.push(packet.properties?.reasonString);
    });
    const properties = { userProperties: { "jangada-every": "1s", "jangada-key": "backend" } };
    for (const options of [{ qos: 1 }, { qos: 2 }, { qos: 1, properties }] as const)
      await expect(device.publishAsync("$delayed/60/rooms/card", "x", options)).rejects.toMatchObject({
        code: NOT_AUTHORIZED,
      });
    expect(reasons).toEqual(Array(3).fill(expect.stringContaining("--forbid-delayed")));
    await device.publishAsync("$delayed/60/rooms/card", "x", { qos: 0 });

    await device.publishAsync("rooms/card", "mqtt", { qos: 1 });
    expect((await post(node, "rooms/card", "http", bearer(token))).ok).toBe(true);
    expect(await admin.payloadsIn("rooms/card")).toEqual(["mqtt", "http"]);
    expect(await admin.call("GET /delayed")).toEqual(before);

    for (const claims of [{ groups: ["owners"] }, { iss: "other" }])
      for (const [line, body, headers] of REQUESTS) {
        const credentials = bearer(await signed("bia", claims));
        expect((await ask(node.url, line, { ...credentials, ...headers }, body)).status, line).toBeLessThan(
          300,
        );
      }
  },
);

test("`issuer add --forbid-delayed --revoker` stops existing schedules, and is listed, audited and exported", async () => {
  const node = await started();
  const admin = await openShop(node, { allowDelayed: true });
  await post(node, "rooms/card&every=1s&key=k", "mine", bearer(await signed("ana")));
  const [keys, file] = ["keys.json", "access.yaml"].map((name) => join(testDirectory("issuer"), name));
  writeFileSync(keys!, JSON.stringify(KEY));
  const run = (line: string) => jangada(line, { JANGADA_DATA_DIR: node.dataDir });
  const add = `issuer add shop --audience jangada --algorithms HS256 --keys ${quoted(keys!)}`;

  expect((await run(`${add} --forbid-delayed --revoker @backends`)).notes).toContain(
    "such as k of rooms/card",
  );
  const { length } = await admin.payloadsIn("rooms/card");
  await admin.outwait("2s");
  expect(await admin.payloadsIn("rooms/card")).toHaveLength(length);
  expect((await run("issuer ls")).out).toContain("no delayed messages\trevoker: @backends");
  expect(node.lines.flatMap(({ changes }) => changes)).toContain(
    "set issuer shop: @backends may revoke tokens, no delayed messages",
  );

  const exported = (await run("access export")).out;
  const issuers = await admin.call("GET /access/issuers");
  expect(exported).toContain("forbidDelayed: true");
  writeFileSync(file!, exported);
  const { notes } = await run(add);
  expect(notes).toContain("keeps --forbid-delayed");
  expect(notes).toContain("@backends may no longer revoke its tokens");
  await run(`access apply ${quoted(file!)}`);
  expect(await admin.call("GET /access/issuers")).toEqual(issuers);
}, 30_000);
