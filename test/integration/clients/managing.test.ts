/** Tests administration through the client: consumers, failed jobs, delayed messages, users, grants, limits and issuers. */
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { balancer } from "./balancer.ts";
import { KEY, tokenOf } from "./closed-node.ts";
import { answer, hangUp, playNode } from "./played-node.ts";
import { read } from "./reading.ts";

const ROOT = { user: "root", password: "a long pässword" };

let node: TestNode;
let root: Jangada;
beforeAll(async () => {
  node = await startTestNode();
  root = new Jangada(node.url, ROOT);
  await root.users.set(ROOT.user, { password: ROOT.password, groups: ["@admins", "@ops"] });
});
afterAll(() => node.close());

const INVALID = { code: "invalid_request" };

describe("consumers", () => {
  it("keep their progress and leases when many program instances set them at once", async () => {
    await root.publishBatch("mail/a", ["first", "second"]);
    const settings = { filters: ["mail/#"], from: "earliest", ackWaitSeconds: 600 };
    const startAll = () =>
      Promise.all(Array.from({ length: 40 }, () => root.consumers.set("mail", settings)));
    await startAll();
    for await (const job of root.consume("mail")) {
      await startAll();
      expect([job.text(), await job.done()]).toEqual(["first", true]);
      break;
    }
    expect(await root.consumers.set("mail", { filters: ["mail/#"], from: "earliest" })).toMatchObject({
      lag: 1,
      done: 1,
      ackWaitSeconds: 30,
    });
  });

  it("are changed, listed and deleted", async () => {
    await root.consumers.set("few", { filters: ["few"], maxAttempts: 2, workers: ["@ops"] });
    await root.consumers.change("few", { paused: true, workers: null });
    const few = await root.consumers.get("few");
    expect([few.state, few.maxAttempts, few.workers]).toEqual(["paused", 2, undefined]);
    expect(await read(root.consumers.list())).toContainEqual(few);
    await root.consumers.delete("few");
    await expect(root.consumers.get("few")).rejects.toMatchObject({ code: "consumer_not_found" });
    await expect(root.consumers.set("few", { filters: ["a"], maxAtempts: 1 } as never)).rejects.toThrow(
      "maxAtempts",
    );
  });

  it("list their failed jobs, which can be redriven or discarded", async () => {
    await root.consumers.set("fail", { filters: ["fail"], backoffSeconds: [3_600] });
    await root.publishBatch("fail", ["later", "a", "b", "c", "d"]);
    for await (const job of root.consume("fail")) {
      await (job.text() === "later" ? job.retry({ reason: "busy" }) : job.dead({ reason: "broken" }));
      if (job.text() === "d") break;
    }
    expect(await read(root.consumers.failing("fail"))).toMatchObject([{ preview: "later", reason: "busy" }]);
    await expect.poll(async () => (await root.consumers.get("fail")).dead).toBe(4);
    const [a, b] = await read(root.consumers.dead("fail"));
    expect((await root.consumers.job("fail", a!.id)).message.text()).toBe("a");
    for (const id of ["..", ".", "", undefined as never])
      await expect(root.consumers.discard("fail", id)).rejects.toMatchObject(INVALID);
    await root.consumers.discard("fail", a!.id);
    await expect(root.consumers.redrive("fail", a!.id)).rejects.toMatchObject({ code: "job_not_found" });
    await root.consumers.redrive("fail", b!.id);
    expect(await root.consumers.redriveAll("fail")).toBe(2);
    const again: string[] = [];
    for await (const job of root.consume("fail")) {
      await job.dead();
      if (again.push(job.text()) === 3) break;
    }
    expect(again.sort()).toEqual(["b", "c", "d"]);
    await expect.poll(async () => (await root.consumers.get("fail")).dead).toBe(3);
    expect(await root.consumers.discardAll("fail")).toBe(3);
  });

  it("push to a webhook, and setting one again returns no new secret", async () => {
    const heard = vi.fn();
    const endpoint = await playNode((request, response) => {
      heard(request.headers["x-token"], String(request.headers["webhook-signature"]).split(" ").length);
      answer(204)(request, response);
    });
    const settings = { filters: ["hook"], to: endpoint.url, headers: { "X-Token": "abc" }, maxRate: 100 };
    const { secret } = await root.consumers.set("hook", settings);
    expect(secret).toMatch(/^whsec_/);
    expect(await root.consumers.set("hook", settings)).not.toHaveProperty("secret");
    expect(await root.consumers.rotateSecret("hook")).toMatch(/^whsec_/);
    await root.publish("hook", "x");
    await expect.poll(() => heard.mock.calls[0]).toEqual(["abc", 2]);
    await root.consumers.delete("hook");
  });

  it("do not retry a secret rotation after a lost response", async () => {
    const { url, asked } = await playNode(hangUp);
    await expect(new Jangada(url).consumers.rotateSecret("hook")).rejects.toMatchObject({ mayBeDone: true });
    expect(asked).toHaveLength(1);
  });
});

