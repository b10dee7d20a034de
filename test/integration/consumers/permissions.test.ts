/** Tests who may pull from, view and manage a consumer, and that a consumer's secrets are not revealed. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createLogger } from "../../../src/base/runtime/logger.ts";
import { readLocalSecret } from "../../../src/services/security/local-secret.ts";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { as, PASSWORD } from "../http/access/closed-host.ts";
import { Api, payloadsOf, receiptsOf } from "./api.ts";

const log: string[] = [];
let node: TestNode;
let root: Api;
beforeAll(async () => {
  node = await startTestNode({}, createLogger("debug", { write: (line) => void log.push(line) }));
  root = new Api(node.url, as("root"));
  await root.do("POST /access/users", { name: "root", password: PASSWORD, groups: ["@admins"] });
});
afterAll(() => node.close());

const grant = (to: string, filter: string) =>
  root.do("POST /access/grants", { to, rights: ["read"], filter });
const revoke = (to: string, filter: string) =>
  root.do(`DELETE /access/grants?${new URLSearchParams({ to, rights: "read", filter })}`);

async function reader(name: string, ...filters: readonly string[]): Promise<Api> {
  await root.do("POST /access/users", { name, password: PASSWORD });
  for (const filter of filters) await grant(name, filter);
  return new Api(node.url, as(name));
}

describe("pulling jobs from a consumer", () => {
  it("is allowed only for the consumer's own user and for its named workers", async () => {
    const [own, whole, part] = [
      await reader("own", "shop/a"),
      await reader("whole", "shop/#"),
      await reader("part", "shop/a"),
    ];
    await root.add("shop", { as: "own", workers: ["whole"] });
    await root.publish("shop/b", "hidden");
    await root.publish("shop/a", "1", "2");
    const jobs = [...(await own.pull("shop", "max=1")), ...(await whole.pull("shop"))];
    expect(payloadsOf(jobs)).toEqual(["1", "2"]);
    expect(await own.show("shop")).toMatchObject({ filters: ["shop/#"], lag: 2 });
    expect((await own.ask("GET /consumers")).status).toBe(403);
    for (const [line, body] of [
      ["GET /consumers/*"],
      ["POST /consumers/*/pull"],
      ["POST /consumers/*/ack", { done: receiptsOf(jobs) }],
    ] as const) {
      const [there, missing] = [
        await part.ask(line.replace("*", "shop"), body),
        await part.ask(line.replace("*", "none"), body),
      ];
      expect(there.status).toBe(403);
      expect(there.json.detail.replaceAll("shop", "none")).toBe(missing.json.detail);
    }
    expect(await own.ack("shop", { done: receiptsOf(jobs) })).toEqual([]);
    expect(await root.do("PATCH /consumers/shop", { seek: "earliest" })).toMatchObject({ lag: 2 });
  });

  it("fails when the permission is revoked during a long poll", async () => {
    const worker = await reader("fired");
    await root.do("PATCH /access/users?name=fired", { groups: ["@crew"] });
    await root.add("work", { workers: ["@crew"] });
    const pulled = worker.ask("POST /consumers/work/pull?wait=300");
    await root.shows("work", { waitingPulls: 1 });
    await root.do("PATCH /access/users?name=fired", { groups: [] });
    expect((await pulled).outcome).toBe("not_authorized");
    await root.publish("work/a", "1");
    expect(await root.pull("work")).toMatchObject([{ attempt: 1 }]);
  });

  it("counts as a connection of its user while it waits", async () => {
    const worker = await reader("limited", "few/#");
    await root.do("PATCH /access/limits?to=limited", { connections: 1 });
    await root.add("few", { workers: ["limited"] });
    const pulled = worker.pull("few", "wait=300");
    await root.shows("few", { waitingPulls: 1 });
    expect((await worker.ask("POST /consumers/few/pull?wait=1")).outcome).toBe("quota_exceeded");
    expect(await worker.pull("few")).toEqual([]);
    await root.publish("few/a", "1");
    expect(payloadsOf(await pulled)).toEqual(["1"]);
    expect(await worker.pull("few", "wait=1ms")).toEqual([]);
  });

  it("does not allow reading the dead letters, which need their own grant", async () => {
    const worker = await reader("digger", "#");
    await root.add("grave");
    await root.bury("grave", "1");
    const history = async () => (await worker.ask("GET /topic/messages?topic=$dead/grave")).status;
    const listed = async () => (await worker.do("GET /topics?prefix=$")).topics.length;
    expect([await history(), await listed()]).toEqual([403, 0]);
    await grant("digger", "$dead/grave");
    expect([await history(), await listed()]).toEqual([200, 1]);
  });
});

