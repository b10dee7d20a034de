/**
 * Tests clients that know only one node and never disconnect by themselves. Each member and the edge has four of them:
 * a publisher, an event stream, an MQTT subscriber and a worker that pulls jobs. After a fault, the node must either
 * serve each client again, or disconnect it so that it reconnects.
 */

import { JSON_BODY, type Pulled } from "../../../lib/consumer-api.ts";
import type { Address } from "../../../lib/server.ts";
import { PATIENCE_MS } from "../../harness/campaign.ts";
import { Numbering } from "../../harness/deliveries.ts";
import { SLOTS } from "../site.ts";
import { counterIn, type Feature, isPassing, jsonOf, RETRY_MS, type Request, type Stage } from "../stage.ts";

/** How long a request for a job waits. This exceeds the test's timeout, so that a retry cannot hide a request that is stuck. */
const WAIT_MS = 2 * PATIENCE_MS;

export async function begin(stage: Stage): Promise<Feature> {
  const work: Record<string, number> = {};
  for (const slot of SLOTS) {
    const counter = (client: string): (() => void) => counterIn(work, `${client} at slot ${slot}`);
    const topic = `residents/${slot}`;
    const home = (): Address => stage.http(stage.nodeAt(slot));
    stage.repeat(700, (number) => stage.publish(topic, String(number), "?qos=1", home));
    await stream(stage, topic, home, counter("stream"));
    await pull(stage, slot, home, counter("pull"));
    const onMessage = counter("MQTT");
    stage.repeat(RETRY_MS, async () => {
      const client = await stage.connect(stage.nodeAt(slot), { clientId: topic }, { onMessage });
      if (await stage.subscribe(client, topic, 1))
        await stage.rest(Number.POSITIVE_INFINITY, () => !client?.isOpen);
      client?.disconnect();
    });
  }
  return { work: () => work };
}

function stream(stage: Stage, topic: string, home: () => Address, count: () => void): Promise<unknown> {
  const numbering = new Numbering(topic, stage.report);
  const take = (payload: string): void => {
    numbering.take(Number(payload));
    count();
  };
  return stage.follow(topic, take, home);
}

async function pull(stage: Stage, slot: number, home: () => Address, count: () => void): Promise<void> {
  const path = `/consumers/resident-${slot}`;
  await stage.manage("PUT", path, { filters: [`residents/${slot}`], as: stage.login.name });
  const request: Request = ["POST", `${path}/pull?max=10&wait=${WAIT_MS / 1000}`];
  const pullOnce = async (): Promise<void> => {
    const answer = await stage.tryAt(home(), request, 2 * WAIT_MS);
    const done = isPassing(answer)
      ? []
      : jsonOf<Pulled>(request, answer).messages.map(({ receipt }) => receipt);
    if (done.length === 0) return;
    await stage.ask(["POST", `${path}/ack`, JSON.stringify({ done }), JSON_BODY], home);
    count();
  };
  let ended: Promise<void> | undefined;
  stage.repeat(RETRY_MS / 2, () => {
    // Stop waiting when the load ends, because the last pull never gets a job.
    ended ??= stage.rest(Number.POSITIVE_INFINITY);
    return Promise.race([pullOnce(), ended]);
  });
}