it("delayed messages and schedules can be listed across pages, and cleared", async () => {
  await root.publish("wait/nightly", "", { cron: "0 3 1 1 *", zone: "Europe/Berlin", key: "n" });
  await Promise.all(Array.from({ length: 120 }, () => root.publish("wait/many", "x", { delay: "1h" })));
  expect(await read(root.delayed.list("wait/#", { user: "root" }))).toHaveLength(121);
  expect(await root.delayed.clear("wait/many", { preview: true })).toEqual({ messages: 120, bytes: 120 });
  expect(await root.delayed.clear("wait/many")).toEqual({ messages: 120, bytes: 120 });
  expect(await read(root.delayed.list())).toMatchObject([{ key: "n", cron: "0 3 1 1 *", user: "root" }]);
});

describe("users", () => {
  it("an administrator who sets their own groups stays an administrator", async () => {
    const { groups } = await root.users.set(ROOT.user, { password: ROOT.password, groups: ["@ops"] });
    expect(groups).toEqual(["@admins", "@ops"]);
  });

  it("setting a user again changes nothing, unless the password differs", async () => {
    const shop = { user: "shop é&", password: "first password" };
    await Promise.all([1, 2, 3].map(() => root.users.set(shop.user, { password: shop.password })));
    const before = await root.access.export();
    expect(await root.users.set(shop.user, { password: shop.password, groups: [] })).toEqual({
      name: shop.user,
      hasPassword: true,
      groups: [],
      blocked: false,
    });
    expect(await root.access.export()).toEqual(before);
    await root.users.set(shop.user, { password: "second password", groups: ["@shops"] });
    await expect(new Jangada(node.url, shop).whoAmI()).rejects.toMatchObject({ code: "login_failed" });
    expect((await new Jangada(node.url, { ...shop, password: "second password" }).whoAmI()).groups).toContain(
      "@shops",
    );
    expect(await root.users.set(shop.user, { password: null })).toMatchObject({
      hasPassword: false,
      groups: ["@shops"],
    });
  });

  it("can be created with a generated password, blocked and deleted", async () => {
    const { password = "" } = await root.users.create("ana");
    const ana = new Jangada(node.url, { user: "ana", password });
    await expect(ana.users.create("rui")).rejects.toMatchObject({ code: "not_authorized" });
    await expect(root.users.create("ana")).rejects.toMatchObject({ code: "user_exists" });
    await expect(root.users.set("ana", { password: undefined as never })).rejects.toMatchObject(INVALID);
    await expect(root.users.set("ana", { group: "@a" } as never)).rejects.toMatchObject(INVALID);
    expect((await root.users.change("ana", { blocked: true })).blocked).toBe(true);
    await expect(ana.whoAmI()).rejects.toMatchObject({ status: 401 });
    await root.users.set("anabela");
    await root.users.change("ana", { blocked: false });
    await root.users.delete("ana");
    await expect(root.users.get("ana")).rejects.toMatchObject({ code: "user_not_found" });
  });

  it("can be applied as an access document, and listed across pages", async () => {
    const rules = await root.access.export();
    const devices = Array.from({ length: 250 }, (_, n) => ({
      name: `dev-${n}`,
      groups: n % 2 ? ["@odd"] : [],
    }));
    const wanted = {
      ...rules,
      users: [...rules.users, ...devices.map((one) => ({ ...one, passwordHash: null }))],
    };
    expect(await root.access.apply(wanted, { dryRun: true })).toHaveLength(250);
    expect(await read(root.users.list("dev-"))).toEqual([]);
    await root.access.apply(wanted);
    expect(await read(root.users.list("dev-"))).toHaveLength(250);
    expect(await read(root.users.list("", { group: "@odd" }))).toHaveLength(125);
  });
});

