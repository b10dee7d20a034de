/** Tests that a responder's error message reaches the caller, even if that message or another property is very long. */
import { expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { started } from "../edges/stage.ts";
import { deviceAt } from "./stage.ts";

const TRACE = "    at pump (file:///app/pump.js:1:1) é ".repeat(91);

it.each([
  ["beside", { stack: TRACE, "jangada-error": "the pump is dry" }],
  ["within", { "jangada-error": `the pump is dry${TRACE}` }],
])(
  "request() rejects with the responder's error message even if a long stack trace comes %s that message",
  async (_where, userProperties) => {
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
  },
);
