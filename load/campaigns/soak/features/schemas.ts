/** A schema has to stay in force at every node: each accepts a valid payload, and refuses an invalid one. */
import { SLOTS } from "../site.ts";
import { counterIn, type Feature, type Request, type Stage } from "../stage.ts";

const TOPIC = "schemas/reading";

export async function begin(stage: Stage): Promise<Feature> {
  await stage.manage("PUT", `/schemas?filter=${TOPIC}`, { type: "number" });
  const invalid: Request = ["POST", `/topic/messages?topic=${TOPIC}`, "true"];
  const work: Record<string, number> = {};
  for (const slot of SLOTS) {
    const count = counterIn(work, `payloads refused at slot ${slot}`);
    const home = () => stage.http(stage.nodeAt(slot));
    stage.repeat(1_000, async (number) => {
      await stage.publish(TOPIC, String(number * SLOTS.length + slot), "", home);
      const { status, body } = await stage.insist(invalid, home);
      if (status === 422) count();
      else stage.report("wrong_answer", `an invalid payload got ${status} ${body} at slot ${slot}`);
    });
  }
  return { work: () => work };
}
