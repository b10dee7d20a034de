/** Tests that a token, or a login service's response with an expiry, cannot plan messages beyond its end. */
import { expect, test } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { answerTo, basic, NOT_AUTHORIZED, withFunction } from "../access/login-stage.ts";
import { bearer, openShop, signed } from "../access/revocation-stage.ts";
import { jangada } from "../cli/in-process.ts";
import { tokenOf } from "../clients/closed-node.ts";
import { clientAt, edgeOf, secretFile, started } from "../edges/stage.ts";
import { ask } from "../http/access/closed-host.ts";

const PUBLISH = "POST /topic/messages?topic=rooms/card";
const NDJSON = { "content-type": "application/x-ndjson" };
const CARD = { topic: "rooms/card", payload: "x" };
const STEP = "jangada issuer set shop --allow-delayed";

/** Every HTTP request that plans a message for more than ten minutes ahead. */
const TOO_LATE: readonly (readonly [line: string, body: object, headers?: object])[] = [
  [`${PUBLISH}&delay=11m`, {}],
  [`${PUBLISH}&delay=11m&ack=none`, {}],
  [`${PUBLISH}&at=${Date.now() + 86_400_000}`, {}],
  [`${PUBLISH}&every=1s&key=k`, {}],
  [`${PUBLISH}&cron=*+*+*+*+*&key=k`, {}],
  [`${PUBLISH}&delay=11m`, {}, NDJSON],
  ["POST /topic/records?topic=rooms/card&delay=11m", { payload: "x" }, NDJSON],
  ["POST /transactions", { publish: [CARD, { ...CARD, delay: "11m" }] }],
  ["POST /transactions", { publish: [{ ...CARD, every: "1h", key: "k" }] }],
];

async function cookieOf(url: string, credentials: Record<string, string>) {
  const { headers } = await ask(url, "POST /login", credentials);
  return { cookie: headers.get("set-cookie")!.split(";")[0]! };
}

test.each(["a member", "an edge"])(
  "at %s, a token and its cookie cannot plan beyond their expiry, unless the issuer allows it",
  async (place) => {
    const clusterSecretFile = secretFile();
    const member = await started({ clusterSecretFile });
    const admin = await openShop(member, { adminGroup: "owners" });
    await admin.trust({ allowDelayed: true, sharedUsers: true }, "trusted");
    await admin.trust({ forbidDelayed: true, sharedUsers: true }, "strict");
    const node = place === "an edge" ? await edgeOf([member], { clusterSecretFile }) : member;
    const token = bearer(await signed("ana"));

    for (const credentials of [token, await cookieOf(node.url, token)])
      for (const [line, body, headers] of TOO_LATE)
        expect((await ask(node.url, line, { ...credentials, ...headers }, body)).json, line).toMatchObject({
          code: "not_authorized",
          detail: expect.stringContaining(STEP),
        });
    expect((await admin.call("GET /delayed")).delayed).toEqual([]);
    expect(await admin.payloadsIn("rooms/card")).toEqual([]);

    for (const timing of ["delay=9m", `at=${Date.now() + 60_000}`, "at=2020-01-01T00:00:00Z"])
      expect((await ask(node.url, `${PUBLISH}&${timing}`, token, {})).status, timing).toBe(201);
    const strict = bearer(await signed("cy", { iss: "strict" }));
    expect((await ask(node.url, `${PUBLISH}&delay=1s`, strict, {})).status).toBe(403);
    for (const claims of [{ groups: ["owners"] }, { iss: "trusted" }])
      for (const [line, body, headers] of TOO_LATE) {
        const credentials = { ...bearer(await signed("bia", claims)), ...headers };
        expect((await ask(node.url, line, credentials, body)).status, line).toBeLessThan(300);
      }
  },
);

