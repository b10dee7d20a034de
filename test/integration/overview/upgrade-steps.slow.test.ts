/** Tests that the overview and `doctor` print the commands that the rules of cluster version 12 need. */
import { expect, it } from "vitest";
import { bearer, openShop, signed } from "../access/revocation-stage.ts";
import { Api, payloadsOf } from "../consumers/api.ts";
import { Site } from "../consumers/stage.ts";
import { edgeOf, secretFile } from "../edges/stage.ts";
import { as } from "../http/access/closed-host.ts";

const REPLY = "POST /topic/messages?topic=$reply/n1";

it("the printed commands keep the workers and responders of version 11 working at version 12", async () => {
  const clusterSecretFile = secretFile();
  const site = await Site.start({ clusterVersionMax: 11, clusterSecretFile });
  const edge = await edgeOf([site.node], { clusterSecretFile });
  await site.grant("@everyone", "read", "jobs/#");
  const ana = await site.user("ana");
  await site.user("bob b");
  const monitor = await site.user("monitor", "$SYS/#");
  await site.root.add("jobs");
  expect(await site.steps()).toEqual({
    cause: expect.stringMatching(/will be refused.*@everyone may pull from the consumer jobs/),
    commands: ["jangada consumer set jobs --worker USER"],
  });

  await site.root.publish("jobs/a", "1", "2");
  const atEdge = new Api(edge.url, as("bob b"));
  expect(payloadsOf([...(await ana.pull("jobs", "max=1")), ...(await atEdge.pull("jobs"))])).toHaveLength(2);
  await atEdge.do(REPLY, "done");
  const { commands = [] } = (await site.steps()) ?? {};
  expect(commands).toEqual([
    "jangada consumer set jobs --worker 'bob b' --worker ana",
    "jangada grant 'bob b' write '$reply/#'",
  ]);
  expect(await site.steps(monitor)).toBeUndefined();
  const printed = await site.cli("jangada doctor");
  for (const command of commands) {
    expect(printed).toContain(command);
    await site.cli(command);
  }
  await expect.poll(() => site.steps()).toBeUndefined();

  await edge.stop();
  const upgraded = await site.upgraded();
  for (const name of ["ana", "bob b"]) await upgraded.as(name).pull("jobs");
  await upgraded.as("bob b").do(REPLY, "done");
  expect(await upgraded.steps()).toBeUndefined();
});

it("after the upgrade, old consumers and schedules are reported without any request", async () => {
  const before = await Site.start({ clusterVersionMax: 11 });
  await openShop(before.node);
  await new Api(before.node.url, bearer(await signed("eva"))).do(
    "POST /topic/messages?topic=rooms/1&every=1h&key=k",
    "tick",
  );
  await before.user("ana", "jobs/#", "mail/#");
  await before.user("part", "jobs/a");
  await before.grant("@night", "read", "jobs/#");
  for (const name of ["jobs", "mail", "unread"]) await before.root.add(name);
  const site = await before.upgraded();
  await site.root.add("new", { filters: ["jobs/#"] });
  await site.cli("jangada consumer set mail --unset worker");
  expect(await site.steps()).toEqual({
    cause: expect.stringMatching(/is refused.*ana may pull from the consumer jobs/),
    commands: [
      "jangada consumer set jobs --worker @night --worker ana",
      "jangada issuer set shop --allow-delayed",
    ],
  });
});

it("a refused pull at a worker process is reported", async () => {
  const site = await Site.start({ workers: 1 });
  const ana = await site.user("ana", "jobs/#");
  await site.root.add("jobs");
  expect(await site.steps()).toBeUndefined();
  expect((await ana.ask("POST /consumers/jobs/pull")).status).toBe(403);
  expect((await site.steps())?.commands).toEqual(["jangada consumer set jobs --worker ana"]);
});
