/** Tests that the validator's script runs only once a payload has to be checked. */
import { compileFunction } from "node:vm";
import { expect, it, vi } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { postMessage, sendJson } from "../../support/http-calls.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { startTestNode } from "../../support/test-node.ts";

vi.mock("node:vm", async (original) => {
  const real = await original<typeof import("node:vm")>();
  return { ...real, compileFunction: vi.fn(real.compileFunction) };
});

const runs = (): number =>
  vi
    .mocked(compileFunction)
    .mock.calls.filter(([, , options]) => options?.filename === "schema-validator.cjs").length;

it("a node without schemas never runs the validator's script, and one with schemas runs it once", async () => {
  const { url, mqttPort } = await autoClose(startTestNode());
  const will = { topic: "t", payload: Buffer.from("x") };
  await (await connectMqttJs(mqttPort, { will })).publishAsync("t", "x", { qos: 1 });
  expect((await postMessage(url, "t", "x", "?ack=none")).status).toBe(202);
  expect(await (await fetch(`${url}/schemas`)).json()).toEqual({ schemas: [] });
  expect(runs()).toBe(0);

  const set = () => sendJson(url, "PUT /schemas?filter=t", { type: "number" });
  await expect.poll(async () => (await set()).status).toBe(200);
  expect((await postMessage(url, "t", "x")).status).toBe(422);
  expect(runs()).toBe(1);
});
