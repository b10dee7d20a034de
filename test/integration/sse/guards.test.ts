/** Tests that a stream that marks its client as online is checked like a publish, and that a replay loses no retained message. */
import { expect, it } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { startHttpHost } from "../../support/http-host.ts";
import { startTestNode } from "../../support/test-node.ts";
import { Admin } from "../clients/closed-node.ts";
import { as, ask, closedHost, grant, limit } from "../http/access/closed-host.ts";
import { siteAt } from "./live-site.ts";

async function openHost() {
  const host = await autoClose(startHttpHost());
  return { host, ...siteAt(() => host.url) };
}

it.each([{ origin: "https://other.example" }, { "sec-fetch-site": "cross-site" }])(
  "on a node without users, a cross-origin page with %j may open a stream, but needs a ticket to appear as online",
  async (page) => {
    const node = await autoClose(startTestNode());
    const { status } = siteAt(() => node.url);
    const { url } = (await ask(node.url, "POST /tickets", {}, { presence: "here" })).json;
    const queries = ["topic=a", "presence=here", new URL(url).search.slice(1)];
    expect(await Promise.all(queries.map((query) => status(query, page)))).toEqual([200, 403, 200]);
  },
);

it("a new presence counts towards the user's rate limit, which nevertheless refuses no stream", async () => {
  const host = await closedHost([grant("ann", "write", "on/#"), limit("ann", { bytesPerSecond: 10 })]);
  const { stream, status } = siteAt(() => host.url);
  const queryOf = (name: string) => `presence=on/${name}&info=${"x".repeat(1_000)}`;
  await stream(queryOf("a"), as("ann"));
  expect([await status(queryOf("a"), as("ann")), await status(queryOf("b"), as("ann"))]).toEqual([200, 200]);
  const publish = { method: "POST", headers: as("ann"), body: "x" };
  expect((await fetch(`${host.url}/topic/messages?topic=on/c`, publish)).status).toBe(429);
});

it("a stream that is refused at the user's connection limit creates no presence, even among concurrent requests", async () => {
  const node = await autoClose(startTestNode());
  const admin = await Admin.close(node.url);
  const root = as("root", admin.account.password);
  await ask(node.url, "PATCH /access/limits?to=root", root, { connections: 1 });
  const { url } = (await ask(node.url, "POST /tickets", root, { topics: ["a"] })).json;
  const open = (query: string) => fetch(`${node.url}/stream?${query}`, { headers: root });
  const answers = await Promise.all(Array.from({ length: 20 }, (_, n) => open(`presence=on/${n}&grace=1h`)));
  expect(answers.filter(({ ok }) => ok)).toHaveLength(1);
  expect((await ask(node.url, "GET /retained?topic=on/%2B", root)).json.messages).toHaveLength(1);
  for (const { body } of answers) await body?.cancel();
  await expect.poll(async () => (await fetch(url, { method: "GET" }).then(closed)).status).toBe(200);
});

async function closed(answer: Response): Promise<Response> {
  await answer.body?.cancel();
  return answer;
}

it("a stream with a replay first sends a retained message that retention has removed from the history", async () => {
  const { host, publish, stream } = await openHost();
  await publish("r/b", "kept");
  const id = await publish("r/c&retain=true", "state");
  await publish("r/d&retain=true", "in its place");
  host.broker.store.trim(host.broker.topics.get("r/c")!.id, host.broker.positionOf(id));
  const reader = await stream("topic=r/%23&format=raw&retained=true&last=10");
  await reader.until(({ data }) => data.includes("in its place"));
  expect(reader.data.filter((text) => !text.startsWith("{"))).toEqual(["state", "kept", "in its place"]);
});

it("a stream with ?topic= ignores a ?ticket= that belongs to other software", async () => {
  const { status } = await openHost();
  expect([await status("topic=a&ticket=ST-1"), await status("ticket=ST-1")]).toEqual([200, 401]);
});
