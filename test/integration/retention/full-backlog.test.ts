/** Tests a job queue whose workers are down until its backlog has reached the limit. */
import { expect, it } from "vitest";
import { noise } from "../../../load/lib/noise.ts";
import { eventually } from "../../support/eventually.ts";
import { run } from "../cli/in-process.ts";
import { Api, payloadsOf } from "../consumers/api.ts";
import { clientAt, edgeOf, started } from "../edges/stage.ts";
import { overviewAt, publishTo, putRule } from "./support.ts";

const SMALL = { messageSegmentBytes: 200_000, retentionBytes: 500_000, sessionBacklogBytes: 500_000 };

/** Starts a node with the consumer `resize`. `publish` adds numbered jobs, and then makes retention run. */
async function queue() {
  const node = await started(SMALL);
  const api = new Api(node.url);
  await eventually(() => api.add("resize"));
  const accepted: number[] = [];
  let rules = 0;
  const publish = async (jobs: number): Promise<void> => {
    for (let job = 0; job < jobs; job += 1) {
      const outcome = await publishTo(node.url, "resize/a", `${accepted.length} ${noise(64_000)}`);
      if (outcome === "stored") accepted.push(accepted.length);
      else expect(outcome).toBe("507 retention_full");
    }
    // Retention runs as soon as a rule has changed.
    rules += 1;
    await putRule(node.url, "unrelated/#", { last: rules });
  };
  const kinds = async () => (await overviewAt(node.url)).problems.map(({ kind }) => kind);
  return { node, api, accepted, publish, kinds };
}

it("every acknowledged job is delivered, because publishes are refused while the backlog is full", async () => {
  const { node, api, accepted, publish, kinds } = await queue();
  const edge = await edgeOf([node]);
  await publish(5);
  await expect.poll(kinds).toContain("backlog_filling");
  expect(await kinds()).not.toContain("backlog_refusing");

  await publish(35);
  await expect.poll(kinds).toContain("backlog_refusing");
  await api.shows("resize", { whenFull: "refuse", refusing: true });
  for (const at of [node, edge]) {
    await eventually(async () => {
      const { status, json } = await new Api(at.url).ask("POST /topic/messages?topic=resize/b", "-1");
      if (status === 201) accepted.push(-1);
      expect([status, json.detail]).toEqual([
        507,
        expect.stringContaining("backlog of consumer resize is full"),
      ]);
    });
    const client = await clientAt(at, { protocolVersion: 5 });
    await expect(client.publishAsync("resize/b", "x", { qos: 1 })).rejects.toMatchObject({ code: 0x97 });
    await client.publishAsync("other", "x", { qos: 1 });
  }

  const received: number[] = [];
  await eventually(async () => {
    received.push(...payloadsOf(await api.drain("resize")).map(Number.parseFloat));
    expect(received).toEqual(accepted);
  });
  await eventually(async () => expect(await publishTo(edge.url, "resize/a", "again")).toBe("stored"));
  await api.shows("resize", { lost: 0 });
});

it("a forgotten consumer keeps its jobs, and counts the later ones that outlast their retention", async () => {
  const { node, api, accepted, publish, kinds } = await queue();
  await publish(40);
  await expect.poll(kinds).toContain("backlog_refusing");
  const sensor = await clientAt(node, { protocolVersion: 4 });
  const later = 60;
  for (let count = 0; count < later; count += 1)
    await sensor.publishAsync(count % 3 === 0 ? "resize/b" : "resize/a", `-1 ${noise(64_000)}`, { qos: 1 });
  const sizeOf = async (topic: string): Promise<number> =>
    (await api.do(`GET /topic?topic=${topic}`)).messages;
  await eventually(async () => {
    await publish(0);
    expect((await sizeOf("resize/a")) + (await sizeOf("resize/b"))).toBeLessThan(accepted.length + 10);
  });
  await expect.poll(kinds).toContain("consumer_lost");

  const received: number[] = [];
  await eventually(async () => {
    received.push(...payloadsOf(await api.drain("resize")).map(Number.parseFloat));
    const { lost, refusing } = await api.show("resize");
    expect([received.length + lost, refusing]).toEqual([accepted.length + later, undefined]);
  });
  expect(received.filter((job) => job >= 0)).toEqual(accepted);
  expect(await publishTo(node.url, "resize/a", "again")).toBe("stored");
});

it("a full consumer that is set to drop accepts publishes again, and loses its oldest jobs", async () => {
  const { node, api, publish, kinds } = await queue();
  await publish(40);
  await expect.poll(kinds).toContain("backlog_refusing");

  expect((await run(["consumer", "set", "resize", "--when-full", "drop", "--url", node.url])).code).toBe(0);
  expect(await api.show("resize")).toMatchObject({ whenFull: "drop" });
  expect(await publishTo(node.url, "resize/a", "accepted")).toBe("stored");
  await publish(1);
  await expect.poll(async () => (await api.do("GET /topic?topic=resize/a")).messages).toBeLessThan(20);
});

it("only a consumer that workers pull can refuse", async () => {
  const { api } = await queue();
  const { status, json } = await api.ask("PATCH /consumers/resize", {
    to: "http://127.0.0.1:1/",
    whenFull: "refuse",
  });
  expect([status, json.detail]).toEqual([
    400,
    expect.stringContaining("whenFull: only a consumer that workers pull"),
  ]);
});
