/** Tests that reading a consumer's topics does not allow working on its jobs, and that adding it again loosens nothing. */
import { expect, it } from "vitest";
import { clientAt } from "../edges/stage.ts";
import { PASSWORD } from "../http/access/closed-host.ts";
import { root as authority } from "../tls/certificates.ts";
import { Api, payloadsOf } from "./api.ts";
import { Site } from "./stage.ts";

it("a reader can neither pull nor acknowledge, extend or fail a job, also in a transaction", async () => {
  const site = await Site.start();
  const { root } = site;
  await site.grant("@everyone", "read", "prices/#");
  const readers = [new Api(site.node.url), await site.user("ana"), await site.user("bob", "#")];
  await root.add("prices");
  await root.publish("prices/a", "1", "2");
  const [{ receipt } = { receipt: "" }] = await root.pull("prices", "max=1");
  const job = { consumer: "prices", receipt };
  for (const reader of readers)
    for (const [line, body] of [
      ["POST /consumers/prices/pull"],
      ...["done", "extend", "retry", "release", "dead"].map(
        (outcome) => ["POST /consumers/prices/ack", { [outcome]: [receipt] }] as const,
      ),
      ["POST /transactions", { done: [job] }],
      ["POST /transactions", { if: [job], publish: [{ topic: "$reply/n1", payload: "" }] }],
    ] as const)
      expect((await reader.ask(line, body)).json, `${line} ${JSON.stringify(body)}`).toMatchObject({
        status: reader === readers[0] ? 401 : 403,
        detail: expect.stringContaining("jangada consumer set prices --worker"),
      });
  expect(await root.ack("prices", { done: [receipt] })).toEqual([]);
  expect(await root.pull("prices")).toMatchObject([{ payload: "2", attempt: 1 }]);
});

it("--worker @users lets every user pull, and --worker @everyone also anonymous clients", async () => {
  const site = await Site.start();
  await site.grant("@everyone", "read", "jobs/#");
  const [ana, anonymous] = [await site.user("ana"), new Api(site.node.url)];
  await site.cli("jangada consumer add jobs 'jobs/#' --worker @users");
  await site.root.publish("jobs/a", "1", "2");
  expect(payloadsOf(await ana.pull("jobs", "max=1"))).toEqual(["1"]);
  expect((await anonymous.ask("POST /consumers/jobs/pull")).status).toBe(401);
  await site.cli("jangada consumer set jobs --worker @everyone");
  expect(payloadsOf(await anonymous.pull("jobs"))).toEqual(["2"]);
});

it("adding a consumer again keeps its user and its workers, and says so", async () => {
  const site = await Site.start();
  await site.user("billing", "orders/paid");
  const ana = await site.user("ana");
  await site.cli("jangada consumer add orders 'orders/#' --as billing --worker ana");
  const said = await site.cli("jangada consumer add orders 'orders/#' --max-attempts 9");
  expect(said).toMatch(/keeps its user and its workers.*--unset as --unset worker/);
  expect(await site.root.show("orders")).toMatchObject({ as: "billing", workers: ["ana"], maxAttempts: 9 });
  await site.root.publish("orders/secret", "hidden");
  await site.root.publish("orders/paid", "1");
  expect(payloadsOf(await ana.drain("orders"))).toEqual(["1"]);

  expect(await site.root.add("orders", { as: null, workers: null })).toMatchObject({ as: null });
  expect((await ana.ask("POST /consumers/orders/pull")).status).toBe(403);
});

it.each([
  ["webhook", "http"],
  ["bridge", "mqtt"],
])("adding a %s again keeps its user and its secret", async (_kind, scheme) => {
  const site = await Site.start();
  await site.user("crm", "out/public");
  const to = `${scheme}://127.0.0.1:${scheme === "http" ? site.node.httpPort : site.node.mqttPort}`;
  await site.root.add("out", { to, as: "crm" });
  const again = await site.root.add("out", { to });
  expect([again.as, again.secret]).toEqual(["crm", undefined]);
});

it("adding a consumer again does not revive one whose user was removed", async () => {
  const site = await Site.start();
  await site.user("gone", "out/public");
  await site.root.add("out", { as: "gone" });
  await site.root.do("DELETE /access/users?name=gone");
  expect((await site.root.ask("PUT /consumers/out", { filters: ["out/#"] })).json).toMatchObject({
    status: 400,
    detail: expect.stringContaining("--unset as"),
  });
});

it("adding a bridge again without its CA keeps it, so that it does not trust the public ones", async () => {
  const { root, node } = await Site.start();
  const settings = { filters: ["out/#"], to: `mqtts://127.0.0.1:${node.mqttPort}` };
  await root.add("out", { ...settings, ca: authority.cert });
  const { headers } = await root.ask("PUT /consumers/out", settings);
  expect(headers.get("jangada-warning")).toContain("keeps its CA");
  const removal = await root.ask("PUT /consumers/out", { ...settings, ca: null });
  expect(removal.headers.get("jangada-warning") ?? "").not.toContain("CA");
});

it("adding a shared subscription again keeps its named workers, so a reader still cannot join it", async () => {
  const site = await Site.start();
  await site.user("ana", "jobs/#");
  await site.user("reader", "jobs/#");
  await site.cli("jangada share add '$share/g/jobs/#' --worker ana");
  expect(await site.cli("jangada share add '$share/g/jobs/#'")).toContain("only ana and administrators");
  const reader = await clientAt(site.node, { username: "reader", password: PASSWORD });
  await expect(reader.subscribeAsync("$share/g/jobs/#")).rejects.toThrow();
  await site.root.do("DELETE /access/users?name=ana");
  await expect(reader.subscribeAsync("$share/g/jobs/#")).rejects.toThrow();
});
