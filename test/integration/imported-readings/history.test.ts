/** Tests that imported readings are stored as history only, and are not delivered as live messages. */

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished, vi } from "vitest";
import { importedTopicOf } from "../../../src/base/topic-names/imported-topic.ts";
import { DiskWatch } from "../../../src/replica/disk/disk-watch.ts";
import { said } from "../backup/support.ts";
import { node as httpServer, json } from "../cli/support.ts";
import { read } from "../clients/reading.ts";
import { clientAt, post, started, subscribed } from "../edges/stage.ts";
import { clientOf, minutes } from "./support.ts";

it("imported readings reach no subscriber, consumer or alarm, and do not become the current value", async () => {
  const node = await started();
  const client = clientOf(node);
  await client.alarms.set("warm", { filter: "#", when: "> -10" });
  await client.publish("freezer", "5", { retain: true });
  await client.consumers.set("all", { filters: ["#", "+/#"], from: "earliest" });
  const mqtt = await clientAt(node);
  const got = await subscribed(mqtt, "+/+");
  await mqtt.subscribeAsync(["$imported/#", "$share/g/+/+"]);

  await client.imports.add("freezer", [...minutes(0, 1, -18), ...minutes(1, 2, 9), ...minutes(2, 3, -18)]);
  await client.imports.add("old/freezer", minutes(0, 1, 9));
  await client.publish("the/end", "end");

  await expect.poll(() => got).toEqual(["end", "end"]);
  expect(
    (await read(client.history(["#", "+/#", "$imported/#"]))).map((it) => "text" in it && it.text()),
  ).toEqual(["5", "end"]);
  expect(await read(client.history("$alarms/#"))).toHaveLength(1);
  expect((await client.consumers.get("all")).lag).toBe(2);
  expect((await client.retained("freezer"))?.text()).toBe("5");
  await expect(read(client.history(importedTopicOf("#")))).rejects.toMatchObject({ status: 400 });
  expect(await (await fetch(`${node.url}/tree?search=freezer`)).json()).toMatchObject({
    rows: [
      { name: "$alarms/warm/freezer" },
      { name: "freezer", value: { text: "5" } },
      { name: "old/freezer", value: null },
    ],
  });
  expect(await read(client.topics.list("$i", { sort: "bytes" }))).toEqual([]);
  expect(await client.topics.get("freezer")).toMatchObject({ messages: 1, imported: 3 });
});

it("imported readings reach no webhook or bridge", async () => {
  const remote = await started();
  const bridged = await subscribed(await clientAt(remote), "#");
  const hook = await httpServer((_, response) => json(response, 200, {}));
  const node = await started();
  const client = clientOf(node);
  await said(`consumer add hook # --to ${hook.url} --url ${node.url}`);
  await said(`consumer add bridge # --to mqtt://127.0.0.1:${remote.mqttPort} --url ${node.url}`);
  await client.imports.add("meter", minutes(0, 3));
  await client.publish("meter", "live");

  await expect.poll(() => bridged).toEqual(["live"]);
  await expect.poll(async () => (await client.consumers.get("hook")).lag).toBe(0);
  await expect.poll(() => hook.seen.map(({ body }) => JSON.parse(`${body}`).payload)).toEqual(["live"]);
});

it("imported readings have the permissions of their topic", async () => {
  const node = await started();
  const password = "a long password";
  const root = clientOf(node, { user: "root", password });
  await root.users.set("root", { password, groups: ["@admins"] });
  await root.users.set("ana", { password });
  await root.grants.add("ana", "read", "ana/#");
  await root.grants.add("ana", "write", "#");
  await root.imports.add("bob/meter", minutes(0, 1));
  const { imports } = clientOf(node, { user: "ana", password });
  await imports.add("ana/meter", minutes(0, 2));
  expect(await read(imports.list())).toMatchObject([{ topic: "ana/meter", readings: 2 }]);
  const denied = { code: "not_authorized" };
  await expect(read(imports.read("bob/meter"))).rejects.toMatchObject(denied);
  await expect(imports.add("bob/meter", minutes(0, 1))).rejects.toMatchObject(denied);
  await expect(imports.delete("ana/meter")).rejects.toMatchObject(denied);
});

it("imported readings can be deleted with their topic, by topic prefix, or on their own", async () => {
  const node = await started();
  const { imports, topics } = clientOf(node);
  await post(node, "live", "1");
  for (const topic of ["one", "many/a", "live", "typo"]) await imports.add(topic, minutes(0, 2, "s3cret"));
  await topics.delete("one");
  expect(await topics.deleteByPrefix("many/")).toMatchObject({ topics: 1, messages: 2 });
  await imports.delete("live");
  await imports.delete("typo");
  await expect(imports.delete("live")).rejects.toMatchObject({ code: "topic_not_found" });
  expect(await read(topics.list())).toMatchObject([{ name: "live", messages: 1 }]);
  await post(node, "one", "1");
  expect(await read(imports.list())).toEqual([]);

  await said(`topics erase --url ${node.url}`);
  await node.stop();
  const files = readdirSync(join(node.dataDir, "groups"), { recursive: true, withFileTypes: true });
  expect(
    files.filter((it) => it.isFile() && readFileSync(join(it.parentPath, it.name)).includes("s3cret")),
  ).toEqual([]);
});

it("an import over the storage limit gets a 507, and succeeds after the suggested remedy", async () => {
  const node = await started();
  const { imports } = clientOf(node);
  const setBudget = (size: string) =>
    said(`retention set $imported/# --bytes ${size} --when-full refuse --url ${node.url}`);
  await imports.add("meter", minutes(0, 100));
  await setBudget("1KiB");
  const body = JSON.stringify({ readings: minutes(100, 101) });
  const response = await fetch(`${node.url}/topics/meter/imported`, { method: "POST", body });
  expect(response.status).toBe(507);
  expect(await response.text()).toContain("retention set '$imported/#' --bytes SIZE --when-full refuse");
  expect((await post(node, "meter", "1")).status).toBe(201);
  await setBudget("1MiB");
  expect(await imports.add("meter", minutes(0, 101))).toMatchObject({ added: 1, duplicates: 100 });
});

it("on a nearly full disk an import is refused, and live publishes still succeed", async () => {
  const node = await started();
  const left = vi.spyOn(DiskWatch.prototype, "leftBytes", "get").mockReturnValue(2 ** 28);
  onTestFinished(() => left.mockRestore());
  const body = JSON.stringify({ readings: minutes(0, 1) });
  const response = await fetch(`${node.url}/topics/meter/imported`, { method: "POST", body });
  expect(await response.text()).toContain("kept for live messages");
  expect((await post(node, "meter", "1")).status).toBe(201);
});
