/** Tests `$SYS/broker/connection/ID/state`, the only topic under `$` that clients may publish to. */
import type { IClientOptions } from "mqtt";
import { afterAll, expect, it } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { change, grant, loginOf, revoke, user } from "../../unit/access/changes.ts";
import { publishOf } from "../../unit/commands/arbitrary-command.ts";
import { Driver } from "../../unit/state-machine/driver.ts";
import { open } from "../../unit/state-machine/session-script.ts";
import { Admin } from "../clients/closed-node.ts";
import { mqttAt, startTlsNode } from "../tls/support.ts";

const { node, close } = await startTlsNode();
afterAll(close);
const admin = await Admin.close(`http://${node.http}`);
const stateOf = (id: string): string => `$SYS/broker/connection/${id}/state`;
const RETAINED = { qos: 1, retain: true } as const;

async function connect(name: string, filters: readonly string[], options: IClientOptions = {}) {
  const { password } = name === "root" ? admin.account : await admin.addUser(name, ...filters);
  const client = await mqttAt(`mqtt://${node.mqtt}`, {
    username: name,
    password,
    clientId: name,
    ...options,
  });
  const heard: string[] = [];
  client.on("message", (topic, payload) => heard.push(`${topic} ${payload}`));
  return { client, heard };
}

it("a bridge's state topic shows 1 and then 0 when the bridge dies, and a subscriber of # sees neither", async () => {
  const topic = stateOf("site");
  const early = await connect("early", ["$SYS/#"], { clean: false, protocolVersion: 4 });
  await early.client.subscribeAsync("$SYS/broker/connection/#", { qos: 1 });
  const reader = await connect("reader", ["#"]);
  await reader.client.subscribeAsync(["#", "+/broker/#", "$share/all/#"]);
  const will = { topic, payload: Buffer.from("0"), ...RETAINED };
  const site = await connect("site", ["#"], { will, protocolVersion: 4 });
  await site.client.publishAsync(topic, "1", RETAINED);
  const late = await connect("late", ["$SYS/#"]);
  await late.client.subscribeAsync(stateOf("+"));
  await eventually(() => expect(late.heard).toEqual([`${topic} 1`]));
  site.client.stream.destroy();
  for (const { heard } of [early, late])
    await eventually(() => expect(heard).toEqual([`${topic} 1`, `${topic} 0`]));
  await reader.client.subscribeAsync("+/#");
  await expect(reader.client.subscribeAsync(topic)).rejects.toThrow("Not authorized");
  await reader.client.publishAsync("end", "x");
  await eventually(() => expect(new Set(reader.heard)).toEqual(new Set(["end x"])));
});

it("publishing a bridge state needs a grant on that topic, or write access to # for the client's own state", async () => {
  const wide = await connect("wide", ["#"]);
  await wide.client.publishAsync(stateOf("wide"), "1", RETAINED);
  await expect(wide.client.publishAsync(stateOf("other"), "1", RETAINED)).rejects.toMatchObject({
    code: 0x87,
  });
  const narrow = await connect("narrow", ["guestbook/+"]);
  await expect(narrow.client.publishAsync(stateOf("narrow"), "1", RETAINED)).rejects.toMatchObject({
    code: 0x87,
  });
  await admin.grant("narrow", stateOf("%c"), ["write"]);
  await narrow.client.publishAsync(stateOf("narrow"), "1", RETAINED);
});

it("a bridge's state topic is hidden from a user with access to #, and `access why` explains who may write it", async () => {
  const { client } = await connect("far", ["#"]);
  await client.publishAsync(stateOf("far"), "1", RETAINED);
  await client.publishAsync("plain", "1", RETAINED);
  const { password } = await admin.addUser("lister", "#");
  const headers = { authorization: `Basic ${btoa(`lister:${password}`)}` };
  const listed = await (await fetch(`${admin.url}/topics`, { headers })).text();
  expect([listed.includes("plain"), listed.includes("$SYS")]).toEqual([true, false]);
  const why = `/access/why?user=far&right=write&topic=${encodeURIComponent(stateOf("far"))}&clientId=`;
  expect(await admin.ask("GET", `${why}far`)).toMatchObject({ allowed: true, grants: [{ filter: "#" }] });
  expect(await admin.ask("GET", `${why}other`)).toMatchObject({ allowed: false });
});

it.each([
  "$SYS/broker/uptime",
  "$SYS/broker/connection/root",
  stateOf("a/b"),
  stateOf(""),
  `${stateOf("root")}/x`,
])("even an administrator cannot publish to %s", async (topic) => {
  const { client } = await connect("root", []);
  await expect(client.publishAsync(topic, "1", RETAINED)).rejects.toMatchObject({ code: 0x90 });
});

it("an administrator can list and delete the state topic of a retired bridge", async () => {
  const { client } = await connect("root", []);
  await client.publishAsync(stateOf("gone"), "0", RETAINED);
  const listing = `/topics?prefix=${encodeURIComponent(stateOf("gone"))}`;
  expect(await admin.ask("GET", listing)).toMatchObject({ topics: [{ name: stateOf("gone") }] });
  await admin.ask("DELETE", `/topics/${encodeURIComponent(stateOf("gone"))}`);
  expect(await admin.ask("GET", listing)).toMatchObject({ topics: [] });
});

it("the state machine rejects a publish to a bridge's state topic before cluster version 6", () => {
  const driver = new Driver();
  const publish = publishOf(stateOf("a"), "1");
  const create = { kind: "create-topic", topic: stateOf("b"), retention: {}, ifMissing: false } as const;
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 5 });
  for (const command of [publish, create])
    expect(driver.result(command)).toMatchObject({ code: "invalid_topic" });
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 6 });
  expect(driver.result(publish).kind).toBe("published");
  expect(driver.result(create).kind).not.toBe("failed");
});

it("the state machine rechecks the permission for a bridge's state topic if the access rules have just changed", () => {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 6 }, change(user("a"), grant("a", "write", "#")));
  driver.apply(open("site", { identity: loginOf("a") }), change(user("b")));
  const publish = (id: string) =>
    driver.result({
      ...publishOf(stateOf(id), "1"),
      sessionNumber: 1,
      actor: { revision: 1, identity: null },
    });
  expect(publish("site").kind).toBe("published");
  expect(publish("other")).toMatchObject({ code: "not_authorized" });
  driver.apply(change(revoke("a", "write", "#")));
  expect(publish("site")).toMatchObject({ code: "not_authorized" });
});
