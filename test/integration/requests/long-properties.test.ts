/** A responder's error reaches the caller, however long it is and whatever comes with it. */
import { expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.js";
import { started } from "../edge/stage.js";
import { deviceAt } from "./stage.js";

const TRACE = "    at pump (file:///app/pump.js:1:1) é ".repeat(91);

it.each([
  ["beside", { stack: TRACE, "jangada-error": "the pump is dry" }],
  ["within", { "jangada-error": `the pump is dry${TRACE}` }],
])("request() fails with a trace of 3,640 characters %s the error", async (_where, userProperties) => {
  const node = await started();
  const device = await deviceAt(node);
  const outcome = new Jangada(node.url)
    .request("dev/7/reboot", "now", { timeoutSeconds: 240 })
    .catch((error: unknown) => error);
  await device.answer(await device.next(), "", { properties: { userProperties } });
  expect(await outcome).toMatchObject({
    code: "responder_failed",
    message: expect.stringContaining("the pump is dry"),
  });
});