describe("a consumer's user", () => {
  it("must have read permission for at least part of each filter", async () => {
    await reader("narrow", "n/a");
    const { json } = await root.ask("PUT /consumers/n", { filters: ["n/#", "m/#"], as: "narrow" });
    expect(json).toMatchObject({
      status: 400,
      detail: expect.stringMatching(/"narrow" may read nothing of "m\/#": grant/),
    });
  });

  it("gets no jobs after losing read permission, and the jobs stay queued until the permission returns", async () => {
    const worker = await reader("lapsed", "bills/#");
    await root.add("bills", { as: "lapsed" });
    await root.publish("bills/a", "1");
    await revoke("lapsed", "bills/#");
    await root.publish("bills/a", "2");
    expect(await worker.pull("bills")).toEqual([]);
    expect(await root.do("PATCH /consumers/bills", { maxOpen: 5 })).toMatchObject({
      state: "unauthorized",
      lag: 2,
    });
    expect((await root.do("GET /overview")).problems).toContainEqual(
      expect.objectContaining({ kind: "consumer_unauthorized", subject: "bills" }),
    );
    await grant("lapsed", "bills/#");
    expect(payloadsOf(await worker.drain("bills"))).toEqual(["1", "2"]);
  });
});

it("a monitoring user sees a consumer's counts, but not its private filters, webhook address or error text", async () => {
  const monitor = await reader("monitor", "$SYS/#", "public/#");
  await root.add("private", { filters: ["public/#", "private/#"] });
  await root.publish("private/plans", "1");
  await root.ack("private", {
    dead: [{ receipt: (await root.pull("private"))[0]?.receipt, reason: "confidential" }],
  });
  await root.add("hook", { to: `${node.url}/hook` });
  expect(await monitor.show("private")).toMatchObject({
    filters: ["public/#"],
    dead: 1,
    lastError: { message: "***" },
  });
  expect(await monitor.show("hook")).toMatchObject({ to: "***" });
  const seen = (api: Api) =>
    Promise.all(["/consumers", "/overview", "/metrics"].map((path) => api.text(path)));
  expect(String(await seen(monitor))).not.toMatch(/private\/|\$dead\/private"|confidential|\/hook/);
  expect(String(await seen(root))).toMatch(/private\/.*confidential.*\/hook/);
});

it("a consumer's secrets appear in no list, log or export, and each change is in the audit log", async () => {
  // No message matches this consumer, so the address is never called.
  const to = `http://name:hush-1@127.0.0.1:${node.httpPort}/hush-2?token=hush-3`;
  const first = (await root.add("crm", { to })).secret;
  const second = (await root.do("POST /consumers/crm/rotate", { graceSeconds: 60 })).secret;
  const refused = await root.ask("PATCH /consumers/crm", { to: `${to}#hush-4` });
  const changed = await root.do("PATCH /consumers/crm", { to: `${to}5`, paused: true });
  const paths = ["/consumers", "/consumers/crm", "/overview", "/metrics", "/access"];
  const shown = await Promise.all(paths.map((path) => root.text(path)));
  await root.do("DELETE /consumers/crm");

  expect([first, second]).toEqual([expect.stringMatching(/^whsec_/), expect.stringMatching(/^whsec_/)]);
  expect(JSON.stringify([shown, log, refused.json, changed])).not.toMatch(/hush|whsec_/);
  const acts = log.map((line) => JSON.parse(line)).filter(({ act }) => act?.includes("/crm"));
  const origin = `to ${node.url}`;
  expect(acts.map(({ act, user, outcome, changes }) => [act, user, outcome, ...changes])).toEqual([
    ["PUT /consumers/crm", "root", "done", 'filters ["crm/#"]', origin],
    ["POST /consumers/crm/rotate", "root", "done", "graceSeconds 60"],
    ["PATCH /consumers/crm", "root", "invalid_request"],
    ["PATCH /consumers/crm", "root", "done", origin, "paused true"],
    ["DELETE /consumers/crm", "root", "done"],
  ]);
});

it("on a public node without authentication, only the local administrator can set a webhook's destination", async () => {
  const open = await autoClose(startTestNode({ host: "0.0.0.0", allowAnonymous: true }));
  const url = `http://127.0.0.1:${open.httpPort}`;
  const stranger = new Api(url, { authorization: "Bearer jangada-local-guess" });
  const local = new Api(url, { authorization: `Bearer ${readLocalSecret(open.dataDir)?.secret}` });
  const settings = { filters: ["a"], to: `${url}/hook` };
  await stranger.add("pulled");
  await local.add("pushed", settings);
  for (const [line, body] of [
    ["PUT /consumers/new", settings],
    ["PATCH /consumers/pulled", { to: settings.to }],
    ["PATCH /consumers/pushed", { to: `${url}/other` }],
    ["POST /consumers/pushed/rotate", undefined],
    ["POST /consumers/pushed/test", undefined],
    ["POST /consumers/new/test", { to: settings.to }],
  ] as const) {
    const { json } = await stranger.ask(line, body);
    expect(json, line).toMatchObject({ status: 403, detail: expect.stringContaining("local administrator") });
  }
  expect(await stranger.do("PATCH /consumers/pushed", { paused: true })).toMatchObject({ paused: true });
  expect(await local.do("POST /consumers/pushed/rotate")).toHaveProperty("secret");
  expect((await stranger.ask("POST /backup")).json).toMatchObject({
    status: 401,
    detail: expect.stringContaining("secrets of webhooks"),
  });
});
