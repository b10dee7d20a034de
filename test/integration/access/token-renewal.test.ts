/** Tests on real nodes that an MQTT 5 client renews its token without reconnecting. */
import mqtt, { type IClientOptions, type MqttClient } from "mqtt";
import { generate } from "mqtt-packet";
import { expect, onTestFinished, test } from "vitest";
import { eventually } from "../../support/eventually.ts";
import type { TestNode } from "../../support/test-node.ts";
import { readText } from "../../tidy/source.ts";
import {
  asLocalAdministrator,
  clientAt,
  edgeOf,
  post,
  type Settings,
  secretFile,
  started,
  subscribed,
} from "../edges/stage.ts";
import { adminOf, signed } from "./revocation-stage.ts";

const WILL = { topic: "wills/ana", payload: Buffer.from("gone"), qos: 1, retain: false } as const;
const PERSISTENT = { clean: false, clientId: "ana", properties: { sessionExpiryInterval: 600 } };

const tokenFor = (filters: string[], claims: object = {}, user = "ana") =>
  signed(user, { grants: [...filters, "wills/ana"].map((filter) => `read,write:${filter}`), ...claims });
const proofOf = (token: string) => ({
  authenticationMethod: "token",
  authenticationData: Buffer.from(token),
});

async function stage(settings: Settings = {}) {
  const node = await started(settings);
  const admin = adminOf(node);
  await eventually(() => admin.trust({ grantsClaim: "grants" }));
  const publish = async (topic: string, payload: string) =>
    expect((await post(node, topic, payload, asLocalAdministrator(node))).ok).toBe(true);
  return { node, admin, publish };
}

function connect(node: TestNode, token: string, options: IClientOptions = {}): Promise<MqttClient> {
  const properties = { ...options.properties, ...proofOf(token) };
  return clientAt(node, { protocolVersion: 5, reconnectPeriod: 0, will: WILL, ...options, properties });
}

/** Sends AUTH, and returns "renewed" or the reason code of the DISCONNECT. */
function renew(client: MqttClient, token: string, method = "token"): Promise<string | number | undefined> {
  const properties = { ...proofOf(token), authenticationMethod: method };
  client.stream.write(generate({ cmd: "auth", reasonCode: 0x19, properties }, { protocolVersion: 5 }));
  return new Promise((resolve) =>
    client.on("packetreceive", (packet) => {
      if (packet.cmd === "auth" && packet.reasonCode === 0) resolve("renewed");
      if (packet.cmd === "disconnect") resolve(packet.reasonCode);
    }),
  );
}

test.each([
  ["a member", "clean"],
  ["a member", "persistent"],
  ["an edge", "persistent"],
  ["a node with a worker", "clean"],
])("at %s, the new grants apply to a %s session, and no message is lost", async (place, session) => {
  const clusterSecretFile = secretFile();
  const {
    node: member,
    admin,
    publish,
  } = await stage({ clusterSecretFile, workers: Number(/worker/.test(place)) });
  const node = place === "an edge" ? await edgeOf([member], { clusterSecretFile }) : member;
  const client = await connect(
    node,
    await tokenFor(["rooms/kept", "rooms/left"]),
    session === "clean" ? {} : PERSISTENT,
  );
  const received = await subscribed(client, "rooms/+");
  const kept = Array.from({ length: 60 }, (_, at) => `kept ${at}`);
  const publishing = (async () => {
    for (const payload of kept) await publish("rooms/kept", payload);
  })();
  for (const extra of ["a", "b", "c"])
    expect(await renew(client, await tokenFor(["rooms/kept", `rooms/${extra}`]))).toBe("renewed");
  await publishing;
  await publish("rooms/left", "left");
  await expect(client.publishAsync("rooms/left", "mine", { qos: 1 })).rejects.toMatchObject({ code: 0x87 });
  await client.publishAsync("rooms/c", "joined", { qos: 1 });
  await expect.poll(() => received).toEqual([...kept, "joined"]);
  expect(await admin.payloadsIn(WILL.topic)).toEqual([]);
});

test("the connection outlives its first token, and ends with the second", async () => {
  const { node, admin } = await stage();
  const nowSeconds = Math.floor(Date.now() / 1_000);
  const client = await connect(node, await tokenFor([], { exp: nowSeconds + 4 }));
  const closedAtMs = new Promise((resolve) => client.once("close", () => resolve(Date.now())));
  expect(await renew(client, await tokenFor([], { exp: nowSeconds + 5 }))).toBe("renewed");
  expect(await closedAtMs).toBeGreaterThanOrEqual(1_000 * (nowSeconds + 5));
  await expect.poll(() => admin.payloadsIn(WILL.topic)).toEqual(["gone"]);
});

