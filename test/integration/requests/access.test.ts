/** The rights of callers and responders at a closed node. */
import { expect, it } from "vitest";
import { basic } from "../../../load/lib/accounts.js";
import { asLocalAdministrator, post, started } from "../edge/stage.js";
import { call, deviceAt, manage, replyTopicIn, said } from "./stage.js";

const password = "a long enough password";
const CALLER = { headers: { authorization: basic({ name: "app", password }) } };

async function closedNode() {
  const node = await started({ payloadBytesMax: 100 });
  const admin = (request: string, body?: object) => manage(node, request, body, asLocalAdministrator(node));
  const grant = (to: string, right: string, filter: string) =>
    admin("POST /access/grants", { to, rights: [right], filter });
  for (const name of ["root", "app", "device"])
    await admin("POST /access/users", { name, password, groups: name === "root" ? ["@admins"] : [] });
  await grant("app", "write", "dev/#");
  await grant("device", "read", "dev/7/#");
  const device = await deviceAt(node, { clientId: "dev-7", username: "device", password });
  return { node, admin, grant, device };
}

it("a reply needs a login and the request's topic, which no log or page shows", async () => {
  const { node, admin, device } = await closedNode();
  const asked = call(node, "now", "", CALLER);
  const request = await device.next();
  const topic = replyTopicIn(request);
  const wrong = { authorization: basic({ name: "device", password: "mistyped" }) };
  expect(await said(post(node, topic, "no login"))).toBe("401 login_required");
  expect(await said(post(node, topic, "wrong login", wrong))).toBe("401 login_failed");
  await post(node, topic.slice(0, -1), "another topic", CALLER.headers);
  await expect(device.answer(request, "x".repeat(101))).rejects.toThrow();
  for (const refused of [`${topic}/more`, `$delayed/1/${topic}`, "dev/7/state"])
    await expect(device.client.publishAsync(refused, "x", { qos: 1 })).rejects.toThrow();
  await device.answer(request, "done");
  expect(await said(asked)).toBe("done");
  const pages = ["metrics", "overview", "clients", "clients/dev-7", "cluster/clients", "topics", "tree"];
  const shown = JSON.stringify([node.lines, await Promise.all(pages.map((it) => said(admin(`GET /${it}`))))]);
  expect(shown).toContain("$reply/...");
  expect(shown).not.toContain(topic.slice(10, 30));

  const again = call(node, "now", "", CALLER);
  await post(node, replyTopicIn(await device.next()), "over HTTP", {
    authorization: basic({ name: "device", password }),
  });
  expect(await said(again)).toBe("over HTTP");
});

it("?client= and ?reply= need their rights to the end, and a waiting request counts as a connection", async () => {
  const { node, admin, grant, device } = await closedNode();
  for (const query of ["client=dev-7", "client=away", "reply=stat/7"])
    expect(await said(call(node, "refused", query, CALLER))).toBe("403 not_authorized");
  await grant("app", "read", "$clients/+");
  await grant("app", "read", "stat/7");
  await admin("PATCH /access/limits?to=app", { connections: 1 });
  expect(await said(call(node, "refused", "client=away", CALLER))).toBe("409 client_not_connected");
  const asked = call(node, "taken", "client=dev-7&reply=stat/7", CALLER);
  expect(String((await device.next()).payload)).toBe("taken");
  expect(await said(call(node, "refused", "", CALLER))).toBe("429 quota_exceeded");
  await admin("DELETE /access/grants?to=app&rights=read&filter=stat/7");
  await post(node, "stat/7", "not for app any more", asLocalAdministrator(node));
  expect(await said(asked)).toBe("403 not_authorized");
  device.echo();
  expect(await said(call(node, "room again", "", CALLER))).toBe("room again");
});
