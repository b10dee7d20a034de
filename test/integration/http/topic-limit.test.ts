/** Tests that the broker's own topics do not count towards `--max-topics`. */
import { expect, it, onTestFinished } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { startTestNode } from "../../support/test-node.ts";
import { clientAt } from "../edges/stage.ts";

it("the topics of raised alarms do not count towards the topic limit", async () => {
  const node = await startTestNode({ topicsMax: 10 });
  onTestFinished(() => node.close());
  const client = new Jangada(node.url);
  await eventually(() => client.alarms.set("hot", { filter: "d/+", when: "> 8" }));
  for (let n = 0; n < 10; n += 1) await client.publish(`d/${n}`, "9", { retain: true });
  expect(await (await fetch(`${node.url}/alarms/hot`)).json()).toMatchObject({ raised: 10 });
  await expect(client.publish("d/10", "9")).rejects.toMatchObject({ code: "too_many_topics" });
});

it("a burst of retained messages to new topics creates exactly as many as the limit allows", async () => {
  const node = await startTestNode({ topicsMax: 100 });
  onTestFinished(() => node.close());
  const client = await clientAt(node, { protocolVersion: 5 });
  const burst = Array.from({ length: 200 }, (_, n) =>
    client.publishAsync(`d/${n}`, "9", { qos: 1, retain: true }),
  );
  const results = await Promise.allSettled(burst);
  expect(results.filter(({ status }) => status === "fulfilled")).toHaveLength(100);
});
