/** Tests that after a permission change, background work such as a schedule either continues or is reported as stopped. */
import { expect, it, onTestFinished } from "vitest";
import { receiver } from "../../support/endpoints.ts";
import { eventually } from "../../support/eventually.ts";
import { startJangada } from "../bridge/brokers.ts";
import { connectBridge, sideAt } from "../bridge/support.ts";
import { Api, payloadsOf } from "../consumers/api.ts";
import { asLocalAdministrator, type Settings, started } from "../edges/stage.ts";
import { jangada } from "./in-process.ts";

async function openNode(settings: Settings = {}) {
  const node = await started(settings);
  const admin = new Api(node.url, asLocalAdministrator(node));
  const env = { JANGADA_DATA_DIR: node.dataDir };
  const problems = async (): Promise<object[]> =>
    (await admin.do("GET /overview")).problems.filter(
      ({ kind }: { kind: string }) => kind === "delayed_stopped",
    );
  return { node, admin, problems, say: (line: string, login = {}) => jangada(line, { ...env, ...login }) };
}

it("adding the first user stops anonymous schedules and delayed messages, and the CLI reports them as stopped", async () => {
  const { node, admin, problems, say } = await openNode();
  const anyone = new Api(node.url);
  const { due } = await anyone.do("POST /topic/messages?topic=pump&every=1h&key=check", "go");
  await anyone.do("POST /topic/messages?topic=lamp&delay=2h&key=off", "off");
  await anyone.do("POST /topic/messages?topic=public&delay=3h&key=news", "hello");
  await say("grant @anonymous write public");
  expect(await problems()).toEqual([]);

  expect((await say("user add alice")).notes).toContain("are stopped, such as check of pump");
  expect((await say("delayed ls")).out).toMatch(
    /^pump.*stopped: .* login.*\nlamp.*stopped: .*\npublic.*\t5\n$/,
  );
  expect(await problems()).toMatchObject([
    { cause: expect.stringMatching(/^2 sched/), topics: ["pump", "lamp"] },
  ]);

  expect(await admin.do("POST /topic/messages?topic=pump&every=1h&key=check", "go")).toMatchObject({ due });
  await say("delayed rm lamp off");
  expect([await problems(), (await say("delayed ls --stopped")).out]).toEqual([[], ""]);
});

it("adding the first user without the local secret prints a general warning that earlier schedules stop", async () => {
  const { node } = await openNode();
  const { notes } = await jangada(`user add alice --url ${node.url}`, {});
  expect(notes).toContain("from before stop until you send them again as an authenticated user");
});

it.each([
  ["revoke @crew write pump", "grant @crew write pump"],
  ["user block bob", "user unblock bob"],
  ["user leave bob @crew", "user join bob @crew"],
])('"%s" stops the affected user\'s schedule until the change is undone', async (change, undo) => {
  const { admin, problems, say } = await openNode();
  await say("user add alice");
  const password = (await say("user add bob --groups @crew")).out.trim();
  await say("grant @crew write pump");
  await say("pub pump go --every 1h --key check", { JANGADA_USER: "bob", JANGADA_PASSWORD: password });
  expect((await say(change)).notes).toContain("are stopped, such as check of pump");
  expect((await admin.do("GET /delayed")).delayed).toMatchObject([
    { user: "bob", stopped: "not_authorized" },
  ]);
  expect(await problems()).toHaveLength(1);
  await say(undo);
  expect([await problems(), (await admin.do("GET /delayed?stopped=true")).delayed]).toEqual([[], []]);
});

it("a schedule is reported as stopped when its topic is deleted and auto-creation is off", async () => {
  const { admin, problems, say } = await openNode({ autoCreate: false });
  await say("topics create pump");
  await say("pub pump go --every 1h --key check");
  await admin.do("DELETE /topic?topic=pump");
  expect((await say("delayed ls")).out).toContain("stopped: the topic does not exist");
  expect(await problems()).toMatchObject([{ subject: "topic_not_found", topics: ["pump"] }]);
});

it("consumers, webhooks and bridges keep running after authentication is turned on", async () => {
  const { node, admin, say } = await openNode();
  const anyone = new Api(node.url);
  const [endpoint, to] = [await receiver(), await startJangada()];
  onTestFinished(() => endpoint.close());
  await anyone.add("pulled", { filters: ["out/#", "in/#"] });
  await anyone.add("hook", { filters: ["out/#"], to: endpoint.url });
  await connectBridge(anyone, "bridge", { to, filters: ["out/#"], in: ["in/#"] });
  const far = await sideAt(to, "out/#");
  await say("user add alice");

  await admin.publish("out/a", "1");
  await far.hears("out/a 1");
  await far.say("in/a 2");
  await eventually(() => expect(endpoint.calls).toHaveLength(1));
  await admin.shows("bridge", { received: 1 });
  expect(payloadsOf((await admin.do("POST /consumers/pulled/pull?max=2")).messages)).toEqual(["1", "2"]);
});
