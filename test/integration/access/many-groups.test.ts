/** Tests that a real node accepts a JWT with as many group ids as Microsoft Entra sends. */
import { randomBytes, randomUUID } from "node:crypto";
import { connect } from "mqtt";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { RSA } from "../../unit/security/provider.ts";
import { Admin } from "../clients/closed-node.ts";
import { ask, type Headers } from "../http/access/closed-host.ts";
import { mqttAt, startTlsNode } from "../tls/support.ts";

const { node, close } = await startTlsNode();
afterAll(close);
const admin = await Admin.close(`http://${node.http}`);
const issuer = { audience: "broker", algorithms: ["RS256"], keys: [RSA.jwk], groupsClaim: "groups" };
await admin.ask("PUT", "/access/issuers?name=idp", issuer);

async function member(count: number) {
  const ids = Array.from({ length: count }, () => randomUUID());
  // The `aio` claim pads the token to the size of a real one from Microsoft Entra.
  const token = await RSA.sign({ sub: randomUUID(), groups: ids, aio: randomBytes(450).toString("hex") });
  const bearer = { authorization: `Bearer ${token}` };
  const answer = await ask(admin.url, "POST /login", bearer);
  const [cookie = ""] = (answer.headers.get("set-cookie") ?? "").split(";");
  return { first: `@${ids[0]}`, last: `@${ids.at(-1)}`, token, bearer, answer, cookie: { cookie } };
}

const publish = async (topic: string, headers: Headers): Promise<number> =>
  (await ask(admin.url, `POST /topic/messages?topic=${topic}`, headers, `"to ${topic}"`)).status;

test.each([75, 200])(
  "with %i group ids in a token, its login cookie has the same permissions as the token",
  async (count) => {
    const { first, last, bearer, answer, cookie } = await member(count);
    expect(answer.status).toBe(200);
    expect(answer.headers.get("set-cookie")?.length).toBeLessThanOrEqual(4_096);
    await admin.grant(first, `${count}/a`, ["read", "write"]);
    await admin.grant(`@${randomUUID()}`, `${count}/foreign`, ["read", "write"]);
    const statuses = (headers: Headers): Promise<number[]> =>
      Promise.all(["a", "b", "foreign"].map((topic) => publish(`${count}/${topic}`, headers)));
    for (const headers of [bearer, cookie]) expect(await statuses(headers)).toEqual([201, 403, 403]);
    expect((await ask(admin.url, "GET /login", cookie)).json).toMatchObject({ groups: [first] });

    const stream = await fetch(`${admin.url}/topic/stream?topic=${count}/%23`, { headers: cookie });
    expect(stream.status).toBe(200);
    let received = "";
    const collect = new WritableStream({
      write: (chunk) => {
        received += Buffer.from(chunk);
      },
    });
    const ended = stream.body?.pipeTo(collect).catch(() => {});
    await admin.grant(last, `${count}/b`, ["read", "write"]);
    for (const headers of [bearer, cookie]) expect(await statuses(headers)).toEqual([201, 201, 403]);
    await eventually(() => expect(received).toContain(`to ${count}/b`));
    await admin.revoke(last, `${count}/b`);
    await ended;
  },
);

test("a browser that has a large cookie can log in again and log out", async () => {
  const { bearer, cookie } = await member(200);
  const browser = { ...bearer, ...cookie, "user-agent": "x".repeat(700) };
  expect((await ask(admin.url, "POST /login", browser)).status).toBe(200);
  expect((await ask(admin.url, "GET /topics", cookie)).status).toBe(200);
  expect((await ask(admin.url, "POST /logout", cookie)).status).toBe(204);
  expect((await ask(admin.url, "GET /topics", cookie)).status).toBe(401);
});

test("a login cookie gets a 401 if its hashes of the user's groups are missing or copied from another cookie", async () => {
  const [one, other] = [await member(200), await member(200)];
  const [body, signature, digests] = one.cookie.cookie.split(".");
  expect(digests).toBeDefined();
  for (const parts of [
    [body, signature],
    [body, signature, other.cookie.cookie.split(".")[2]],
  ])
    expect((await ask(admin.url, "GET /topics", { cookie: parts.join(".") })).status).toBe(401);
});

test("a persistent session that logged in with a token gets the messages that its groups may read, even from while it was offline", async () => {
  const { first, last, token, bearer } = await member(200);
  await admin.grant(first, "kept/a", ["read", "write"]);
  const options = {
    username: "any",
    password: token,
    clientId: "kept",
    clean: false,
    properties: { sessionExpiryInterval: 600 },
  };
  const before = await mqttAt(`mqtt://${node.mqtt}`, options);
  await before.subscribeAsync("kept/#", { qos: 1 });
  await before.endAsync();
  await admin.grant(last, "kept/b", ["read", "write"]);
  expect(await publish("kept/b", bearer)).toBe(201);
  const after = connect(`ws://${node.http}`, { ...options, protocolVersion: 5, reconnectPeriod: 0 });
  onTestFinished(() => void after.end(true));
  expect(await new Promise((resolve) => after.once("message", resolve))).toBe("kept/b");
});
