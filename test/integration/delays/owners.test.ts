/** Tests that only a delayed message's owner or an administrator lists, replaces or cancels it. */
import { expect, test } from "vitest";
import type { TestNode } from "../../support/test-node.ts";
import { adminOf, bearer, openShop, signed } from "../access/revocation-stage.ts";
import { jangada } from "../cli/in-process.ts";
import { clientAt, edgeOf, secretFile, started } from "../edges/stage.ts";
import { ask } from "../http/access/closed-host.ts";

const PUBLISH = "POST /topic/messages?topic=rooms/auction&key=close";
const CANCEL = "DELETE /delayed?topic=rooms/auction&key=close";

async function userAt({ url }: TestNode, name: string) {
  const credentials = bearer(await signed(name));
  return (line: string, body?: object) => ask(url, line, credentials, body);
}

const usersIn = ({ delayed }: { delayed: { user: string }[] }): string[] => delayed.map(({ user }) => user);

test.each(["a member", "an edge"])(
  "at %s, a bidder cannot list, replace or cancel the back end's delayed message",
  async (place) => {
    const clusterSecretFile = secretFile();
    const member = await started({ clusterSecretFile });
    const admin = await openShop(member);
    await admin.call("POST /access/grants", { to: "bidder", rights: ["read"], filter: "$SYS/#" });
    const node = place === "an edge" ? await edgeOf([member], { clusterSecretFile }) : member;
    const [backEnd, bidder] = [await userAt(node, "backend"), await userAt(node, "bidder")];
    const withoutMessage = (await bidder(CANCEL)).json;
    await backEnd(`${PUBLISH}&delay=5m`, {});
    const before = (await backEnd("GET /delayed")).json;
    expect(usersIn(before)).toEqual(["backend"]);

    expect((await bidder("GET /delayed")).json.delayed).toEqual([]);
    expect((await bidder("GET /delayed?user=backend")).status).toBe(403);
    expect((await bidder(CANCEL)).json).toEqual(withoutMessage);
    expect((await bidder(`${CANCEL}&user=backend`)).json).toEqual(withoutMessage);
    expect(withoutMessage).toMatchObject({ status: 404, detail: expect.stringContaining("administrator") });
    for (const preview of [true, false])
      expect((await bidder(`DELETE /delayed/all?topic=%23&preview=${preview}`)).json.messages).toBe(0);

    const device = await clientAt(node, { username: "bidder", password: await signed("bidder") });
    const properties = { userProperties: { "jangada-key": "close" } };
    await device.publishAsync("$delayed/60/rooms/auction", "x", { qos: 1, properties });
    await bidder(`${PUBLISH}&delay=1m`, {});
    const publish = [{ topic: "rooms/auction", payload: "x", delay: "1m", key: "close" }];
    expect((await bidder("POST /transactions", { publish })).status).toBe(201);
    expect(usersIn((await bidder("GET /delayed")).json)).toEqual(["bidder"]);
    expect((await bidder("DELETE /delayed/all?topic=%23")).json.messages).toBe(1);
    expect(await admin.call("GET /delayed")).toEqual(before);
    expect((await backEnd(CANCEL)).status).toBe(204);
  },
);

test("a bidder who takes the key first neither blocks nor notices the back end's message", async () => {
  const node = await started();
  const admin = await openShop(node);
  const [backEnd, bidder] = [await userAt(node, "backend"), await userAt(node, "bidder")];
  await bidder(`${PUBLISH}&delay=5m`, {});
  const before = (await bidder("GET /delayed")).json;
  expect((await backEnd(`${PUBLISH}&delay=10ms`, { closed: true })).status).toBe(201);
  await expect.poll(() => admin.payloadsIn("rooms/auction")).toEqual(['{"closed":true}']);
  expect((await bidder("GET /delayed")).json).toEqual(before);
});

test("an administrator cancels one user's message or everybody's, and is warned when replacing one", async () => {
  const node = await started();
  const admin = await openShop(node);
  for (const name of ["ana", "bo", "cy", "di"]) await (await userAt(node, name))(`${PUBLISH}&delay=5m`, {});
  const run = (line: string) => jangada(line, { JANGADA_DATA_DIR: node.dataDir });
  const owners = async () => usersIn(await admin.call("GET /delayed"));

  await run("delayed rm rooms/auction close --of ana");
  await run("delayed clear --of bo --yes");
  expect(await owners()).toEqual(["cy", "di"]);
  const { notes } = await run("pub rooms/auction x --every 1h --key close");
  expect(notes).toContain('replaces a delayed message of "cy"');
  expect(await owners()).toEqual(["@local"]);
  await (await userAt(node, "ana"))(`${PUBLISH}&delay=5m`, {});
  await run("delayed rm rooms/auction close");
  expect(await owners()).toEqual([]);
});

test("a schedule from before the first user is replaced when it is sent again with credentials", async () => {
  const node = await started();
  await adminOf(node).call(`${PUBLISH}&every=1h`, {});
  const admin = await openShop(node, { allowDelayed: true });
  await (await userAt(node, "backend"))(`${PUBLISH}&every=1h`, {});
  expect(usersIn(await admin.call("GET /delayed"))).toEqual(["backend"]);
});

test("anonymous clients count as one user", async () => {
  const node = await started();
  const admin = await openShop(node);
  await admin.call("POST /access/grants", { to: "@everyone", rights: ["write"], filter: "rooms/#" });
  for (const delay of ["1m", "2m"]) await ask(node.url, `${PUBLISH}&delay=${delay}`, {}, {});
  await (await userAt(node, "backend"))(`${PUBLISH}&delay=5m`, {});
  expect(usersIn((await ask(node.url, "GET /delayed", {})).json)).toEqual([""]);
  expect((await ask(node.url, `${CANCEL}&user=@anonymous`, {})).status).toBe(204);
  expect(usersIn(await admin.call("GET /delayed"))).toEqual(["backend"]);
});
