/** Tests that no command removes messages as a side effect without `--yes`, and that an export has all that a deletion removes. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import mqtt from "mqtt";
import { expect, it, onTestFinished, vi } from "vitest";
import type { ServeConfig } from "../../../src/config/config.ts";
import { SegmentStore } from "../../../src/store/segment-store.ts";
import { jsonOf } from "../../support/answers.ts";
import { autoClose } from "../../support/cleanup.ts";
import { basicAuth, publishMessage, sendJson } from "../../support/http-calls.ts";
import { startTestNode } from "../../support/test-node.ts";
import { run } from "../cli/in-process.ts";
import { emptyFolder } from "../cli/pseudo-terminal.ts";
import { payloadsOf, putRule, ruleRows } from "./support.ts";

async function start(config: Partial<ServeConfig> = {}) {
  const node = await autoClose(startTestNode(config));
  const { url } = node;
  const cli = async (...words: string[]) => {
    const { code, stdout, stderr } = await run([...words, "--url", url]);
    return { code, out: String(stdout), stderr };
  };
  return {
    url,
    node,
    cli,
    async publish(topic: string, count: number): Promise<string[]> {
      const ids: string[] = [];
      for (let nth = 0; nth < count; nth += 1) ids.push(await publishMessage(url, topic, `${nth}`));
      return ids;
    },
    async importInto(topic: string, count: number): Promise<void> {
      const readings = Array.from({ length: count }, (_, nth) => ({ time: 1e12 + nth, value: { kWh: nth } }));
      const send = () => sendJson(url, `POST /topics/${topic}/imported`, { readings });
      await expect.poll(async () => (await send()).status).toBe(200);
    },
    /** Turns the next `count` jobs of the consumer `mail` into dead letters. */
    async bury(count: number): Promise<void> {
      const pulled = await sendJson(url, `POST /consumers/mail/pull?max=${count}`);
      const { messages } = (await pulled.json()) as { messages: { receipt: string }[] };
      const dead = messages.map(({ receipt }) => ({ receipt }));
      await sendJson(url, "POST /consumers/mail/ack", { dead });
      await expect.poll(() => payloadsOf(url, "$dead/mail")).toHaveLength(count);
    },
  };
}

function refusal(lost: string): object {
  return { code: 2, stderr: expect.stringMatching(`this would (skip .*, and )?remove ${lost}`) };
}

function fileWith(text: string): string {
  const file = join(emptyFolder(), "input");
  writeFileSync(file, text);
  return file;
}

it("without a terminal, `retention rm` of a rule that keeps an audit trail for ever needs --yes", async () => {
  const { url, cli, publish } = await start({ retentionAgeMs: 1 });
  await putRule(url, "audit/#", { age: "forever" });
  await publish("audit/log", 5);
  await expect
    .poll(async () => (await cli("retention", "rm", "audit/#", "--dry-run")).out)
    .toContain("5 messages");

  expect(await cli("retention", "rm", "audit/#")).toMatchObject(refusal("5 messages"));
  expect(await ruleRows(url)).toHaveProperty(["audit/#"]);
  expect(await payloadsOf(url, "audit/log")).toHaveLength(5);

  expect(await cli("retention", "rm", "audit/#", "--yes")).toMatchObject({ code: 0 });
  await expect.poll(() => payloadsOf(url, "audit/log")).toEqual([]);
});

it("`retention set` needs --yes for a single message, and not if it removes none", async () => {
  const { url, cli, publish } = await start();
  await putRule(url, "heat", { age: "30d" });
  await publish("heat", 5);
  expect(await cli("retention", "set", "heat", "--last", "4")).toMatchObject(refusal("1 message "));
  expect(await cli("retention", "set", "heat", "--last", "5")).toMatchObject({ code: 0 });
  expect((await cli("retention", "set", "heat", "--age", "6 months")).out).toContain("--age 183d");
  expect(await cli("retention", "rm", "heat")).toMatchObject({ code: 0 });
});

