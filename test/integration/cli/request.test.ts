/** Tests `jangada request`, which publishes a request and prints the reply. */
import { connectAsync } from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { startTestNode } from "../../support/test-node.ts";
import { run } from "./in-process.ts";
import { node, problem } from "./support.ts";

it("request prints the reply of an MQTT device", async () => {
  const { url, mqttPort, close } = await startTestNode();
  onTestFinished(close);
  const device = await connectAsync(`mqtt://127.0.0.1:${mqttPort}`, { protocolVersion: 5, clientId: "d" });
  onTestFinished(() => device.endAsync(true));
  device.on("message", (topic, payload, { properties }) => {
    if (topic === "dev/old") for (const id of [1, 2]) device.publish("said", JSON.stringify({ id }));
    else
      device.publish(properties!.responseTopic!, payload, {
        properties: { correlationData: properties!.correlationData! },
      });
  });
  await device.subscribeAsync("dev/+");
  const request = ["request", "--url", url, "--timeout", "1m"];
  const input = Buffer.of(0, 255, 10);
  expect(await run([...request, "dev/new", "--client", "d"], { input })).toMatchObject({
    code: 0,
    stdout: input,
  });
  const { stdout } = await run([
    ...request,
    "dev/old",
    '{"id":2}',
    "--reply",
    "said",
    "--match",
    "id",
    "--json",
  ]);
  expect(JSON.parse(String(stdout)).payload).toBe('{"id":2}');
  const filtered = await run([...request, "dev/old", "x", "--reply", "said/#"]);
  expect([String(filtered.stdout), filtered.stderr]).toEqual([
    '{"id":1}',
    expect.stringContaining("came on said"),
  ]);
});

it.each([
  [424, "no_reply", "no_reply: "],
  [504, "outcome_unknown", "it was not repeated"],
  [404, "not_found", "upgrade it, or check --url"],
])("request is not retried after %d %s", async (status, code, said) => {
  const { url, seen } = await node((_, response) => problem(response, status, code, "no"));
  expect(await run(["request", "a/b", "x", "--url", url])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(said),
  });
  expect(seen).toHaveLength(1);
});
