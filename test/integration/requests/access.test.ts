/** Tests the permissions of callers and responders on a node with users. */
import { expect, it } from "vitest";
import { basic } from "../../../load/lib/accounts.ts";
import { asLocalAdministrator, post, started } from "../edges/stage.ts";
import { call, deviceAt, manage, replyTopicIn, said } from "./stage.ts";

const password = "a long enough password";
const CALLER = { headers: { authorization: basic({ name: "app", password }) } };

async function closedNode(settings = { payloadBytesMax: 100 }) {
  const node = await started(settings);
  const admin = (request: string, body?: object) => manage(node, request, body, asLocalAdministrator(node));
  const grant = (to: string, right: string, filter: string) =>
    admin("POST /access/grants", { to, rights: [right], filter });
  for (const name of ["root", "app", "device"])
    await admin("POST /access/users", { name, password, groups: name === "root" ? ["@admins"] : [] });
  await grant("app", "write", "dev/#");
  await grant("device", "read", "dev/7/#");
  await grant("device", "write", "stat/7");
  const device = await deviceAt(node, { clientId: "dev-7", username: "device", password });
  return { node, admin, grant, device };
}

it("replying to a request needs credentials and the exact reply topic, which no log or monitoring page reveals", async () => {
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

it("a request with ?client= or ?reply= needs read permission while it waits, and counts towards the connection limit", async () => {
  const { node, admin, grant, device } = await closedNode();
  for (const query of ["client=dev-7", "client=away", "reply=stat/7"])
    expect(await said(call(node, "refused", query, CALLER))).toBe("403 not_authorized");
  await grant("app", "read", "$clients/+");
  await grant("app", "read", "stat/7");
  expect(await said(call(node, "refused", "reply=stat/+", CALLER))).toBe("403 not_authorized");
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

const as = (name: string) => ({ authorization: basic({ name, password }) });

it("one user's replies to made-up reply topics do not evict the cached replies of others", async () => {
  const { node, admin, grant, device } = await closedNode({ payloadBytesMax: 1_000_000 });
  await admin("POST /access/users", { name: "greedy", password, groups: [] });
  await grant("greedy", "write", "own");
  const keyed = { headers: { ...CALLER.headers, "idempotency-key": "once" } };
  const asked = call(node, "now", "timeout=5", keyed);
  await device.answer(await device.next(), "done");
  expect(await said(asked)).toBe("done");
  const large = "x".repeat(900_000);
  for (let nth = 0; nth < 6; nth += 1) {
    await post(node, `$reply/kplain${nth}`, large, as("greedy"));
    await manage(
      node,
      "POST /transactions",
      { publish: [{ topic: `$reply/kin${nth}`, payload: large }] },
      as("greedy"),
    );
  }
  expect(await said(call(node, "now", "timeout=5", keyed))).toBe("done");
});

it("a job worker can finish its job and reply in one transaction without a grant, but only while its lease lasts", async () => {
  const { node, admin } = await closedNode();
  await admin("POST /access/users", { name: "worker", password, groups: [] });
  await admin("PUT /consumers/work", { filters: ["dev/#"], workers: ["worker"] });
  const work = async (request: string, body?: object) =>
    JSON.parse(await said(manage(node, request, body, as("worker"))));
  const pull = async () => (await work("POST /consumers/work/pull?wait=60")).messages[0];
  const finish = ({ responseTopic, receipt }: Record<string, string>, payload: string, ...more: object[]) =>
    fetch(`${node.url}/transactions`, {
      method: "POST",
      headers: as("worker"),
      body: JSON.stringify({
        publish: [{ topic: responseTopic, payload }, ...more],
        done: [{ consumer: "work", receipt }],
      }),
    });
  const asked = call(node, "job", "", CALLER);
  const lost = await pull();
  await work("POST /consumers/work/ack", { release: [lost.receipt] });
  const held = await pull();
  expect(await said(finish(lost, "replaced"))).toBe("412 lease_lost");
  expect(await said(finish(held, "in part", { topic: "results", payload: "1" }))).toBe("403 not_authorized");
  await admin("POST /access/grants", { to: "worker", rights: ["write"], filter: "results" });
  const { published } = JSON.parse(await said(finish(held, "done", { topic: "results", payload: "1" })));
  expect(await said(asked)).toBe("done");
  const { messages } = JSON.parse(await said(admin("GET /topic/messages?topic=results")));
  expect(published).toEqual([
    { topic: held.responseTopic, id: held.id, offset: 0 },
    { topic: "results", id: messages[0].id, offset: 0 },
  ]);
  expect(await said(finish(held, "again"))).toBe("412 lease_lost");
  expect(await said(admin("GET /topics"))).not.toContain("$reply");
});