test("an MQTT 5 client is told of the refusal, and an MQTT 3.1.1 client's message becomes a dead letter", async () => {
  const node = await started();
  const admin = await openShop(node);
  const login = { username: "ana", password: await signed("ana") };
  const device = await clientAt(node, login);
  const reasons: unknown[] = [];
  device.on("packetreceive", (packet) => {
    if (packet.cmd === "puback" || packet.cmd === "pubrec") reasons.push(packet.properties?.reasonString);
  });
  const properties = { userProperties: { "jangada-every": "1s", "jangada-key": "k" } };
  for (const [delay, options] of [
    ["11m", { qos: 1 }],
    ["11m", { qos: 2 }],
    ["0", { qos: 1, properties }],
  ] as const)
    await expect(device.publishAsync(`$delayed/${delay}/rooms/card`, "x", options)).rejects.toMatchObject({
      code: NOT_AUTHORIZED,
    });
  expect(reasons).toEqual(Array(3).fill(expect.stringContaining(STEP)));

  const older = await clientAt(node, { ...login, protocolVersion: 4 });
  for (const qos of [1, 2] as const) await older.publishAsync("$delayed/11m/rooms/card", "x", { qos });
  await older.publishAsync("$delayed/9m/rooms/card", "in time", { qos: 2 });
  expect((await admin.call("GET /consumers/$schema/dead")).jobs).toHaveLength(2);
  expect((await admin.call("GET /delayed")).delayed).toMatchObject([{ bytes: "in time".length }]);
  older.end(true);
});

test.each([
  ["an expiry", {}, 600, 403],
  ["an expiry, and --login-allow-delayed", { loginAllowDelayed: true }, 600, 201],
  ["no expiry", {}, undefined, 201],
])("a schedule from a login service's user with %s", async (_, settings, expiresIn, status) => {
  const { node } = await withFunction(settings, (question) => ({ ...answerTo(question)!, expiresIn }));
  const publish = (timing: string) =>
    ask(node.url, `POST /topic/messages?topic=home/ana/a&${timing}`, basic("ana"), {});
  const response = await publish("every=1h&key=k");
  expect(response.status).toBe(status);
  expect(JSON.stringify(response.json).includes("--login-allow-delayed")).toBe(status === 403);
  expect((await publish("delay=9m")).status).toBe(201);
});

test("a user with a stored password may schedule, also with a cookie", async () => {
  const node = await started();
  const admin = await openShop(node);
  await admin.call("POST /access/users", { name: "ana", password: "a long password" });
  const cookie = await cookieOf(node.url, basic("ana", "a long password"));
  expect((await ask(node.url, `${PUBLISH}&every=1h&key=k`, cookie, {})).status).toBe(201);
});

test("a will is published when its token expires, also after a will delay", async () => {
  const node = await started();
  const admin = await openShop(node);
  const password = await tokenOf("ana", 3);
  for (const willDelayInterval of [0, 1])
    await clientAt(node, {
      username: "ana",
      password,
      properties: { sessionExpiryInterval: 60 },
      will: {
        topic: "rooms/gone",
        payload: Buffer.from(`after ${willDelayInterval}`),
        qos: 1,
        properties: { willDelayInterval },
      },
    });
  await expect
    .poll(() => admin.payloadsIn("rooms/gone"), { timeout: 15_000 })
    .toEqual(["after 0", "after 1"]);
}, 30_000);

test("the client and the CLI publish with `event` and `end` although the issuer forbids delayed messages", async () => {
  const node = await started();
  const admin = await openShop(node, { forbidDelayed: true });
  const token = await signed("ana");
  const client = new Jangada(node.url, { token });
  await client.publish("rooms/card", "1", { event: "typed" });
  await client.publishBatch("rooms/card", ["2"], { end: true });
  await client.close();
  await jangada(`pub rooms/card 3 --event typed --end --url ${node.url}`, { JANGADA_TOKEN: token });
  expect(await admin.payloadsIn("rooms/card")).toEqual(["1", "2", "3"]);
});
