/** Tests a client that reaches the limit of 50,000 subscriptions with one packet each, on a real node that another client uses. */
import { expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { startTestNode } from "../../support/test-node.ts";
import { Hub } from "./support/hub.ts";
import { RawClient } from "./support/raw-client.ts";
import { KEPT } from "./support/v5.ts";

const COUNT = limits.subscriptionsMax;
/** After this many changes, the test checks which topics are delivered. */
const STEP = 5_000;

const topicOf = (index: number): string => `device/${index}/state`;

it.each([
  ["clean", "one by one"],
  ["clean", "pipelined"],
  ["persistent", "one by one"],
  ["persistent", "pipelined"],
])(
  "a %s session makes, repeats and removes 50,000 subscriptions %s, while another client is served",
  { timeout: 1_800_000 },
  async (kind, pace) => {
    // A sync for each of 150,000 commits would take most of the time, and is not what this tests.
    const node = await startTestNode({ durability: "os" });
    const options = kind === "persistent" ? KEPT : {};
    const prober = await RawClient.connected(node.mqttPort, "prober");
    const other = await RawClient.connected(node.mqttPort, "other");
    let hub = await Hub.connected(node.mqttPort, "hub", options);
    let beats = 0;
    let isBeating = false;
    const beat = async (): Promise<void> => {
      for (; isBeating; beats += 1) await other.publish(topicOf(0), String(beats));
    };

    /** Changes every filter but the first, which receives the other client's messages throughout. */
    const changeAll = async (change: "subscribe" | "unsubscribe", isKnown: boolean): Promise<void> => {
      for (let from = 0; from < COUNT; from += STEP) {
        const indexes = Array.from({ length: STEP }, (_, at) => from + at).filter((index) => index > 0);
        const requests = indexes.map((index) => hub[change](topicOf(index)));
        beats = 0;
        isBeating = true;
        const beating = beat();
        if (pace === "pipelined") await hub.ask(requests);
        else for (const request of requests) await hub.ask(request);
        isBeating = false;
        await beating;
        // The other client must get its turns in proportion to the changes, and not only before and after them.
        if (pace === "one by one") expect(beats).toBeGreaterThan(STEP / 1_000);

        const [changed, unchanged] = [topicOf(from + STEP - 1), topicOf(from + STEP)];
        for (const topic of [changed, unchanged, topicOf(0)]) await prober.publish(topic, "probe");
        const expected = [
          ...Array.from({ length: beats }, (_, index) => `${topicOf(0)} ${index}`),
          ...(change === "subscribe" ? [`${changed} probe`] : []),
          ...(isKnown && from + STEP < COUNT ? [`${unchanged} probe`] : []),
          `${topicOf(0)} probe`,
        ];
        await hub.receive(expected.length);
        expect(hub.messages.splice(0)).toEqual(expected);
      }
    };

    try {
      await hub.ask(hub.subscribe(topicOf(0)));
      await changeAll("subscribe", false);
      await hub.raw.leave();
      hub = await Hub.connected(node.mqttPort, "hub", options);
      await hub.ask(hub.subscribe(topicOf(0)));
      await changeAll("subscribe", kind === "persistent");
      await changeAll("unsubscribe", true);
    } finally {
      await node.close();
    }
  },
);
