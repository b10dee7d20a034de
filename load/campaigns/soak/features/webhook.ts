/** An endpoint that is down now and then. It gets every message, signed, under one id, and first in the order of its topic. */
import type { ConsumerView } from "../../../lib/consumer-api.js";
import { freePort } from "../../../lib/support.js";
import { Numbering } from "../../harness/deliveries.js";
import { Receiver } from "../../webhooks/receiver.js";
import type { Feature, Stage } from "../stage.js";

const PATH = "/consumers/webhook";
const TOPICS = 3;
const OUTAGE = { everyMs: 40_000, lastsMs: 1_000 } as const;

export async function begin(stage: Stage): Promise<Feature> {
  const port = await freePort();
  await stage.manage("PUT", PATH, {
    filters: ["webhook/#"],
    to: `http://127.0.0.1:${port}/hook`,
    as: stage.login.name,
  });
  // Unlike the PUT, this shows a secret also when it has to be repeated.
  const { secret } = await stage.manage<{ secret: string }>("POST", `${PATH}/rotate`, {});
  const receiver = new Receiver(port, secret);
  await receiver.start();
  let published = 0;
  stage.repeat(300, async (number) => {
    await stage.publish(`webhook/${number % TOPICS}`, String(number));
    published += 1;
  });
  stage.repeat(OUTAGE.everyMs, async () => {
    receiver.stop();
    await stage.rest(OUTAGE.lastsMs);
    await receiver.start();
  });
  return {
    work: () => ({ messages: receiver.ids.size }),
    figures: () => ({ repeats: receiver.repeats }),
    async check() {
      const isDone = async (): Promise<boolean> =>
        (await stage.manage<ConsumerView>("GET", PATH)).done === published;
      await stage.until(`the consumer counts ${published} messages as done`, isDone);
      const ids = new Set(receiver.ids.values()).size;
      if (ids !== published) stage.report("missing", `${ids} ids for ${published} messages`);
      // A deposed leader may repeat a message after later ones, so the order is that of the first arrivals.
      const topics = Array.from({ length: TOPICS }, (_, at) => new Numbering(`webhook/${at}`, stage.report));
      for (const number of Array.from(receiver.ids.keys(), Number))
        topics[number % TOPICS]?.take(Math.floor(number / TOPICS));
      for (const fault of ["unsigned", "with a changed id"] as const)
        if (receiver.faults[fault] > 0)
          stage.report("wrong_answer", `${receiver.faults[fault]} pushes ${fault}`);
    },
  };
}
