/** Tests streams with `until=end` after retention has removed their messages. Time is simulated, so that empty topics expire. */
import { expect, it, vi } from "vitest";
import { PAST_TOPICS_MAX } from "../../../src/state-machine/topics/past-topics.ts";
import { autoClose } from "../../support/cleanup.ts";
import { startHttpHost } from "../../support/http-host.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { publishOf } from "../../unit/commands/arbitrary-command.ts";
import { StagedCluster } from "../guarantees/staged-cluster.ts";

it.each(["a member", "an edge"])(
  "a stream with %s reports a gap for removed messages, also after the empty topic has expired",
  async (where) => {
    const cluster = await new StagedCluster({
      retentionAgeMs: 3_000,
      retentionPeriodMs: 200,
      topicEmptyMs: 4_000,
    }).found();
    const life = where === "an edge" ? cluster.edge : cluster.follower.life!;
    const { broker } = life;
    const host = await autoClose(startHttpHost({ broker }));
    const read = async (query: string, until: string, headers = {}): Promise<StreamClient> => {
      let stream: StreamClient | undefined;
      const opened = StreamClient.open(`${host.url}/stream?${query}`, headers).then((it) => {
        stream = it;
        return it;
      });
      await expect.poll(() => cluster.pass(10).then(() => stream?.text)).toContain(until);
      stream?.close();
      return opened;
    };
    const publish = (topic: string, word: string) => cluster.request(life, publishOf(topic, word));
    await publish("answer", "first");
    const gap = { after: broker.eventId(0), resumedAt: broker.eventId(1) };
    const reportsAll = async (): Promise<void> => {
      for (const start of ["from=earliest", "last=5", "since=1d", `from=${gap.after}`]) {
        const { events } = await read(`topic=answer&until=end&${start}`, "resumedAt");
        expect(events.map(({ event, data }) => [event, JSON.parse(data)])).toEqual([
          ["gap", { ...gap, nothingLeft: true }],
        ]);
      }
      const { lines } = await read("topic=answer&until=end&from=earliest", "gap", {
        accept: "application/x-ndjson",
      });
      expect(lines).toEqual([{ gap: { ...gap, nothingLeft: true } }]);
    };
    await cluster.pass(3_600);
    expect(broker.topics.get("answer")).toBeDefined();
    await reportsAll();
    await cluster.until(() => broker.topics.get("answer") === undefined);
    await reportsAll();

    await publish("answer", "second");
    const dataOf = async (query: string) => (await read(`${query}&format=raw&from=earliest`, "second")).data;
    expect(await dataOf("topic=answer&until=end")).toEqual([JSON.stringify(gap), "second"]);
    expect(await dataOf("topic=answer")).toEqual(["second"]);

    // Pretend that the node has forgotten some expired topics' names, so that it cannot tell whether a topic is really new.
    vi.spyOn(life.replica.machine.pastTopics, "forgottenThrough", "get").mockReturnValue(1);
    await publish("new", "second");
    expect(await dataOf("topic=new&until=end")).toEqual(["second"]);
  },
);

it("a stream reports a gap for an expired topic even after the node has forgotten its name, but not for a new topic", async () => {
  const host = await autoClose(startHttpHost());
  const { broker } = host;
  const names = Array.from({ length: PAST_TOPICS_MAX + 1 }, (_, nth) => `answers/${nth}`);
  for (const name of names) broker.performElsewhere("2", publishOf(name, "x"));
  broker.performElsewhere("2", { kind: "end-topics", topics: [...broker.machine.topics.all()] });
  expect(broker.machine.pastTopics.forgottenThrough).toBe(1);
  const firstEventOf = async (query: string, then = (): unknown => null) => {
    const stream = await autoClose(StreamClient.open(`${host.url}/stream?until=end&format=raw&${query}`));
    await then();
    await expect.poll(() => stream.data).not.toEqual([]);
    return stream.data[0];
  };
  for (const start of ["from=earliest", "last=5"])
    expect(await firstEventOf(`topic=answers/0&${start}`)).toContain('"nothingLeft":true');
  const begin = () => broker.perform(publishOf("answers/new", "first"));
  expect(await firstEventOf("topic=answers/new&from=earliest", begin)).toBe("first");
});