it("a preview counts the messages beyond a limit, even if they are stored in one block with newer ones", async () => {
  const { url } = await start();
  const batch = "0123456789\n".repeat(250);
  await sendJson(url, "POST /topics/heat/messages", batch, { "content-type": "application/x-ndjson" });
  const preview = await fetch(`${url}/retention/preview?topic=heat&bytes=1500`);
  expect(await preview.json()).toEqual({ removes: { topics: 1, messages: 100, bytes: 1_000 } });
});

it("a change of retention whose effect the node cannot count needs --yes", async () => {
  const { url, cli, publish } = await start();
  await putRule(url, "heat", { age: "30d" });
  await publish("heat", 1);
  const survey = vi.spyOn(SegmentStore.prototype, "survey").mockResolvedValue([]);
  onTestFinished(() => survey.mockRestore());
  expect(await cli("retention", "rm", "heat")).toMatchObject(refusal("possibly messages"));
});

it("a deletion counts imported readings, retained messages and dead letters, and asks if they go along", async () => {
  const { url, cli, publish, importInto, bury } = await start();
  await importInto("meter", 1_200);
  await sendJson(url, "PUT /consumers/mail", { filters: ["mail/#"] });
  await publish("mail/a", 2);
  await publishMessage(url, "mail/b", "x", "?retain=true");
  await bury(3);
  await publish("plain", 2);

  expect(await cli("topics", "delete", "meter")).toMatchObject(refusal("1,200 imported readings;"));
  expect(await cli("import", "rm", "#")).toMatchObject(refusal("1,200 imported readings of 1 topic"));
  expect(await cli("topics", "delete", "mail/a")).toMatchObject(refusal("2 messages and 2 dead letters"));
  expect((await cli("topics", "delete", "--prefix", "m")).out).toContain(
    "3 topics with 3 messages, 1,200 imported readings, 1 retained message and 3 dead letters",
  );
  expect(await payloadsOf(url, "$dead/mail")).toEqual(["0", "1", "x"]);

  expect(await cli("topics", "delete", "plain")).toMatchObject({ code: 0 });
  expect(await cli("topics", "delete", "mail/a", "--yes")).toMatchObject({ code: 0 });
  expect(await payloadsOf(url, "$dead/mail")).toEqual(["", "", "x"]);
  expect(await jsonOf(await sendJson(url, "DELETE /topics?prefix=m"))).toMatchObject({
    topics: 2,
    messages: 1_201,
    imported: 1_200,
    retained: 1,
    deadLetters: 1,
  });
});

it("`topics export` has all that a deletion removes, and `pub --records` restores it", async () => {
  const { url, cli, publish, importInto, bury } = await start();
  await importInto("meter", 2_500);
  await sendJson(url, "PUT /consumers/mail", { filters: ["meter", "other"] });
  await publishMessage(url, "meter", "state", "?retain=true");
  await publishMessage(url, "other", "unrelated");
  await bury(2);
  await sendJson(url, "PATCH /consumers/mail", { filters: ["other"] });
  await publish("meter", 2);
  await putRule(url, "meter", { last: 2 });
  await expect.poll(() => payloadsOf(url, "meter")).toEqual(["0", "1"]);

  const { out } = await cli("topics", "export", "meter");
  const lines = out
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line));
  expect(lines.slice(2_499)).toMatchObject([
    { time: new Date(1e12 + 2_499).toISOString(), value: { kWh: 2_499 } },
    { payload: "state", retain: true },
    { payload: "0" },
    { payload: "1" },
    { deadLetter: { topic: "$dead/mail", payload: "state" } },
  ]);

  const readings = (await cli("import", "export", "meter")).out;
  await cli("topics", "delete", "meter", "--yes");
  const restored = await cli("pub", "copy", "--records", "--file", fileWith(out));
  expect(restored).toMatchObject({ code: 0, stderr: expect.stringContaining("dead letters") });
  expect(restored.out.split("\n")).toHaveLength(3 + 1);
  expect(await payloadsOf(url, "copy")).toEqual(["state", "0", "1"]);
  expect((await cli("import", "export", "copy")).out).toBe(readings.replaceAll("meter", "copy"));
});

