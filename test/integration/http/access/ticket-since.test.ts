/** Tests that a ticket with `since` hides the older messages, whatever its holder adds to the URL. */
import { expect, it, onTestFinished } from "vitest";
import { Jangada } from "../../../../clients/js/src/index.ts";
import { autoClose } from "../../../support/cleanup.ts";
import { StreamClient } from "../../../support/stream-client.ts";
import { until } from "../../../support/until.ts";
import { Site } from "../../consumers/stage.ts";
import { edgeOf, secretFile } from "../../edges/stage.ts";
import { PASSWORD } from "./closed-host.ts";

/** A room with messages from before and after `since`. */
async function room() {
  const clusterSecretFile = secretFile();
  const site = await Site.start({ clusterSecretFile });
  const publish = (topic: string, payload: string, more = "") =>
    site.root.do(`POST /topic/messages?topic=room/${topic}${more}`, payload);
  const first = await publish("chat", "old");
  await publish("title", "old", "&retain=true");
  const final = await publish("chat", "old", "&end=true");
  await until(() => Date.now() > final.timestamp + 5);
  const since: number = final.timestamp + 1;
  const joined = await publish("chat", "new 1");
  await publish("mood", "new 2", "&retain=true");
  const client = new Jangada(site.node.url, { user: "root", password: PASSWORD });
  onTestFinished(() => client.close());
  /** Returns the payloads that a stream gets up to a message that is published once it is open. */
  const payloadsAt = async (url: string, headers = {}): Promise<string[]> => {
    const stream = await autoClose(StreamClient.open(url, headers));
    const { id } = await publish("last", "");
    await stream.until(({ data }) => data.some((text) => JSON.parse(text).id === id));
    return stream.data.map((text) => JSON.parse(text).payload).filter(Boolean);
  };
  return { site, client, clusterSecretFile, since, first, final, joined, payloadsAt };
}

it("no start, and no retained message, reaches before the ticket's since, at a member or an edge", async () => {
  const { site, client, clusterSecretFile, since, first, final, joined, payloadsAt } = await room();
  const { search } = new URL((await client.createTicket("room/#", { since: new Date(since) })).url);
  for (const node of [site.node, await edgeOf([site.node], { clusterSecretFile })]) {
    const url = `${node.url}/stream${search}`;
    for (const added of [
      "from=earliest",
      "from=earliest&retained=true",
      "from=earliest&latest=100ms",
      "last=1000",
      "since=1h",
      "since=0&retained=true",
      `from=${first.id}`,
      `lastEventId=${first.id}~retained&retained=true`,
      `from=${final.id}&until=end`,
    ])
      expect(await payloadsAt(`${url}&${added}`), added).toEqual(["new 1", "new 2"]);
    expect(await payloadsAt(url, { "last-event-id": first.id })).toEqual(["new 1", "new 2"]);
    expect(await payloadsAt(url, { "last-event-id": joined.id })).toEqual(["new 2"]);
    expect(await payloadsAt(`${url}&retained=true`)).toEqual(["new 2"]);
    expect(await payloadsAt(url)).toEqual([]);
    for (const path of ["messages", "topic/messages", "series", "retained", "topic/stream"])
      expect((await fetch(`${node.url}/${path}${search}&topic=room/chat`)).status, path).toBe(401);
  }
});

it("jangada ticket takes --since, and a duration counts from the ticket's creation", async () => {
  const { site, since, payloadsAt } = await room();
  const all = async (time: string) =>
    payloadsAt(`${(await site.cli(`jangada ticket 'room/#' --since ${time}`)).trim()}&from=earliest`);
  expect(await all(new Date(since).toISOString())).toEqual(["new 1", "new 2"]);
  expect(await all("1h")).toHaveLength(5);
});

it("a since that would hide nothing by mistake is refused", async () => {
  const { client } = await room();
  const nextWeek = Date.now() + 7 * 86_400_000;
  for (const since of [null, "", "yesterday", new Date("never"), 1_700_000_000, nextWeek])
    await expect(client.createTicket("room/#", { since } as object), String(since)).rejects.toThrow(/since/);
  for (const options of [{ from: "1-1-abcd" }, { last: 0 }, { snice: "1h" }])
    await expect(client.createTicket("room/#", options as object)).rejects.toThrow(/since/);
});