test("after a renewal, only the new token's revocation ends the connection and its presence", async () => {
  const { node, admin } = await stage();
  const userProperties = { "jangada-presence": "rooms/ana" };
  const client = await connect(node, await tokenFor(["rooms/ana"], { jti: "old" }), {
    properties: { userProperties },
  });
  await expect.poll(() => admin.payloadsIn("rooms/ana")).toHaveLength(1);
  expect(await renew(client, await tokenFor(["rooms/ana"], { jti: "new" }))).toBe("renewed");
  await admin.revoke({ id: "old" });
  await client.publishAsync(WILL.topic, "alive", { qos: 1 });
  expect(await admin.payloadsIn("rooms/ana")).toHaveLength(1);
  await admin.revoke({ id: "new" });
  await expect.poll(() => client.connected).toBe(false);
  await expect.poll(() => admin.payloadsIn("rooms/ana")).toHaveLength(2);
  expect(await admin.payloadsIn(WILL.topic)).toEqual(["alive"]);
});

test("an offline session collects what its renewed token may read", async () => {
  const { node, publish } = await stage();
  const client = await connect(node, await tokenFor(["rooms/a"]), PERSISTENT);
  await subscribed(client, "rooms/+");
  const token = await tokenFor(["rooms/b"]);
  await renew(client, token);
  await client.endAsync();
  for (const room of ["a", "b"]) await publish(`rooms/${room}`, room);
  const received: string[] = [];
  const customHandleAcks: IClientOptions["customHandleAcks"] = (_topic, payload, _packet, respond) => {
    received.push(String(payload));
    respond(0);
  };
  await connect(node, await tokenFor(["rooms/#"]), { ...PERSISTENT, customHandleAcks });
  await expect.poll(() => received).toEqual(["b"]);
});

test("a group's messages wait while its worker's token may not read them", async () => {
  const { node, publish } = await stage();
  const client = await connect(node, await tokenFor(["jobs/#"]));
  const received = await subscribed(client, "$share/g/jobs/#");
  await renew(client, await tokenFor(["jobs/a"]));
  for (const kind of ["b", "a"]) await publish(`jobs/${kind}`, kind);
  await expect.poll(() => received).toEqual(["a"]);
  await renew(client, await tokenFor(["jobs/#"]));
  await expect.poll(() => received).toEqual(["a", "b"]);
});

test("another user's token, a revoked or forged one, and another method end the connection", async () => {
  const { node, admin } = await stage();
  await admin.revoke({ id: "revoked" });
  const outcomeOf = async (token: string, method?: string) =>
    renew(await connect(node, await tokenFor([])), token, method);
  expect(await outcomeOf(await tokenFor([], {}, "eve"))).toBe(0x87);
  expect(await outcomeOf(await tokenFor([], { jti: "revoked" }))).toBe(0x87);
  expect(await outcomeOf(`${await tokenFor([])}A`)).toBe(0x87);
  expect(await outcomeOf(await tokenFor([]), "other")).toBe(0x82);
});

test("a login service's token is renewed too", async () => {
  const node = await started({}, ({ token }) => ({ user: "ana", grants: [`read,write:rooms/${token}`] }));
  const client = await connect(node, "a");
  expect(await renew(client, "b")).toBe("renewed");
  await client.publishAsync("rooms/b", "hello", { qos: 1 });
  await expect(client.publishAsync("rooms/a", "hello", { qos: 1 })).rejects.toMatchObject({ code: 0x87 });
});

test("an open node accepts any token", async () => {
  expect(await renew(await connect(await started(), "any"), "other")).toBe("renewed");
});

test("the manual's recipe for MQTT.js renews the token, and reconnects with the new one", async () => {
  const { node, admin } = await stage();
  const recipe = /Renewing a token over MQTT.*?```js\n(.*?)```/s.exec(
    readText("docs/security/tokens.md"),
  )![1]!;
  const body = `return (async () => { ${recipe.replace(/^import .*/gm, "")} return { client, renew }; })()`;
  let tokens = 0;
  const fetchToken = () => tokenFor([`rooms/${++tokens}`], { jti: `${tokens}` });
  const run = new Function("mqtt", "generate", "url", "fetchToken", body);
  const { client, renew } = await run(mqtt, generate, `mqtt://127.0.0.1:${node.mqttPort}`, fetchToken);
  onTestFinished(() => client.endAsync(true));

  await client.publishAsync("rooms/1", "first", { qos: 1 });
  await renew();
  await client.publishAsync("rooms/2", "renewed", { qos: 1 });
  await admin.revoke({ id: "1" });
  client.stream.destroy();
  await client.publishAsync("rooms/2", "reconnected", { qos: 1 });
  expect(await admin.payloadsIn("rooms/2")).toEqual(["renewed", "reconnected"]);
});

test("an MQTT 3.1.1 client changes its token by reconnecting, without a will or a loss", async () => {
  const { node, admin, publish } = await stage();
  const options = async () =>
    ({
      protocolVersion: 4,
      clientId: "ana",
      clean: false,
      will: WILL,
      username: "ana",
      password: await tokenFor(["rooms/a"]),
    }) as const;
  const first = await clientAt(node, await options());
  await first.subscribeAsync("rooms/a", { qos: 1 });
  await first.endAsync();
  await publish("rooms/a", "meanwhile");

  const second = mqtt.connect(`mqtt://127.0.0.1:${node.mqttPort}`, await options());
  onTestFinished(() => second.endAsync(true));
  const payload = await new Promise((resolve) => second.once("message", (_topic, it) => resolve(String(it))));
  expect(payload).toBe("meanwhile");
  expect(await admin.payloadsIn(WILL.topic)).toEqual([]);
});