it("removing, editing or moving a consumer counts as removed only the messages that nothing else keeps", async () => {
  const { url, cli, publish } = await start();
  await putRule(url, "jobs/#", { last: 1 });
  for (const name of ["work", "spare"]) await cli("consumer", "add", name, "jobs/#");
  const [, second = ""] = await publish("jobs/a", 6);
  await publish("jobs/b", 3);

  expect((await cli("consumer", "rm", "spare")).stderr).toContain("would skip 9 waiting messages; add --yes");
  expect(await cli("consumer", "rm", "spare", "--yes")).toMatchObject({ code: 0 });
  expect(await cli("consumer", "rm", "work")).toMatchObject(refusal("7 messages"));
  expect(await cli("consumer", "seek", "work", "latest")).toMatchObject(refusal("7 messages"));
  expect(await cli("consumer", "seek", "work", second)).toMatchObject(refusal("2 messages"));
  const soon = new Date(Date.now() + 30_000).toISOString();
  expect(await cli("consumer", "seek", "work", soon)).toMatchObject(refusal("7 messages"));
  expect(await cli("consumer", "seek", "work", "1d")).toMatchObject({ code: 0 });
  expect(await cli("consumer", "set", "work", "jobs/a")).toMatchObject(refusal("2 messages"));
  expect(await cli("consumer", "add", "work", "jobs/b")).toMatchObject(refusal("5 messages"));
  expect(await cli("consumer", "set", "work", "jobs/+")).toMatchObject({ code: 0 });
  expect(await cli("consumer", "seek", "work", "earliest")).toMatchObject({ code: 0 });
  expect(await payloadsOf(url, "jobs/a")).toHaveLength(6);

  expect(await cli("consumer", "rm", "work", "--yes")).toMatchObject({ code: 0 });
  // A change of the rules makes retention run now.
  await putRule(url, "unrelated", { last: 1 });
  await expect.poll(() => payloadsOf(url, "jobs/a")).toEqual(["5"]);
  expect(await payloadsOf(url, "jobs/b")).toEqual(["2"]);
});

it("removing a user needs --yes if delayed messages or a session's backlog go along", async () => {
  const { url, node } = await start();
  await putRule(url, "orders", { last: 1 });
  const passwordOf = async (name: string, headers = {}): Promise<string> => {
    const added = await sendJson(url, "POST /access/users", { name, groups: ["@admins"] }, headers);
    return ((await added.json()) as { password: string }).password;
  };
  const env = { JANGADA_USER: "root", JANGADA_PASSWORD: await passwordOf("root") };
  const root = basicAuth("root", env.JANGADA_PASSWORD);
  const cli = (...words: string[]) => run([...words, "--url", url], { env });
  await passwordOf("idle", root);
  const rules = fileWith(String((await cli("access", "export")).stdout));
  const password = await passwordOf("ana", root);
  const options = { clientId: "door", clean: false, username: "ana", password };
  const door = await mqtt.connectAsync(`mqtt://127.0.0.1:${node.mqttPort}`, options);
  await door.subscribeAsync("orders", { qos: 1 });
  await door.endAsync();
  for (const order of ["a", "b", "c"]) await publishMessage(url, "orders", order, "", root);
  await sendJson(url, "POST /topics/lamp/messages?delay=1h", "off", basicAuth("ana", password));

  const refused = refusal("2 messages and 1 delayed message");
  expect(await cli("user", "rm", "ana")).toMatchObject(refused);
  expect(await cli("access", "apply", rules)).toMatchObject(refused);
  expect((await cli("access", "apply", rules, "--dry-run")).stderr).toContain("1 delayed message");
  const ofSession = await sendJson(url, "POST /removals/count", { session: "door" }, root);
  expect(await jsonOf(ofSession)).toEqual({ topics: 1, messages: 2, bytes: 2, skipped: 3 });
  expect(await cli("user", "rm", "idle")).toMatchObject({ code: 0 });
  expect(await cli("user", "rm", "ana", "--yes")).toMatchObject({ code: 0 });
  expect(String((await cli("delayed", "ls")).stdout)).toBe("");
});

it.each([{}, { topic: "a", user: "b" }, { topic: "a", patch: {} }, { imported: "#/a" }])(
  "POST /removals/count refuses %j",
  async (action) => {
    const { url } = await start();
    expect((await sendJson(url, "POST /removals/count", action)).status).toBe(400);
  },
);