it("a deny rule that is set through the client overrides a grant until it is deleted", async () => {
  const rule = { to: "@users", right: "write", filter: "doors/+/lock" } as const;
  await root.users.set("eva", { password: ROOT.password });
  const eva = new Jangada(node.url, { user: "eva", password: ROOT.password });
  await root.grants.add("eva", "write", "doors/#");
  expect(await root.denyRules.add(rule.to, rule.right, rule.filter)).toEqual({ deny: [rule] });
  expect([await root.denyRules.list(), await root.denyRules.list("eva")]).toEqual([[rule], []]);
  expect((await root.access.export()).deny).toEqual([rule]);
  expect((await root.grants.why("eva", "write", "doors/1/lock")).deniedBy).toEqual(rule);
  expect((await eva.whoAmI()).denied?.write).toEqual([rule.filter]);
  await expect(eva.publish("doors/1/lock", 1)).rejects.toMatchObject({ code: "not_authorized" });
  await root.denyRules.delete(rule.to, [rule.right], rule.filter);
  await eva.publish("doors/1/lock", 1);
  await expect(root.denyRules.delete(rule.to, rule.right, rule.filter)).rejects.toMatchObject({
    code: "deny_rule_not_found",
  });
  await root.users.delete("eva");
});

it("issuers, grants and limits that are set through the client apply to a token's user", async () => {
  await root.issuers.set("shop", { audience: "jangada", algorithms: ["HS256"], keys: [KEY] });
  expect(await root.issuers.list()).toEqual([{ name: "shop", audience: "jangada", algorithms: ["HS256"] }]);
  const bia = new Jangada(node.url, { token: await tokenOf("bia") });
  for (const _ of [1, 2]) await root.grants.add("@users", ["read", "write"], "own/%u/#");
  expect(await root.grants.list("@users")).toHaveLength(2);
  await bia.publish("own/bia/a", 1);
  await root.grants.delete("@users", "write", "own/%u/#");
  await expect(bia.publish("own/bia/a", 1)).rejects.toMatchObject({ code: "not_authorized" });
  expect(await root.grants.why("bia", "read", "own/bia/a")).toMatchObject({ allowed: true });
  expect(await root.grants.why(null, "read", "own/bia/a")).toMatchObject({ allowed: false });

  await root.limits.set("bia", { subscriptions: 5 });
  await root.limits.set("bia", { connections: 1, subscriptions: undefined });
  expect(await root.limits.list()).toMatchObject([{ to: "bia", connections: 1, subscriptions: 0 }]);
  await root.limits.delete("bia");
  expect(await root.limits.list()).toEqual([]);
  await root.issuers.delete("shop");
  await expect(bia.whoAmI()).rejects.toMatchObject({ status: 401 });
});

it("creating and deleting users, consumers and grants succeeds despite lost responses", async () => {
  const open = await startTestNode();
  onTestFinished(open.close);
  const seen = new Set<string>();
  const { url } = await balancer(open.url, async (pass, request) => {
    const answer = await pass();
    const call = request.method + request.url;
    if (seen.has(call) || !answer.ok) return answer;
    seen.add(call);
    return undefined;
  });
  const client = new Jangada(url, ROOT);
  await client.users.set(ROOT.user, { password: ROOT.password, groups: ["@admins"] });
  seen.clear();
  await client.users.set("lost");
  await client.consumers.set("lost", { filters: ["lost"] });
  await client.grants.add("lost", "read", "lost");
  await client.grants.delete("lost", "read", "lost");
  await client.consumers.delete("lost");
  await client.users.delete("lost");
  expect(seen.size).toBe(6);
  expect(await client.access.export()).toMatchObject({ users: [{ name: "root" }], grants: [] });
});
