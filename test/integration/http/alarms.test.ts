/** Tests alarms on a real node: the routes, the client, the command line and the permissions. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { examineNode } from "../../../src/cli/doctor/node-examination.ts";
import { autoClose } from "../../support/cleanup.ts";
import { receiver } from "../../support/endpoints.ts";
import { eventually } from "../../support/eventually.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { jangada } from "../cli/in-process.ts";
import { Admin } from "../clients/closed-node.ts";

let node: TestNode;
let client: Jangada;
beforeAll(async () => {
  node = await startTestNode();
  client = new Jangada(node.url);
  await eventually(() => client.alarms.set("first", { filter: "none", when: "> 1" }));
});
afterAll(() => node.close());

const said = (line: string) => jangada(line, { JANGADA_URL: node.url });

async function alarmsOf(name: string): Promise<string[]> {
  const page = await (await fetch(`${node.url}/messages?topic=$alarms/${name}/%23`)).json();
  return (page as { messages: { payload: string }[] }).messages.map(({ payload }) => {
    const { state, topic } = JSON.parse(payload);
    return `${state} ${topic}`;
  });
}

it.each<[object, RegExp, string?]>([
  [{ filter: "a" }, /needs silent.* or when/],
  [{ silent: "1h" }, /filter/],
  [{ filter: "a/#/b", silent: "1h" }, /filter: '#'/],
  [{ filter: "$alarms/#", when: "state = raised" }, /no alarm can set off another/],
  [{ filter: "$dead/#", silent: "1h" }, /no alarm can set off another/],
  [{ filter: "a", silent: "1h", when: "t > 1" }, /set two rules/],
  [{ filter: "a", silent: "1h", for: "1m" }, /for goes with when/],
  [{ filter: "a", silent: "1h", until: "t > 1" }, /until goes with when/],
  [{ filter: "a", silent: "120" }, /silent: expected a duration with a unit/],
  [{ filter: "a", silent: 120 }, /silent.*duration with a unit/],
  [{ filter: "a", silent: "1M" }, /silent: 1M/],
  [{ filter: "a", silent: "0s" }, /at least 1s/],
  [{ filter: "a", silent: "99y" }, /ten years/],
  [{ filter: "a", when: "t > warm" }, /when: .* needs a number/],
  [{ filter: "a", when: "t > 1 and t < 5" }, /several comparisons/],
  [{ filter: "a", when: "t is missing" }, /for: .* needs a duration/],
  [{ filter: "a", when: "t is missing", for: "1m", until: "t > 1" }, /the next value clears/],
  [{ filter: "a", when: "t missing" }, /or FIELD is missing/],
  [{ filter: "a", when: "t..u is missing", for: "1m" }, /when: .* is malformed/],
  [{ filter: "a", when: "t" }, /when: .* is malformed/],
  [{ filter: "a", when: "t > 8", until: "t > 6" }, /points the same way/],
  [{ filter: "a", when: "t > 8", where: ["id ="] }, /where: .* has no value/],
  [{ filter: "a", when: "t > 8", duration: "1m" }, /duration/],
  [{ filter: "a", silent: "1h" }, /an alarm's name/, "a%2Fb"],
])("the invalid alarm rule %j is refused with the cause", async (body, cause, name = "bad") => {
  const request = {
    method: "PUT",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body),
  };
  const answer = await fetch(`${node.url}/alarms/${name}`, request);
  expect([answer.status, await answer.json()]).toMatchObject([400, { detail: expect.stringMatching(cause) }]);
});

it("a new alarm rule checks existing topics, and a dry run reports the alarms that it would raise", async () => {
  await Promise.all(
    Array.from({ length: 600 }, (_, n) => client.publish(`shops/${n}/freezer`, { t: n === 7 ? -3 : -20 })),
  );
  await client.publish("shops/8/freezer", { temp: 0 }, { retain: true });
  await client.publish("shops/9/oven", { t: 200 });
  const rule = { filter: "shops/+/freezer", when: "t > -15" };
  const found = { topics: 600, raised: 1, unreadable: 1, raisedTopics: ["shops/7/freezer"] };
  expect(await client.alarms.set("warm", rule, { dryRun: true })).toMatchObject({
    ...found,
    warnings: [expect.stringContaining("1 of 600")],
  });
  await expect(client.alarms.get("warm")).rejects.toMatchObject({ code: "alarm_not_found" });
  expect(await client.alarms.set("warm", { ...rule, for: "1h" })).toMatchObject({ raised: 0, waiting: 1 });
  expect(await client.alarms.set("warm", rule)).toMatchObject({ ...found, previous: { for: "1h" } });
  expect((await client.alarms.get("warm")).topics).toMatchObject([
    { topic: "shops/7/freezer", state: "raised", value: -3 },
    { topic: "shops/8/freezer", state: "normal", unreadable: true },
  ]);
  expect(await (await fetch(`${node.url}/metrics`)).text()).toContain(
    'jangada_alarm_raised_topics{rule="warm"} 1',
  );

  expect(await client.alarms.set("warm", { ...rule, when: "t > -10" })).toMatchObject({ raised: 1 });
  await client.alarms.forget("warm", "shops/7/freezer");
  expect(await client.alarms.set("warm", { ...rule, when: "t > -10" })).toMatchObject({
    topics: 599,
    raised: 0,
  });
  expect(await alarmsOf("warm")).toEqual(["raised shops/7/freezer", "cleared shops/7/freezer"]);
});

it("an alarm rule for silence fires when a topic gets no messages, and at once if the topic is already silent", async () => {
  await client.publish("quiet/a", "1");
  expect((await said("alarm set never quiet/b --silent 1s")).out).toBe(
    "set never quiet/b --silent 1s\n1 topic watched; 0 raised now\n",
  );
  await expect.poll(() => alarmsOf("never")).toEqual(["raised quiet/b"]);
  expect((await said("alarm set quiet quiet/+ --silent 1s")).out).toContain(
    "1 raised now\nraised\tquiet/a\n",
  );
  expect((await said("alarm ls quiet")).out).toMatch(/\nquiet +raised +\S+ m?s +- +quiet\/a\n/);
  expect((await said("alarm mute quiet --for 8h")).out).toContain("is muted until");
  expect((await said("alarm mute quiet --for 0")).out).toContain("is not muted");
  expect((await said("alarm rm quiet")).out).toBe("removed quiet quiet/+ --silent 1s\n");
  expect(await alarmsOf("quiet")).toEqual(["raised quiet/a", "cleared quiet/a"]);
});

it("a new alarm rule for a missing field fires for a sensor that has already stopped sending the field", async () => {
  await client.alarms.set("thaw", { filter: "probes/+", when: "t > -15" });
  await client.publish("probes/dead", { t: -20, battery: 90 });
  for (const topic of ["probes/dead", "probes/door"]) await client.publish(topic, { battery: 90 });
  const { notes } = await said("alarm set probe probes/+ --when 't is missing' --for 1s");
  expect(notes).toContain('1 of 2 topics has no value for "t"');
  await expect.poll(() => alarmsOf("probe")).toEqual(["raised probes/dead"]);
  expect(JSON.stringify(await examineNode(new URL(node.url)))).toContain(
    "The alarm rule probe no longer finds any t in the messages of 1 topic. Topics: probes/dead.",
  );
  await client.publish("probes/dead", { t: -20 });
  expect(JSON.stringify(await examineNode(new URL(node.url)))).not.toContain("field_missing");
});

it("a backdated message does not fire a new alarm rule", async () => {
  const publisher = new Jangada(node.url);
  await publisher.publish("late", "1");
  await publisher.publish("late", "9", { userProperties: [["jangada-time", "2020-01-01"]] });
  expect((await publisher.alarms.set("late", { filter: "late", when: "> 8" })).raised).toBe(0);
});

it("a new rule that finds a last message with an old timestamp gives the reading's time", async () => {
  await client.publish("backlog", "9", { userProperties: [["jangada-time", "2020-01-01T00:00:00Z"]] });
  await client.alarms.set("backlog", { filter: "backlog", when: "> 8" });
  const page = await (await fetch(`${node.url}/messages?topic=$alarms/backlog/%23`)).json();
  const payloads = (page as { messages: { payload: string }[] }).messages.map((it) => JSON.parse(it.payload));
  expect(payloads).toMatchObject([{ state: "raised", readingTime: Date.UTC(2020, 0) }]);
});

it("the CLI warns of common alarm mistakes, such as an unquoted condition or a topic without messages", async () => {
  await expect(said("alarm set slip t --when temperature")).rejects.toThrow(/in quotes/);
  expect((await said("alarm set slip frezer --when '> 1'")).notes).toContain("no message yet");
  expect((await said("consumer add slip /#")).notes).toContain("'$alarms/#'");
});

it("reading an alarm needs a grant, and even an admin cannot publish to $alarms", async () => {
  const closed = await autoClose(startTestNode());
  const admin = await Admin.close(closed.url);
  const [root, shop, all] = [
    admin.account,
    await admin.addUser("shop", "$alarms/+/s/1"),
    await admin.addUser("all", "#"),
  ].map((account) => new Jangada(closed.url, account)) as [Jangada, Jangada, Jangada];
  await eventually(() => root.alarms.set("hot", { filter: "s/+", when: "> 8" }));
  for (const topic of ["s/1", "s/2"]) await all.publish(topic, "9");
  expect(await shop.retained("$alarms/hot/s/1")).toBeDefined();
  const refused = [
    shop.retained("$alarms/hot/s/2"),
    all.retained("$alarms/hot/s/1"),
    all.alarms.list(),
    root.publish("$alarms/hot/s/1", "", { retain: true }),
    root.publish("$alarms/hot/s/1", "x", { delay: "1s" }),
  ];
  expect(await Promise.all(refused.map((call) => call.catch(({ code }) => code)))).toEqual([
    ...Array(3).fill("not_authorized"),
    ...Array(2).fill("invalid_topic"),
  ]);
});

it("a webhook that the command line adds, or the API widens, gets each raised alarm once", async () => {
  const { url, calls } = await receiver();
  const topics = () => calls.map(({ body }) => JSON.parse(String(body)).topic);
  await client.alarms.set("thaw", { filter: "thaw/+", when: "> -15" });
  for (const topic of ["thaw/1", "thaw/2"]) await client.publish(topic, "-3");
  await said(`consumer add thaws $alarms/thaw/thaw/1 --body payload --to ${url}`);
  await expect.poll(topics).toEqual(["thaw/1"]);
  await client.consumers.change("thaws", { filters: ["$alarms/thaw/#"] });
  await expect.poll(topics).toEqual(["thaw/1", "thaw/2"]);
  expect(await alarmsOf("thaw")).toEqual(["raised thaw/1", "raised thaw/2"]);
});

it("a rule knows its topics' units when it is edited, and shows a word for no value in place of the last value", async () => {
  const rule = { filter: "load/+", when: "p > 1000" };
  await client.publish("load/1", { p: "950 W" });
  await client.publish("load/2", { p: "0.5 kW" });
  expect((await client.alarms.set("load", rule)).warnings).toEqual([
    expect.stringContaining("different units"),
  ]);
  await client.publish("load/1", { p: "1.2 kW" });
  expect(await client.alarms.set("load", { ...rule, when: "p > 1100" })).toMatchObject({ raised: 1 });
  await client.publish("load/1", "unavailable");
  expect((await client.alarms.get("load")).topics).toMatchObject([
    { state: "raised", value: "unavailable", unreadable: true, text: "load: p on load/1 is unavailable." },
  ]);
});
