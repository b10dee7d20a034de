/** Tests `jangada bench` against a real node. */
import { expect, it, onTestFinished } from "vitest";
import { startTestNode } from "../../support/test-node.ts";
import { node, outcomeOf, problem, run, standIn, start } from "./support.ts";

it("bench publishes for the given time, prints its statistics and deletes its topic", async () => {
  const broker = await startTestNode();
  onTestFinished(() => broker.close());
  const { code, stdout, stderr } = await run([
    "bench",
    "--url",
    broker.url,
    "--time",
    "500ms",
    "--clients",
    "4",
  ]);
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  const [, published] = /^([\d,]+) published, [\d,]+\/s$/m.exec(stdout.toString()) ?? [];
  expect(Number(published?.replaceAll(",", ""))).toBeGreaterThan(0);
  expect(stdout.toString()).toMatch(/^p50 .*, p90 .*, p99 .*, p99.9 .*, slowest /m);
  expect(stdout.toString()).toMatch(
    /^HTTP, 4 publishers, 100 B, window 1: [\d,]+ publishes\/s, spread (\d+%|-), proof ok$/m,
  );
  const bars = [...stdout.toString().matchAll(/^up to .*?#+ ([\d,]+)$/gm)].map(([, count]) =>
    Number(count?.replaceAll(",", "")),
  );
  expect(bars.reduce((sum, count) => sum + count, 0)).toBe(Number(published?.replaceAll(",", "")));
  expect(await (await fetch(`${broker.url}/topics`)).json()).toEqual({ topics: [], next: null });
});

it.each([
  [200, "proof LOST "],
  [403, "proof not checked"],
])("when reading the topic back gives status %i and no messages, bench prints %s", async (status, words) => {
  const { url } = await node(({ method }, response) => {
    response.writeHead(method === "GET" ? status : 201).end('{"nextOffset":0}');
  });
  const { stdout } = await run(["bench", "--url", url, "--time", "300ms", "--clients", "1"]);
  expect(stdout.toString()).toContain(words);
});

it("when a publish is refused, bench exits 1 with the node's error", async () => {
  const { url } = await node((_request, response) => problem(response, 507, "disk_full", "no room"));
  expect(await run(["bench", "--url", url])).toMatchObject({
    code: 1,
    stderr: "jangada: disk_full: no room\n",
  });
});

it("when no node is listening, bench exits 1 with unreachable", async () => {
  const gone = await standIn(() => undefined);
  await gone.close();
  const { code, stderr } = await run(["bench", "--url", gone.url]);
  expect({ code, stderr }).toEqual({
    code: 1,
    stderr: expect.stringMatching(/^jangada: unreachable: no node /),
  });
});

it("on Ctrl-C, bench prints its results so far and deletes its topic", async () => {
  const broker = await startTestNode();
  onTestFinished(() => broker.close());
  const child = start(["bench", "--url", broker.url, "--time", "1h"]);
  const whole = outcomeOf(child);
  const topics = async (): Promise<number> =>
    ((await (await fetch(`${broker.url}/topics`)).json()) as { topics: unknown[] }).topics.length;
  await expect.poll(topics).toBe(1);
  child.kill("SIGINT");
  expect(await whole).toMatchObject({ code: 0, stderr: "" });
  expect((await whole).stdout.toString()).toMatch(/^[\d,]+ published, /);
  expect(await topics()).toBe(0);
});
