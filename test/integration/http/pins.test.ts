/** Tests /pins, the charts that a user pins to the dashboard. It uses a real node, because pins are stored in a reserved topic. */
import { expect, it } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { basicAuth, sendJson } from "../../support/http-calls.ts";
import { startTestNode } from "../../support/test-node.ts";
import { Admin } from "../clients/closed-node.ts";

it("each user has private dashboard pins, which need no grant and cannot be written by a publish", async () => {
  const node = await autoClose(startTestNode());
  const ask = (route: string, login?: { user: string; password: string }, body?: object) =>
    sendJson(node.url, route, body, login && basicAuth(login.user, login.password));
  const pinsOf = async (login?: Parameters<typeof ask>[1]) => (await ask("GET /pins", login)).json();
  await expect.poll(async () => (await ask("PUT /pins", undefined, { pins: ["shared"] })).status).toBe(204);
  expect(await pinsOf()).toEqual({ pins: ["shared"] });

  const admin = await Admin.close(node.url);
  const [ana, rui] = [await admin.addUser("ana", "own/#"), await admin.addUser("rui", "own/#")];
  await admin.grant("@everyone", "public");
  expect((await ask("PUT /pins", ana, { pins: ["a#b"] })).status).toBe(204);
  expect([await pinsOf(ana), await pinsOf(rui), await pinsOf()]).toEqual([
    { pins: ["a#b"] },
    { pins: null },
    { pins: null },
  ]);
  const refused = [
    await ask("PUT /pins", undefined, { pins: [] }),
    await ask("PUT /pins", ana, { pins: ["x".repeat(40_000)] }),
    await ask("POST /topic/messages?topic=$pins/ana&retain=true", ana, {}),
    await ask("GET /topic/messages?topic=$pins/ana", rui),
  ];
  expect(refused.map(({ status }) => status)).toEqual([401, 400, 400, 403]);
  expect(await pinsOf(ana)).toEqual({ pins: ["a#b"] });
});

it("only the latest version of a user's dashboard pins is stored, and it is deleted with the user", async () => {
  const node = await autoClose(startTestNode());
  const admin = await Admin.close(node.url);
  const root = basicAuth(admin.account.user, admin.account.password);
  const ana = basicAuth("ana", (await admin.addUser("ana", "own/#")).password);
  for (const pin of ["a", "b", "c"]) await sendJson(node.url, "PUT /pins", { pins: [pin] }, ana);
  const history = await sendJson(node.url, "GET /topic/messages?topic=$pins/ana", undefined, root);
  expect(await history.json()).toMatchObject({ messages: [{ offset: 2, payload: '["c"]' }] });

  await sendJson(node.url, "DELETE /access/users?name=ana", undefined, root);
  const next = basicAuth("ana", (await admin.addUser("ana", "own/#")).password);
  expect(await (await sendJson(node.url, "GET /pins", undefined, next)).json()).toEqual({ pins: null });
});
