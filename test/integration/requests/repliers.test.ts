/** Tests that a client that may write nothing can reply only to a request that it holds as a job. */
import { expect, it } from "vitest";
import type { Api } from "../consumers/api.ts";
import { Site } from "../consumers/stage.ts";
import { clientAt, edgeOf, secretFile } from "../edges/stage.ts";
import { as, ask, PASSWORD } from "../http/access/closed-host.ts";
import { call, deviceAt, replyTopicIn, said } from "./stage.ts";

const WAYS = ["HTTP", "a transaction", "MQTT 5", "MQTT 3.1.1"] as const;
type Place = Site["node"];

/** Replies as `user`, and returns the error's text, or "" if the node reported none. */
async function reply(way: (typeof WAYS)[number], node: Place, user: string, topic: string): Promise<string> {
  if (way === "HTTP" || way === "a transaction") {
    const { json } = await (way === "HTTP"
      ? ask(node.url, `POST /topic/messages?topic=${topic}`, as(user), user)
      : ask(node.url, "POST /transactions", as(user), { publish: [{ topic, payload: user }] }));
    return json.detail ?? "";
  }
  const protocolVersion = way === "MQTT 5" ? 5 : 4;
  const client = await clientAt(node, { username: user, password: PASSWORD, protocolVersion });
  let reason = "";
  client.on("packetreceive", (packet) => {
    if (packet.cmd === "puback") reason = packet.properties?.reasonString ?? "";
  });
  await client.publishAsync(topic, user, { qos: 1 }).catch(() => undefined);
  return reason;
}

async function pulled(worker: Api, consumer: string): Promise<{ responseTopic: string; receipt: string }> {
  return (await worker.do(`POST /consumers/${consumer}/pull?wait=60`)).messages[0];
}

const watcherAt = ({ node }: Site, username: string) => deviceAt(node, { username, password: PASSWORD });
const ROOT = { headers: as("root") };

it("a user with only read cannot reply to a request for an offline door, so the caller gets no_reply", async () => {
  const site = await Site.start();
  await site.user("reader", "dev/#");
  const watcher = await watcherAt(site, "reader");
  const asked = call(site.node, "open", "timeout=2", ROOT);
  const topic = replyTopicIn(await watcher.next());
  const refusals = await Promise.all(WAYS.map((way) => reply(way, site.node, "reader", topic)));
  expect(await said(asked)).toBe("424 no_reply");
  for (const refusal of refusals.slice(0, 3))
    expect(refusal).toContain("jangada grant reader write '$reply/#'");
});

it("a write grant that a deny rule covers does not count, but one with %c does", async () => {
  const site = await Site.start();
  await site.user("muted", "dev/#");
  await site.user("door", "dev/#");
  await site.grant("muted", "write", "chat/room");
  await site.cli("jangada deny muted write 'chat/#'");
  await site.grant("door", "write", "state/%c");
  const door = await watcherAt(site, "door");
  const asked = call(site.node, "open", "", ROOT);
  const request = await door.next();
  expect(await reply("HTTP", site.node, "muted", replyTopicIn(request))).toContain("may not reply");
  await door.answer(request, "opened");
  expect(await said(asked)).toBe("opened");
});

it.each(WAYS)("through %s at an edge, a worker replies only to a request that it holds", async (way) => {
  const clusterSecretFile = secretFile();
  const site = await Site.start({ clusterSecretFile });
  const edge = await edgeOf([site.node], { clusterSecretFile });
  const [worker, other] = [await site.user("worker", "dev/#"), await site.user("other", "dev/#")];
  await site.root.add("doors", { filters: ["dev/#"], workers: ["worker"] });
  await site.root.add("mail", { workers: ["other"] });
  await site.root.publish("mail/a", "1");
  await pulled(other, "mail");
  const watcher = await watcherAt(site, "other");
  const asked = call(site.node, "open", "", ROOT);
  const topic = replyTopicIn(await watcher.next());
  await reply(way, edge, "worker", topic);
  await pulled(worker, "doors");
  await reply(way, edge, "other", topic);
  await site.root.publish("mail/a", "2");
  expect(await Promise.race([asked, "waiting"])).toBe("waiting");
  expect(await reply(way, edge, "worker", topic)).toBe("");
  expect(await said(asked)).toBe("worker");
});

it("a transaction that completes one job cannot reply to another request, and its retry is replayed", async () => {
  const site = await Site.start();
  const worker = await site.user("worker");
  await site.root.add("doors", { filters: ["dev/#"], workers: ["worker"] });
  const asked = call(site.node, "open", "", ROOT);
  const { responseTopic, receipt } = await pulled(worker, "doors");
  const finish = (topic: string) =>
    ask(
      site.node.url,
      "POST /transactions",
      { ...as("worker"), "idempotency-key": "once" },
      { publish: [{ topic, payload: "opened" }], done: [{ consumer: "doors", receipt }] },
    );
  expect((await finish("$reply/nother")).outcome).toBe("not_authorized");
  expect((await finish(responseTopic)).status).toBe(201);
  expect(await said(asked)).toBe("opened");
  expect((await finish(responseTopic)).headers.get("idempotent-replayed")).toBe("true");
});
