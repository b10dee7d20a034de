/** A node with alarm rules and a webhook to a mock notification service, on a manual clock. */
import type { PresetName } from "../../../src/base/texts/notification-presets.ts";
import { replaceConsumerSettings } from "../../../src/protocols/http/consumers/consumer-settings.ts";
import { envelopeJson } from "../../../src/protocols/http/message/envelope.ts";
import { propertyHeaders } from "../../../src/protocols/http/message/properties.ts";
import { outcomeOfResponse } from "../../../src/protocols/webhook/outcome.ts";
import { requestOf } from "../../../src/protocols/webhook/request.ts";
import type { Push, PushOutcome } from "../../../src/services/consumers/sender.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { serviceModel } from "../../support/notification-services.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { Node } from "../consumers/played-node.ts";

export const rule = (name: string, when = "= 1", forMs = 0): Command => ({
  kind: "set-alarm",
  name,
  settings: { filter: `${name}/#`, where: [], when, until: "", forMs },
});
export const readings = (prefix: string, count: number, payload = "1") =>
  Array.from({ length: count }, (_, at) => publishOf(`${prefix}${at}`, payload));

/** A node with one webhook and three rules. No request leaves the process. */
export async function house(name: PresetName = "ntfy", given: object = {}) {
  const node = new Node();
  const service = serviceModel(name);
  const body = {
    filters: ["$alarms/#", "notes/#"],
    to: `http://127.0.0.1${service.path}`,
    preset: name,
    chat: name === "telegram" ? service.chat : null,
    ...given,
  };
  node.preset = body.preset;
  await node.put(replaceConsumerSettings("c", undefined, body).settings);
  await node.run(rule("quiet", "", 600_000), rule("leak"), rule("door"));
  const respond = (push: Push): PushOutcome => {
    const nowMs = node.clock.nowMs();
    const { url, headers, body, preset, secrets } = requestOf(push, { envelopeJson, propertyHeaders }, nowMs);
    const type = { "content-type": String(headers["Content-Type"]) };
    const response = service.handle({ path: url.href, headers: type, body: Buffer.from(body) }, nowMs);
    return outcomeOfResponse(response.status, response.headers, url, nowMs, {
      body: response.body,
      preset,
      secrets,
    });
  };
  const faults = { of: (_push: Push): PushOutcome | null => null };
  const run = async (...commands: Command[]): Promise<void> => {
    for (await node.run(...commands); node.calls.length > 0; await node.run())
      for (const call of node.calls) call.answer(faults.of(call) ?? respond(call));
  };
  const pass = async (seconds: number, step = 1): Promise<void> => {
    for (let passed = 0; passed < seconds; passed += step) {
      node.clock.advance(1_000 * step);
      await run({ kind: "tick" });
    }
  };
  const setAddress = (to: string): Promise<void> =>
    node.put(replaceConsumerSettings("c", node.consumer.settings, { ...body, to }).settings);
  return { node, ...service, faults, run, pass, setAddress };
}
