/** Tests grants such as `read,write:rooms/7` on real nodes, and the sizes that docs/reference/identity-providers.md gives. */
import { randomUUID } from "node:crypto";
import { expect, test } from "vitest";
import { RSA } from "../../unit/security/provider.ts";
import { asLocalAdministrator, clientAt, post, streamAt, subscribed } from "../edges/stage.ts";
import { ask } from "../http/access/closed-host.ts";
import { asObjects, bearer, boards, expectDocumentedFit, nodeWithIssuer, tokenWith } from "./boards.ts";
import { ANA, basic, NOT_AUTHORIZED, withFunction } from "./login-stage.ts";

const SESSION = { clientId: "phone", clean: false, properties: { sessionExpiryInterval: 600 } };

test("200 boards with three permissions fit into a token of 12 KB, which works over HTTP, SSE and MQTT", async () => {
  const node = await nodeWithIssuer();
  const token = await tokenWith(boards(200));
  expect(token.length).toBeLessThan(12_000);
  expect(Math.round(token.length / 1_000), "the size in docs/reference/identity-providers.md").toBe(10);
  const [first, last, foreign] = ["boards/100/a", "boards/299/a", "boards/300/a"];
  const administrator = asLocalAdministrator(node);
  const login = { username: "ana", password: token };

  const stream = await streamAt(node, "topic=boards/%2B/%23&publisher=true", bearer(token));
  const device = await clientAt(node, { ...SESSION, ...login });
  const received = await subscribed(device, "boards/+/#");
  expect((await post(node, foreign, "foreign", bearer(token))).status).toBe(403);
  await expect(device.publishAsync(foreign, "foreign", { qos: 1 })).rejects.toMatchObject({
    code: NOT_AUTHORIZED,
  });
  await post(node, foreign, "hidden", administrator);
  await post(node, first, "http", bearer(token));
  await device.publishAsync(last, "mqtt", { qos: 1 });
  await expect.poll(() => received).toEqual(["http", "mqtt"]);
  expect((await stream.count(2)).data.map((data) => JSON.parse(data))).toMatchObject([
    { payload: "http", publisher: { user: "ana" } },
    { payload: "mqtt", publisher: { user: "ana" } },
  ]);
  const history = (topic: string) => ask(node.url, `GET /topic/messages?topic=${topic}`, bearer(token));
  expect([(await history(last)).status, (await history(foreign)).status]).toEqual([200, 403]);

  await device.endAsync();
  const offline = Array.from({ length: 202 }, (_, at) => `boards/${99 + at}/a`);
  for (const topic of offline) await post(node, `${topic}&qos=1`, topic, administrator);
  const backlog = new Set<string>();
  await clientAt(node, {
    ...SESSION,
    ...login,
    customHandleAcks: (_topic, payload, _packet, done) => {
      if (String(payload).startsWith("boards/")) backlog.add(String(payload));
      done(0);
    },
  });
  await post(node, `${first}&qos=1`, "boards/end", administrator);
  await expect.poll(() => [...backlog]).toEqual([...offline.slice(1, -1), "boards/end"]);
});

test("a login service can return the most and longest strings that the limits allow", async () => {
  const filters = Array.from({ length: 256 }, (_, at) => `boards/${at}`.padEnd(64, "x"));
  const grants = filters.map((filter) => `read,write,publisher:${filter}`);
  const { node } = await withFunction({}, () => ({ user: "ana", grants }));
  const device = await clientAt(node, { ...SESSION, ...ANA });
  const received = await subscribed(device, "boards/+");
  await post(node, filters[0]!, "http", basic("ana"));
  await device.publishAsync(filters[255]!, "mqtt", { qos: 1 });
  await expect.poll(() => received).toEqual(["http", "mqtt"]);
  expect((await post(node, "boards/other", "foreign", basic("ana"))).status).toBe(403);
});

test("nine boards that need six objects each exceed nginx's default, and take under half of it as strings", async () => {
  const node = await nodeWithIssuer();
  const grants = Array.from({ length: 9 }, () => `teams/${randomUUID()}/boards/${randomUUID()}`).flatMap(
    (board) => ["cards", "cursors"].map((part) => `read,write,publisher:${board}/${part}/#`),
  );
  const [long, short] = [await tokenWith(asObjects(grants)), await tokenWith(grants)];
  expect(long.length).toBeGreaterThan(8_192);
  expect(short.length).toBeLessThan(4_096);
  const permissionsOf = async (token: string) => {
    const { read, write, publisher } = (await ask(node.url, "GET /login", bearer(token))).json;
    return [read, write, publisher];
  };
  expect((await permissionsOf(short)).flat()).toHaveLength(54);
  expect(await permissionsOf(short)).toEqual(await permissionsOf(long));
});

test.each([
  ["a string", "read,write:boards/7/#"],
  ["a list of strings", ["read:boards/7/#", "write:boards/7/#"]],
])("a claim that is %s, as from Entra, gives its permissions", async (_form, grants) => {
  const node = await nodeWithIssuer();
  const headers = bearer(await RSA.sign({ grants }));
  expect((await post(node, "boards/7/a", "own", headers)).ok).toBe(true);
  expect((await ask(node.url, "GET /topic/messages?topic=boards/7/a", headers)).status).toBe(200);
  expect((await post(node, "boards/8/a", "foreign", headers)).status).toBe(403);
});

test("the node logs a warning about a token with two grants in one string", async () => {
  const node = await nodeWithIssuer();
  expect((await post(node, "b", "x", bearer(await tokenWith("read:a write:b")))).status).toBe(403);
  expect(node.lines).toContainEqual(
    expect.objectContaining({ reason: expect.stringContaining("send several as a list") }),
  );
});

test.each([
  ["a node", "GET /login"],
  ["a session cookie", "POST /login"],
])("the manual says how many boards fit into %s", async (row, route) => {
  const node = await nodeWithIssuer();
  await expectDocumentedFit(
    row,
    async (grants) => (await ask(node.url, route, bearer(await tokenWith(grants)))).status === 200,
  );
});

test("the manual says how many boards fit into Firebase's custom claims", () =>
  expectDocumentedFit("Firebase", async (grants) => JSON.stringify({ grants }).length <= 1_000));
